"""A streaming call of the JSON gateway on a socket, for tests that decide what is sent and what is read."""
import json
import socket


class JsonStream:
    def __init__(self, port, path="/v3/watch", source=None, token=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120, source_address=source and (source, 0))
        login = f"Authorization: {token}\r\n" if token else ""
        self.socket.sendall(f"POST {path} HTTP/1.1\r\nHost: a\r\n{login}Transfer-Encoding: chunked\r\n\r\n".encode())
        self.lines = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.lines.close()
        self.socket.close()

    def send(self, message):
        """A dictionary, or bytes. No bytes end the request."""
        data = json.dumps(message).encode() if isinstance(message, dict) else message
        self.socket.sendall(b"%x\r\n%s\r\n" % (len(data), data))

    def result(self):
        """ConnectionAbortedError if the member closes this connection for its memory before it has answered, and says so."""
        answer = json.loads(next(line for line in self.lines if line.startswith(b"{")))
        if answer.get("message") == "the server's memory for clients is used up":
            raise ConnectionAbortedError(answer["message"])
        return answer["result"]
