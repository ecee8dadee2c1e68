"""HTTP/2 frames by hand, for clients that behave as no library would."""
import contextlib
import socket
import struct

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4
MAX_FRAME_BYTES = 16384
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def varint(value):
    """A protobuf varint."""
    out = b""
    while value >= 128:
        out += bytes([value & 127 | 128])
        value >>= 7
    return out + bytes([value])


def field(number, value):
    """A protobuf field of bytes."""
    return varint(number << 3 | 2) + varint(len(value)) + value


def hpack_int(value, bits, first=0):
    most = (1 << bits) - 1
    if value < most:
        return bytes([first | value])
    return bytes([first | most]) + varint(value - most)


def literal(name, value, index=False):
    """A header field; with `index` the other side remembers it, and the newest has number 62."""
    name, value = name.encode(), value.encode()
    return (b"\x40" if index else b"\0") + hpack_int(len(name), 7) + name + hpack_int(len(value), 7) + value


def indexed(number):
    return hpack_int(number, 7, 0x80)


def head(path, method="POST", **fields):
    block = literal(":method", method) + literal(":scheme", "http") + literal(":path", path) + literal(":authority", "x")
    for name, value in fields.items():
        block += literal(name.replace("_", "-"), value)
    return block


GRPC = {"content_type": "application/grpc", "te": "trailers"}


def message(body, compressed=False):
    return bytes([compressed]) + struct.pack(">I", len(body)) + body


def many_calls(path, body, count):
    """The first gRPC calls of a connection, in a few bytes each. Without a body they stay open."""
    fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "x", "content-type": "application/grpc", "te": "trailers"}
    first = b"".join(literal(name, value, index=True) for name, value in fields.items())
    later = b"".join(indexed(62 + age) for age in reversed(range(len(fields))))
    return b"".join(frame(HEADERS, END_HEADERS, stream, first if stream == 1 else later)
                    + (frame(DATA, END_STREAM, stream, body) if body else b"") for stream in range(1, 2 * count, 2))


class Connection:
    """`window`: how much the other side may send on each stream; `receive`: the size of the socket's buffer."""

    def __init__(self, port, window=65535, receive=None, source=None):
        self.socket = socket.socket()
        if receive:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive)
        if source:
            self.socket.bind((source, 0))
        self.socket.settimeout(5)
        self.socket.connect(("127.0.0.1", port))
        self.send(PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, window)) + frame(SETTINGS, ACK, 0))

    def send(self, data):
        self.socket.sendall(data)

    def request(self, stream, block, body=None, end=True):
        out = b""
        for at in range(0, len(block) or 1, MAX_FRAME_BYTES):
            flags = END_HEADERS * (at + MAX_FRAME_BYTES >= len(block)) | END_STREAM * (at == 0 and body is None and end)
            out += frame(CONTINUATION if at else HEADERS, flags, stream, block[at:at + MAX_FRAME_BYTES])
        for at in range(0, len(body or b""), 16000):
            last = at + 16000 >= len(body)
            out += frame(DATA, END_STREAM if end and last else 0, stream, body[at:at + 16000])
        self.send(out)

    def frames(self):
        """The kind and the payload of each frame that arrives."""
        with self.socket.makefile("rb") as frames:
            while True:
                size, kind = struct.unpack(">3sB5x", frames.read(9))
                yield kind, frames.read(int.from_bytes(size, "big"))

    def discard_answers(self):
        """Until the connection ends. It gives no window back."""
        with contextlib.suppress(OSError):
            while self.socket.recv(1 << 20):
                pass

    def wait_for_refusals(self, count):
        """Reads until this many streams have ended with headers. With a window of 0, only refused ones can."""
        self.wait_for_ends(count, resets=False)

    def wait_for_ends(self, count, resets=True):
        """Reads until this many streams have ended with headers, or have been reset."""
        with self.socket.makefile("rb") as frames:
            while count > 0:
                size, kind, flags = struct.unpack(">3sBB4x", frames.read(9))
                frames.read(int.from_bytes(size, "big"))
                count -= kind == HEADERS and flags & END_STREAM or resets and kind == RST_STREAM

    def close(self):
        self.socket.close()
