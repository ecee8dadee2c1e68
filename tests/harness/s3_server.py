"""A small server that speaks as much of S3 as backups need, and checks every signature by itself.

    s3 = S3Server(); s3.url; s3.objects["bucket/key"]; s3.stop()
"""
import hashlib
import hmac
import ssl
import threading
import urllib.parse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from xml.sax.saxutils import escape

KEY_ID, SECRET = "test-key", "test/secret+1"


def signature(secret, method, path, query, headers, signed, scope, time):
    """As Amazon describes it: Signature Version 4."""
    pairs = sorted(urllib.parse.parse_qsl(query, keep_blank_values=True))
    canonical_query = "&".join(f"{urllib.parse.quote(k, safe='-_.~')}={urllib.parse.quote(v, safe='-_.~')}" for k, v in pairs)
    fields = "".join(f"{name}:{headers[name].strip()}\n" for name in signed.split(";"))
    canonical = "\n".join([method, path, canonical_query, fields, signed, headers["x-amz-content-sha256"]])
    text = "\n".join(["AWS4-HMAC-SHA256", time, scope, hashlib.sha256(canonical.encode()).hexdigest()])
    key = ("AWS4" + secret).encode()
    for part in scope.split("/"):
        key = hmac.new(key, part.encode(), hashlib.sha256).digest()
    return hmac.new(key, text.encode(), hashlib.sha256).hexdigest()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, status, body=b"", **headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def error(self, status, code):
        self.answer(status, f"<Error><Code>{code}</Code><Message>told by the test</Message></Error>".encode())

    def permitted(self, path, query, body):
        headers = {name.lower(): value for name, value in self.headers.items()}
        if headers.get("x-amz-content-sha256") != hashlib.sha256(body).hexdigest():
            return False
        scheme, rest = headers.get("authorization", " ").split(" ", 1)
        fields = dict(part.strip().split("=", 1) for part in rest.split(",") if "=" in part)
        key_id, scope = fields.get("Credential", "/").split("/", 1)
        needed = {"host"} | {name for name in headers if name.startswith("x-amz-")}
        if scheme != "AWS4-HMAC-SHA256" or key_id != KEY_ID or not needed <= set(fields["SignedHeaders"].split(";")):
            return False
        expected = signature(SECRET, self.command, path, query, headers, fields["SignedHeaders"], scope,
                             headers["x-amz-date"])
        return hmac.compare_digest(expected, fields["Signature"])

    def handle_request(self):
        store = self.server.store
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path, _, query = self.path.partition("?")
        store.requests.append(f"{self.command} {self.path}")
        if store.failures > 0:
            store.failures -= 1
            return self.error(503, "SlowDown")
        if not self.permitted(path, query, body):
            return self.error(403, "SignatureDoesNotMatch")
        asked = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        name = urllib.parse.unquote(path)[1:]
        return getattr(self, "do_" + self.command.lower())(store, name, asked, body)

    do_GET = do_PUT = do_POST = do_DELETE = handle_request

    def do_get(self, store, name, asked, _):
        if "list-type" in asked:
            return self.list(store, name, asked)
        if name not in store.objects:
            return self.error(404, "NoSuchKey")
        data, begin = store.objects[name], 0
        if "Range" in self.headers and not store.ignores_ranges:
            begin = int(self.headers["Range"].removeprefix("bytes=").removesuffix("-"))
        if store.cuts and "Range" not in self.headers:
            self.close_connection = True
            return self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(data) + data[:len(data) // 2])
        return self.answer(206 if begin else 200, data[begin:])

    def list(self, store, bucket, asked):
        keys = sorted(k.removeprefix(bucket + "/") for k in store.objects if k.startswith(f"{bucket}/{asked['prefix']}"))
        keys = [key for key in keys if key > asked.get("continuation-token", "")]
        page, more = keys[:store.page], keys[store.page:]
        xml = "".join(f"<Contents><Key>{escape(key)}</Key><Size>{len(store.objects[f'{bucket}/{key}'])}</Size></Contents>"
                      for key in page)
        token = f"<NextContinuationToken>{escape(page[-1])}</NextContinuationToken>" if more else ""
        return self.answer(200, f"<ListBucketResult>{xml}{token}</ListBucketResult>".encode())

    def do_put(self, store, name, asked, body):
        if "uploadId" in asked:
            store.parts[asked["uploadId"]][int(asked["partNumber"])] = body
        else:
            store.objects[name] = store.spoil(body)
        return self.answer(200, ETag=f'"{hashlib.md5(body).hexdigest()}"')

    def do_post(self, store, name, asked, body):
        if "uploads" in asked:
            upload = f"upload {len(store.parts)}"
            store.parts[upload] = {}
            return self.answer(200, f"<R><UploadId>{upload}</UploadId></R>".encode())
        parts = store.parts.pop(asked["uploadId"])
        if body.decode().count("<Part>") != len(parts):
            return self.answer(200, b"<Error><Code>InvalidPart</Code></Error>")
        store.objects[name] = store.spoil(b"".join(parts[number] for number in sorted(parts)))
        return self.answer(200, b"<R></R>")

    def do_delete(self, store, name, asked, _):
        if "uploadId" in asked:
            store.parts.pop(asked["uploadId"])
        else:
            store.objects.pop(name, None)
        return self.answer(204)


class S3Server:
    def __init__(self, tls=None):
        """`tls`: the paths of a certificate and its key."""
        self.objects, self.parts, self.requests = {}, {}, []
        self.failures = 0  # so many requests are refused for now
        self.page = 2      # keys in an answer
        self.cuts = False  # the first download of a file breaks off
        self.ignores_ranges = False
        self.spoil = lambda data: data
        self.http = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.http.store = self
        self.url = f"http://127.0.0.1:{self.http.server_port}"
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*tls)
            self.http.socket = context.wrap_socket(self.http.socket, server_side=True)
            self.url = f"https://localhost:{self.http.server_port}"
        threading.Thread(target=self.http.serve_forever, daemon=True).start()

    def environment(self):
        return {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_ENDPOINT_URL": self.url,
                "AWS_SESSION_TOKEN": "token of a session"}

    def stop(self):
        self.http.shutdown()
        self.http.server_close()
