#!/usr/bin/env python3
"""The console in a real browser, as a person uses it: log in, walk the tree, edit against another client, watch a change,
go back to an old revision. usage: console_test.py KVD"""
import base64
import json
import os
import shutil
import sys
import tempfile
import unittest
import urllib.request

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "kvd"))
from browser import Browser, find_chromium  # noqa: E402
from kvd_process import Member, b64, cluster, until  # noqa: E402

KVD = os.path.abspath(sys.argv.pop(1))
CTRL = 2  # among the modifiers of a key
LIMITS = '{"burst":40,"id":12345678901234567890}'


class Console(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = tempfile.mkdtemp(prefix="kvd-console-")
        cls.member = Member(KVD, "m", os.path.join(cls.directory, "m"), os.path.join(cls.directory, "m.log"),
                            flags=["--unsafe-no-fsync", "--bcrypt-cost=4", "--record-authors"]).start()
        cls.addClassCleanup(shutil.rmtree, cls.directory)
        cls.addClassCleanup(cls.member.end)
        until(cls.member.serves)
        for first in range(0, 640, 128):
            cls.member.call("/v3/kv/txn", {"success": [
                {"request_put": {"key": b64(f"/many/{i}/a")}} for i in range(first, first + 128)]})
        cls.member.put("/config/limits", LIMITS)
        cls.member.put("/config/<img src=x onerror=alert(1)>", "<script>alert(1)</script>")
        cls.member.call("/v3/auth/role/add", {"name": "root"})
        cls.member.call("/v3/auth/user/add", {"name": "root", "password": "secret"})
        cls.member.call("/v3/auth/user/grant", {"user": "root", "role": "root"})
        cls.member.call("/v3/auth/enable", {})
        cls.token = cls.member.call("/v3/auth/authenticate", {"name": "root", "password": "secret"})["token"]

    def setUp(self):
        self.page = Browser()
        self.addCleanup(self.page.close)
        self.page.open(f"http://127.0.0.1:{self.member.client}/")

    def call(self, name, request):
        """As another client."""
        request = urllib.request.Request(f"http://127.0.0.1:{self.member.client}/v3/kv/{name}", json.dumps(request).encode(),
                                         {"Authorization": self.token})
        with urllib.request.urlopen(request, timeout=30) as answer:
            return json.load(answer)

    def put(self, key, value):
        self.call("put", {"key": b64(key), "value": b64(value)})

    def get(self, key):
        return base64.b64decode(self.call("range", {"key": b64(key)})["kvs"][0]["value"]).decode()

    def log_in(self, password="secret", user="root"):
        self.page.see(".login")
        for name, text in (("name", user), ("password", password)):
            self.page.run(f"document.querySelector('[name={name}]').select()")
            self.page.type(text)
        self.page.press("Enter")

    def edit(self, text):
        self.page.see("textarea")
        self.page.run("document.querySelector('textarea').select()")
        self.page.type(text)

    def test_a_day_at_the_console(self):
        page = self.page
        self.log_in("wrong")
        page.see(".problem", "wrong")
        self.log_in()

        # The tree: a folder with more children than one page; and by keyboard, a key.
        page.see(".tree .folder", "/many/640")  # with the number of its keys
        page.click(".tree .folder", "/many/")
        page.click(".tree .more")
        page.wait("document.querySelectorAll('.tree [aria-level=\"2\"]').length === 640")
        page.press("/")
        page.type("/config/")
        page.see(".tree .key", "limits")
        page.press("ArrowDown")
        page.press("ArrowDown")
        page.press("Enter")
        page.see(".json-name", "burst")

        # Another client's change is seen at once, and is not lost when both edit.
        self.put("/config/limits", LIMITS.replace("40", "41"))
        page.see(".json-number", "41")
        page.click("button", "Edit")
        self.edit('{"burst": 50,')
        page.see(".problem", "Line 1")
        self.edit('{\n  "burst": 50,\n  "id": 12345678901234567890\n}')
        self.put("/config/limits", LIMITS.replace("40", "42"))
        page.click("button", "Review")
        page.click("button", "Save")
        page.see(".warning", "Nothing was written")
        self.assertEqual(self.get("/config/limits"), LIMITS.replace("40", "42"))
        page.see(".diff .old", '"burst": 42')
        page.click("button", "Replace it with yours")
        page.see(".json-number", "50")
        self.assertEqual(self.get("/config/limits"), LIMITS.replace("40", "50"), "on one line, with every digit")

        # Back to the first revision, and forth again.
        page.click("button", "History")
        page.see("td", "created")
        page.see("td", "root")  # who changed it
        page.see("td", "127.0.0.1")
        page.run("[...document.querySelectorAll('td button')].at(-1).click()")
        page.see(".notice", "is back")
        self.assertEqual(self.get("/config/limits"), LIMITS)
        page.click(".notice button", "Undo")
        page.see(".notice", "Undone")
        self.assertEqual(self.get("/config/limits"), LIMITS.replace("40", "50"))

        page.click("nav a", "Changes")
        page.see(".state", "Live")
        self.put("/config/new", "<b>hello</b>")
        page.see("tr", "<b>hello</b>")
        page.wait("/root/.test(document.querySelector('.changes tbody tr').textContent)")
        for view, shown in (("Leases", "There are no leases"), ("Locks", "There are no locks"), ("Cluster", "leader"),
                            ("Users", "everything, with users")):
            page.click("nav a", view)
            page.see("main", shown)
        self.assertEqual(page.complaints, [])

    def test_search_export_leases_locks_colours_and_a_phone(self):
        member = Member(KVD, "s", os.path.join(self.directory, "s"), os.path.join(self.directory, "s.log"),
                        flags=["--unsafe-no-fsync"]).start()
        self.addCleanup(member.end)
        until(member.serves)
        member.put("/a/b", "a needle in it")
        member.put("/c", "hay")
        for lease in (0x11, 0x12):
            member.call("/v3/lease/grant", {"ID": lease, "TTL": 1000})
            member.call("/v3/kv/put", {"key": b64(f"deploy/{lease:x}"), "lease": lease})
        page, origin = self.page, f"http://127.0.0.1:{member.client}/"
        page.open(origin + "ui/#/folder//a/")
        page.see("button", "Export JSON")
        page.run("HTMLAnchorElement.prototype.click = function () { window.file = this.download; };"
                 " URL.createObjectURL = (blob) => { window.saved = blob; }; 0")
        page.click("button", "Export JSON")
        self.assertEqual(page.wait("window.file"), "a.json")
        self.assertEqual(json.loads(page.wait("window.saved?.text()"))["keys"], [{"key": "/a/b", "value": "a needle in it"}])
        page.click("button", "Search")
        page.type("NEEDLE")
        page.press("Enter")
        page.see(".found mark", "needle")
        page.see(".search", "1 match in 4 of 4 keys")

        background = "getComputedStyle(document.body).backgroundColor"
        page.colours("light")
        light = page.run(background)
        page.colours("dark")
        page.wait(f"{background} !== '{light}'")
        page.resize(375, 700)
        for view, shown in (("Leases", "deploy/12"), ("Locks", "1 waiting"), ("Cluster", "leader"), ("Keys", "deploy/")):
            page.click("nav a", view)
            page.see("main", shown)
            page.wait("document.documentElement.scrollWidth <= 375")
        asked = page.run("performance.getEntriesByType('resource').map((one) => one.name)")
        self.assertEqual({url[:len(origin)] for url in asked}, {origin})
        self.assertEqual((page.run("document.cookie"), page.complaints), ("", []))

    def test_many_keys_cost_few_requests(self):
        """What keeps the console quick with millions: the number of its requests does not grow with the keys."""
        member = self.own_member("many")
        for first in range(0, 20000, 125):
            member.call("/v3/kv/txn", {"success": [
                {"request_put": {"key": b64(f"/big/{i:05}"), "value": b64("hay")}} for i in range(first, first + 125)]})
        member.put("/last", "a needle, größer")

        def requests():
            with urllib.request.urlopen(f"http://127.0.0.1:{member.client}/metrics", timeout=60) as answer:
                return sum(int(line.split()[-1]) for line in answer.read().decode().splitlines()
                           if line.startswith("grpc_server_started_total") and 'grpc_method="Range' in line)

        page = self.page
        page.open(f"http://127.0.0.1:{member.client}/ui/")
        page.click(".tree .folder", "/big/")
        page.see(".tree .more")
        self.assertLess(page.run("document.querySelectorAll('.tree .key').length"), 2000)
        page.click("button", "Search")
        page.type("GRÖ")
        page.press("Enter")
        page.see(".search", "1 match in 20,001 of 20,001 keys.")
        self.assertIn(requests(), range(1, 20))
        page.run("document.querySelector('.search input').select()")
        page.type("hay")
        page.press("Enter")
        page.see(".search", "Search for more text")
        self.assertEqual(page.run("document.querySelectorAll('.found a').length"), 500)

    def own_member(self, name, *flags):
        """A member without authentication."""
        member = Member(KVD, name, os.path.join(self.directory, name), os.path.join(self.directory, f"{name}.log"),
                        flags=["--unsafe-no-fsync", "--bcrypt-cost=4", *flags]).start()
        self.addCleanup(member.end)
        until(member.serves)
        return member

    def test_marked_keys_and_folders_are_exported_once_each(self):
        member, page = self.own_member("marks"), self.page
        for key in ("/app/one", "/app/two", "/other/three", "/single", "/single2"):
            member.put(key, key[1:])
        page.open(f"http://127.0.0.1:{member.client}/ui/#/keys//app/one")
        page.see(".tree .key", "one")
        page.run("HTMLAnchorElement.prototype.click = function () { window.file = this.download; };"
                 " URL.createObjectURL = (blob) => { window.saved = blob; }; 0")

        def mark(kind, name, marked):
            page.run(f"{page.find(f'.tree .{kind}', name)}.querySelector('.mark').click()")
            page.see(".marks", f"{marked} marked")

        def exported():
            page.run("window.file = window.saved = undefined")
            page.click(".marks button", "Export JSON")
            keys = json.loads(page.wait("window.saved?.text()"))["keys"]
            self.assertEqual([one["value"] for one in keys], [one["key"][1:] for one in keys])
            return page.wait("window.file"), [one["key"] for one in keys]

        mark("key", "single", 1)
        self.assertEqual(exported(), ("single.json", ["/single"]))
        mark("key", "one", 2)
        self.assertEqual(exported(), ("keys.json", ["/app/one", "/single"]))
        mark("folder", "app/", 3)
        self.assertEqual(exported(), ("keys.json", ["/app/one", "/app/two", "/single"]))
        page.click(".marks button", "Clear")
        page.wait("document.querySelector('.marks').hidden && !document.querySelector('.tree [aria-selected=true]')")
        self.assertEqual(page.complaints, [])

    def test_a_user_with_some_rights_sees_her_part_in_every_view(self):
        member, page = self.own_member("alice"), self.page
        for key in ("/config/app/a", "/flag", "/flags", "/secrets/s"):
            member.put(key, "needle")
        for lease, keys in ((0x11, ["deploy/11", "/secrets/held"]), (0x12, ["/secrets/12"])):
            member.call("/v3/lease/grant", {"ID": lease, "TTL": 1000})
            for key in keys:
                member.call("/v3/kv/put", {"key": b64(key), "lease": lease})
        for name in ("root", "alice"):
            member.call("/v3/auth/role/add", {"name": name})
            member.call("/v3/auth/user/add", {"name": name, "password": "secret"})
            member.call("/v3/auth/user/grant", {"user": name, "role": name})
        for key, end in (("/config/", "/config0"), ("/config/app/", "/config/app0"), ("/flag", ""), ("deploy/", "\0")):
            member.call("/v3/auth/role/grant", {
                "name": "alice", "perm": {"permType": "READWRITE", "key": b64(key), "range_end": b64(end)}})
        member.call("/v3/auth/enable", {})
        page.open(f"http://127.0.0.1:{member.client}/ui/")
        page.wait(f"location.port === '{member.client}'")
        self.log_in(user="alice")

        def see_all(selector, texts):
            page.wait(f"[...document.querySelectorAll('{selector}')].map((one) => one.textContent).join(' ') === '{texts}'")

        see_all(".tree .name", "/config/ /flag deploy/")
        page.click("button", "Search")
        page.type("needle")
        page.press("Enter")
        page.see(".search", "2 matches in 3 of 3 keys.")
        page.click("button", "Browse")
        page.press("/")
        page.type("/con")
        see_all(".tree .name", "app/")
        page.type("x")
        page.see(".problem", "You may not read any keys with this prefix")

        page.click("nav a", "Changes")
        page.see(".state", "Live")
        page.run("import('/ui/model/kv.js').then(async ({ save }) => { await save('deploy/x', '', 0); await save('/config/x', '', 0); })")
        for key in ("deploy/x", "/config/x"):
            page.see("tr.new", key)
        see_all(".changes tr:not(.new) .name", "deploy/11 /flag /config/app/a")
        page.click("nav a", "Leases")
        page.see("main", "1 lease. Only keys that you may read")
        see_all(".leases .name", "deploy/11")
        page.click("nav a", "Locks")
        page.see(".card", "deploy")
        self.assertEqual(page.complaints, [])

    def test_an_edit_by_keyboard_and_its_history_on_any_screen(self):
        member, page = self.own_member("k", "--record-authors"), self.page
        key = "/a/key/with/a/name/that/is/longer/than/a/phone/is/wide"
        member.put(key, "old")
        page.open(f"http://127.0.0.1:{member.client}/ui/#/keys/{key}")
        page.click("button", "Edit")
        self.edit("new")
        page.press("Enter", modifiers=CTRL)
        page.press("Enter", modifiers=CTRL, autoRepeat=True)
        self.assertTrue(page.run("document.activeElement.textContent === 'Save' && !document.activeElement.disabled"))
        page.press("Enter")
        page.wait("document.activeElement.textContent === 'Edit'")
        page.click("button", "History")
        self.assertEqual(page.run("document.activeElement.textContent"), "History")

        def check_layout():
            page.see("td", "127.0.0.1")
            for width in (360, 740, 1100):
                page.resize(width, 700)
                self.assertLessEqual(page.run("Math.max(...[...document.querySelectorAll('td')].map((td) =>"
                                              " td.getBoundingClientRect().right))"), width)
                self.assertEqual(page.run(f"""{{ const text = new Range(); text.selectNodeContents({page.find('td', ':')} ?? document.head);
                                               text.getClientRects().length > 1 }}"""), False, "the time is on one line")

        check_layout()
        page.click("nav a", "Changes")
        page.see(".changes")
        check_layout()
        self.assertEqual(page.complaints, [])

    def test_without_a_majority_it_says_why_and_shows_the_members(self):
        members = cluster(KVD, tempfile.mkdtemp(dir=self.directory), 3, flags=["--unsafe-no-fsync"])
        # More than is free, but less than twice that, or the member would not start.
        members[2].flags.append(f"--min-free-bytes={shutil.disk_usage(self.directory).free * 7 // 5}")
        for member in members:
            self.addCleanup(member.start().end)
        until(lambda: all(member.health() for member in members) and members[0].serves())
        for member in members[1:]:
            member.end()
        until(lambda: "missing: m1, m2" in (members[0].health("?exclude=NOSPACE") or {}).get("detail", ""))
        page = self.page
        page.open(f"http://127.0.0.1:{members[0].client}/ui/#/cluster/")
        page.see(".outage", "missing: m1, m2")
        page.see(".members", "no answer")
        for member in members[1:]:
            member.start()
        page.wait("!document.querySelector('.outage')")
        page.see(".members", "leader")
        page.see(".warning", "NOSPACE on m2: its disk is nearly full. Free some space")
        self.assertEqual(page.complaints, [])

    def test_yaml_and_bytes_are_edited_and_any_two_revisions_compared(self):
        member, page = self.own_member("e"), self.page
        for value in ("a: first\n", "a: second\n", "a: third\n"):
            member.put("/e/c.yaml", value)
        member.call("/v3/kv/put", {"key": b64("/e/raw"), "value": base64.b64encode(b"\xff\x00").decode()})
        page.open(f"http://127.0.0.1:{member.client}/ui/#/keys//e/c.yaml")
        page.see(".value", "third")
        page.click("button", "Edit")
        self.edit("a: 1\na: 2\n")
        page.see(".problem", "Line 2")
        self.assertTrue(page.run(f"{page.find('button', 'Review')}.disabled"))
        self.edit("a: fourth\n")
        page.see(".problem", "Valid YAML")
        page.click("button", "Review")
        page.click("button", "Save")
        page.see(".value", "fourth")
        self.assertEqual(member.get("/e/c.yaml"), "a: fourth\n")

        page.click("button", "History")
        page.click("input[aria-label='Left side: revision 2']")
        page.click("input[aria-label='Right side: revision 4']")
        page.see(".diff .old", "first")
        page.see(".diff .new", "third")

        page.click(".tree .key", "raw")
        page.see(".value", "ff 00")
        page.click("button", "Edit")
        self.edit("fe 0")
        page.see(".problem", "only one digit")
        self.edit("fe 01 80")
        page.click("button", "Review")
        page.click("button", "Save")
        page.see(".value", "fe 01 80")
        stored = member.call("/v3/kv/range", {"key": b64("/e/raw")})["kvs"][0]["value"]
        self.assertEqual((base64.b64decode(stored), page.complaints), (b"\xfe\x01\x80", []))

    def test_users_elections_and_yaml_export(self):
        member, page = self.own_member("u"), self.page
        member.put("/a/json", """{"it's":1}""")
        member.put("/a/lines", 'one "\ntwo')
        for lease, name in ((0x11, "ann"), (0x12, "bob")):
            member.call("/v3/lease/grant", {"ID": lease, "TTL": 1000})
            member.call("/v3/kv/put", {"key": b64(f"boss/{lease:x}"), "value": b64(name), "lease": lease})
        page.open(f"http://127.0.0.1:{member.client}/ui/#/folder//a/")
        page.see("button", "Export YAML")
        page.run("HTMLAnchorElement.prototype.click = () => {}; URL.createObjectURL = (blob) => { window.saved = blob; }; 0")
        page.click("button", "Export YAML")
        exported = page.wait("window.saved?.text()")
        self.assertIn("""  value: '{"it''s":1}'\n""", exported)
        self.assertIn('  value: "one \\"\\ntwo"\n', exported)

        page.click("nav a", "Locks")
        page.see(".card", "Electionled byann")
        page.see(".card", "1 waitingbob")
        member.call("/v3/lease/revoke", {"ID": 0x11})
        page.see(".card", "led bybob")

        page.click("nav a", "Users")
        for start, fields in (("New role", {"name": "staff"}), ("Add keys", {"key": "/a/"}),
                              ("New user", {"name": "carl", "password": "secret"})):
            page.click("button", start)
            page.see("dialog")
            for name, text in fields.items():
                page.run(f"document.querySelector('dialog [name={name}]').select()")
                page.type(text)
            page.press("Enter")
            page.see(".card", next(iter(fields.values())))
        page.run("{ const roles = document.querySelector('.card select'); roles.value = 'staff';"
                 " roles.dispatchEvent(new Event('change')); }")
        page.see(".chip", "staff")
        self.assertEqual(member.call("/v3/auth/user/get", {"name": "carl"})["roles"], ["staff"])
        self.assertEqual(member.call("/v3/auth/role/get", {"role": "staff"})["perm"], [{"key": b64("/a/"), "range_end": b64("/a0")}])
        page.click(".card button", "Delete")
        page.click("dialog button", "Delete")
        page.see("main", "There are no users")
        self.assertEqual(page.complaints, [])

    def test_read_only_it_offers_no_changes(self):
        member = Member(KVD, "r", os.path.join(self.directory, "r"), os.path.join(self.directory, "r.log"),
                        flags=["--unsafe-no-fsync", "--ui=read-only"]).start()
        self.addCleanup(member.end)
        until(member.serves)
        member.put("/a/b", "text")
        page = self.page
        page.open(f"http://127.0.0.1:{member.client}/ui/#/keys//a/b")
        page.see(".value", "text")
        page.click("button", "History")
        page.see("td", "created")
        page.click("nav a", "Users")
        page.see("main", "There are no users")
        page.click("nav a", "Keys")
        page.see("h1", "All keys")
        page.see("button", "Export JSON")
        for change in ("Edit", "Delete", "Restore", "New"):
            self.assertFalse(page.run(f"!!{page.find('button', change)}"), change)

    def test_a_long_line_of_combining_marks_is_shown_in_pieces(self):
        value = "first\na" + "\u0301\u0316" * 90_000
        self.put("/marks", value)
        self.addCleanup(self.call, "deleterange", {"key": b64("/marks")})
        self.log_in()
        self.page.see(".tree")
        self.page.run("location.hash = '#/keys//marks'")
        self.page.see(".value .piece")
        self.assertEqual(self.page.run("getSelection().selectAllChildren(document.querySelector('.value pre')), getSelection().toString()"), value)

    def test_texts_are_checked_and_compared(self):
        """What the pages' modules answer."""
        self.page.see(".login")
        self.assertEqual(self.page.run("""(async () => {
          const { yamlError } = await import('/ui/lib/yaml_check.js');
          const { diffLines } = await import('/ui/lib/diff.js');
          const { prefixEnd, toAddress, fromAddress, label } = await import('/ui/lib/bytes.js');
          return [
            yamlError('a:\\n  - b: 1\\n    c: |\\n      x: y: z\\nd: {e: [1, "}"]} # f\\n'),
            yamlError('a:\\n   b: 1\\n  c: 2\\n'), yamlError('a: 1\\na: 2'), yamlError('a: "b'),
            diffLines('a\\nb\\nc', 'a\\nc\\nd').map((line) => line.join('')).join(' '),
            prefixEnd('a/') + prefixEnd('a\\xff') + (prefixEnd('\\xff') === '\\0'),
            fromAddress(toAddress('/a b\\xff%2F')) === '/a b\\xff%2F', label('a\\xff'), label('a\\u00e2\\u0080\\u00ae'),
            label('a'.repeat(65000)).length,
          ];
        })()"""), [None, "Line 3: this indentation fits no line above", "Line 2: “a” is given in line 1 already",
                   "Line 1: this \" is not closed", "=a -b =c +d", "a0btrue", True, "a\\xff", "a\\u{202e}", 1001])


if not find_chromium():
    print("skipped: there is no Chromium; scripts/setup installs it")
    sys.exit(77)
if __name__ == "__main__":
    unittest.main()
