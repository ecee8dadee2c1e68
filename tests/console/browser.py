"""A headless Chromium that a test drives through the DevTools protocol, over pipes: no port, no other package."""
import base64
import json
import os
import select
import shutil
import subprocess
import tempfile
import time


def find_chromium():
    """The program's path, or None."""
    return shutil.which("chromium-headless-shell") or shutil.which("chromium")


class Browser:
    """One window. Errors of the page's scripts, and what its security policy refuses, are in `complaints`."""

    def __init__(self, width=1280, height=800):
        self.directory = tempfile.mkdtemp(prefix="kvd-browser-")
        to_browser, self.write_end = os.pipe()
        self.read_end, from_browser = os.pipe()

        def place_pipes():
            # Chromium reads from 3 and writes to 4. First out of the way, because they may have these numbers.
            one, other = os.dup(to_browser), os.dup(from_browser)
            while min(one, other) < 5:
                one, other = (os.dup(one), other) if one < 5 else (one, os.dup(other))
            os.dup2(one, 3)
            os.dup2(other, 4)

        # With the library of `scripts/test --jitter`, Chromium hangs in one of seven runs.
        environment = {name: value for name, value in os.environ.items() if name != "LD_PRELOAD"}
        self.process = subprocess.Popen(
            [find_chromium(), "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run",
             "--disable-background-networking", "--hide-scrollbars", "--remote-debugging-pipe",
             f"--user-data-dir={self.directory}"],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, close_fds=False,
            preexec_fn=place_pipes, env=environment)
        os.close(to_browser)
        os.close(from_browser)
        self.received, self.last_id, self.session, self.complaints = b"", 0, None, []
        target = self.ask("Target.createTarget", url="about:blank")["targetId"]
        self.session = self.ask("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self.ask(f"{domain}.enable")
        self.resize(width, height)

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.write_end)
        os.close(self.read_end)
        shutil.rmtree(self.directory, ignore_errors=True)

    # ---- the protocol ----

    def ask(self, method, **parameters):
        self.last_id += 1
        message = {"id": self.last_id, "method": method, "params": parameters}
        if self.session:
            message["sessionId"] = self.session
        os.write(self.write_end, json.dumps(message).encode() + b"\0")
        while True:
            answer = self.receive()
            if answer.get("id") == self.last_id:
                if "error" in answer:
                    raise AssertionError(f"{method}: {answer['error']['message']}")
                return answer["result"]

    def receive(self, seconds=60):
        while b"\0" not in self.received:
            if not select.select([self.read_end], [], [], seconds)[0]:
                raise AssertionError(f"the browser says nothing for {seconds} s")
            chunk = os.read(self.read_end, 1 << 20)
            if not chunk:
                raise AssertionError("the browser has ended")
            self.received += chunk
        message, self.received = self.received.split(b"\0", 1)
        message = json.loads(message)
        if message.get("method") == "Runtime.exceptionThrown":
            details = message["params"]["exceptionDetails"]
            self.complaints.append(details.get("exception", {}).get("description") or details["text"])
        if message.get("method") == "Log.entryAdded" and message["params"]["entry"]["source"] in ("security", "violation"):
            self.complaints.append(message["params"]["entry"]["text"])
        return message

    # ---- what a person does ----

    def open(self, url):
        answer = self.ask("Page.navigate", url=url)
        if "errorText" in answer:
            raise AssertionError(f"{url}: {answer['errorText']}")

    def resize(self, width, height, scale=1):
        self.ask("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale, mobile=width < 600)

    def colours(self, scheme):
        self.ask("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def run(self, script):
        """The value of a JavaScript expression; a promise's when it is there."""
        answer = self.ask("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True, userGesture=True)
        if "exceptionDetails" in answer:
            raise AssertionError(answer["exceptionDetails"]["exception"].get("description", script))
        return answer["result"].get("value")

    def wait(self, script, seconds=60):
        """Waits until an expression is true, and returns its value."""
        deadline = time.monotonic() + seconds
        while not (value := self.run(script)):
            if time.monotonic() > deadline:
                raise AssertionError(f"{script} did not come to hold. The page shows:\n{self.run('document.body.innerText')}\n"
                                     f"Complaints: {self.complaints}")
            time.sleep(0.02)
        return value

    def find(self, selector, text=""):
        """An expression for the first element that can be seen and has this text."""
        return (f"[...document.querySelectorAll({json.dumps(selector)})].find((one) =>"
                f" one.checkVisibility({{ visibilityProperty: true }}) && one.textContent.includes({json.dumps(text)}))")

    def see(self, selector, text=""):
        return self.wait(f"!!{self.find(selector, text)}")

    def click(self, selector, text=""):
        """Moves the mouse to the middle of an element, once it stays where it is, and clicks it."""
        self.see(selector, text)
        x, y = self.run(f"""(async () => {{
          for (let last, end = Date.now() + 30000; Date.now() < end;) {{
            const element = {self.find(selector, text)};
            element?.scrollIntoView({{ block: 'nearest' }});
            const box = element?.getBoundingClientRect();
            const place = box && [box.x + box.width / 2, box.y + box.height / 2];
            if (place && `${{place}}` === last && element.contains(document.elementFromPoint(...place))) return place;
            last = `${{place}}`;
            await new Promise(requestAnimationFrame);
          }}
          throw new Error('something else is where it should be');
        }})()""")
        for kind in ("mouseMoved", "mousePressed", "mouseReleased"):
            self.ask("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left" if kind != "mouseMoved" else "none", clickCount=1)

    def type(self, text):
        """Into what has the focus, in place of what is marked there."""
        self.ask("Input.insertText", text=text)

    def press(self, key, **more):
        codes = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}
        text = {"text": "\r"} if key == "Enter" else {"text": key} if len(key) == 1 else {}
        for kind in ("keyDown", "keyUp"):
            self.ask("Input.dispatchKeyEvent", type=kind, key=key, windowsVirtualKeyCode=codes.get(key, 0),
                     **(text if kind == "keyDown" else {}), **more)

    def picture(self, path):
        with open(path, "wb") as file:
            file.write(base64.b64decode(self.ask("Page.captureScreenshot", format="png")["data"]))
