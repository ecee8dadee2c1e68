"""The client for Python: a thin layer over the C library, by ctypes. It shows how other languages use <kv/kv.h>.

    with kv.Client("127.0.0.1:2379") as client:
        client.put("message", "hello")
        print(client.get("message").value)

Keys and values are bytes; text is encoded as UTF-8. A call that fails raises kv.Error. Calls release Python's global
lock while they wait, so several threads may share a client. After os.fork(), as by multiprocessing, the child can't use
a client of its parent, nor make one: use the start method "spawn". Needs libkv.so, in the loader's path or at
$KV_LIBRARY.
"""
import collections
import ctypes
import os
from ctypes import POINTER, byref, c_char, c_char_p, c_int, c_int64, c_size_t, c_void_p

CANCELED, DEADLINE_EXCEEDED, ABORTED = 1, 4, 10

KeyValue = collections.namedtuple("KeyValue", "key value create_revision mod_revision version lease")
Event = collections.namedtuple("Event", "deleted kv before")  # before: what the key held, or None


class Error(Exception):
    """The code is gRPC's; the text is the server's."""

    def __init__(self, code, text):
        super().__init__(text)
        self.code = code


class _Error(ctypes.Structure):
    _fields_ = [("code", c_int), ("text", c_char * 512)]


class _Options(ctypes.Structure):
    _fields_ = [("size", c_size_t), ("endpoints", c_char_p), ("dial_timeout_ms", c_int64), ("call_timeout_ms", c_int64),
                *((name, c_char_p) for name in ("ca_file", "cert_file", "key_file", "user", "password", "token",
                                                "server_name", "password_file"))]


class _Pair(ctypes.Structure):
    _fields_ = [("key", c_void_p), ("key_size", c_size_t), ("value", c_void_p), ("value_size", c_size_t),
                ("create_revision", c_int64), ("mod_revision", c_int64), ("version", c_int64), ("lease", c_int64)]

    def copy(self):
        return KeyValue(ctypes.string_at(self.key, self.key_size), ctypes.string_at(self.value, self.value_size),
                        self.create_revision, self.mod_revision, self.version, self.lease)


class _Event(ctypes.Structure):
    _fields_ = [("type", c_int), ("pair", _Pair), ("has_before", c_int), ("before", _Pair)]


_library = ctypes.CDLL(os.environ.get("KV_LIBRARY", "libkv.so.0"))
_BYTES = (c_char_p, c_size_t)


def _function(name, *arguments, result=None):
    function = getattr(_library, name)
    function.argtypes, function.restype = arguments, result
    return function


def _call(name, *arguments):
    """A function that returns a code, and has an error as its last argument: raises Error instead."""
    function = _function(name, *arguments, POINTER(_Error), result=c_int)

    def call(*values):
        error = _Error()
        if function(*values, byref(error)) != 0:
            raise Error(error.code, error.text.decode(errors="replace"))

    return call


_open = _call("kv_open", POINTER(_Options), POINTER(c_void_p))
_close = _function("kv_close", c_void_p)
_get = _call("kv_get", c_void_p, *_BYTES, POINTER(c_void_p))
_get_prefix = _call("kv_get_prefix", c_void_p, *_BYTES, c_int64, c_int64, POINTER(c_void_p))
_result_count = _function("kv_result_count", c_void_p, result=c_size_t)
_result_at = _function("kv_result_at", c_void_p, c_size_t, POINTER(_Pair), result=c_int)
_result_free = _function("kv_result_free", c_void_p)
_put = _call("kv_put", c_void_p, *_BYTES, *_BYTES, c_int64, POINTER(c_int64))
_delete = _call("kv_delete", c_void_p, *_BYTES, *_BYTES, POINTER(c_int64), POINTER(c_int64))
_swap = _call("kv_compare_and_swap", c_void_p, *_BYTES, c_int64, *_BYTES, c_int64, POINTER(c_int), POINTER(c_int64),
              POINTER(c_void_p))
_watch_open = _call("kv_watch_open", c_void_p, *_BYTES, *_BYTES, c_int64, POINTER(c_void_p))
_watch_ready = _call("kv_watch_ready", c_void_p, c_int64)
_watch_next = _call("kv_watch_next", c_void_p, c_int64, POINTER(c_void_p))
_watch_stop = _function("kv_watch_stop", c_void_p)
_watch_close = _function("kv_watch_close", c_void_p)
_events_count = _function("kv_events_count", c_void_p, result=c_size_t)
_events_at = _function("kv_events_at", c_void_p, c_size_t, POINTER(_Event), result=c_int)
_events_free = _function("kv_events_free", c_void_p)
_lock_acquire = _call("kv_lock_acquire", c_void_p, *_BYTES, c_int64, c_int64, POINTER(c_void_p))
_lock_token = _function("kv_lock_token", c_void_p, result=c_int64)
_lock_lost = _function("kv_lock_lost", c_void_p, result=c_int)
_lock_release = _call("kv_lock_release", c_void_p)


def _bytes(data):
    data = data.encode() if isinstance(data, str) else bytes(data)
    return data, len(data)


def _end_of(prefix):
    """The end of the range that holds all keys with this prefix."""
    prefix = _bytes(prefix)[0].rstrip(b"\xff")
    return prefix[:-1] + bytes([prefix[-1] + 1]) if prefix else b"\0"


def _ms(seconds):
    return -1 if seconds is None else int(seconds * 1000)


def _taken(result):
    """The keys of a result, which is freed."""
    try:
        pair, found = _Pair(), []
        for i in range(_result_count(result)):
            _result_at(result, i, byref(pair))
            found.append(pair.copy())
        return found
    finally:
        _result_free(result)


class Client:
    """Options are those of kv_options, such as ca_file="ca.pem" or call_timeout_ms=1000."""

    def __init__(self, endpoints, **options):
        if unknown := options.keys() - dict(_Options._fields_):  # ctypes would ignore them, even one for TLS
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        encoded = {name: value.encode() if isinstance(value, str) else value for name, value in options.items()}
        self._handle = c_void_p()
        _open(byref(_Options(size=ctypes.sizeof(_Options), endpoints=endpoints.encode(), **encoded)),
              byref(self._handle))

    def close(self):
        """Ends the watches too. No other thread may use the client any more."""
        _close(self._handle)
        self._handle = c_void_p()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def get(self, key):
        """The key as a KeyValue, or None."""
        result = c_void_p()
        _get(self._handle, *_bytes(key), byref(result))
        return next(iter(_taken(result)), None)

    def list(self, prefix, limit=0, revision=0):
        """All keys with this prefix, in order."""
        result = c_void_p()
        _get_prefix(self._handle, *_bytes(prefix), limit, revision, byref(result))
        return _taken(result)

    def put(self, key, value, lease=0):
        """Returns the revision."""
        revision = c_int64()
        _put(self._handle, *_bytes(key), *_bytes(value), lease, byref(revision))
        return revision.value

    def delete(self, key):
        """Returns whether there was such a key."""
        deleted = c_int64()
        _delete(self._handle, *_bytes(key), None, 0, byref(deleted), None)
        return deleted.value > 0

    def compare_and_swap(self, key, expected, value, lease=0):
        """Puts if the key's mod_revision is `expected` (0: if there is no such key). Returns whether it did."""
        swapped = c_int()
        _swap(self._handle, *_bytes(key), expected, *_bytes(value), lease, byref(swapped), None, None)
        return swapped.value != 0

    def watch(self, prefix, start_revision=0):
        return Watch(self._handle, prefix, start_revision)

    def lock(self, name, ttl=60, timeout=None):
        """Waits for the lock, at most `timeout` seconds. Use it in a `with` statement."""
        return Lock(self._handle, name, ttl, timeout)


class Watch:
    """All changes of the keys with a prefix, from `start_revision` on (0: from now on). Iterate over it."""

    def __init__(self, client, prefix, start_revision):
        self._handle = c_void_p()
        _watch_open(client, *_bytes(prefix or b"\0"), *_bytes(_end_of(prefix)), start_revision, byref(self._handle))
        try:
            _watch_ready(self._handle, -1)
        except Error:
            self.close()
            raise

    def next(self, timeout=None):
        """The next changes, as a list of Events. Raises Error with DEADLINE_EXCEEDED if none arrives in time."""
        events = c_void_p()
        _watch_next(self._handle, _ms(timeout), byref(events))
        try:
            event, found = _Event(), []
            for i in range(_events_count(events)):
                _events_at(events, i, byref(event))
                before = event.before.copy() if event.has_before else None
                found.append(Event(event.type == 1, event.pair.copy(), before))
            return found
        finally:
            _events_free(events)

    def __iter__(self):
        while True:
            try:
                yield from self.next(timeout=1)  # so that Ctrl-C is noticed
            except Error as error:
                if error.code == CANCELED:
                    return
                if error.code != DEADLINE_EXCEEDED:
                    raise

    def stop(self):
        """Ends the iteration in another thread."""
        _watch_stop(self._handle)

    def close(self):
        _watch_close(self._handle)
        self._handle = c_void_p()


class Lock:
    """A lock that is held until the end of its `with` statement, which raises Error(ABORTED) if it was lost before."""

    def __init__(self, client, name, ttl, timeout):
        self._handle = c_void_p()
        _lock_acquire(client, *_bytes(name), ttl, _ms(timeout), byref(self._handle))
        self.token = _lock_token(self._handle)  # the fencing token

    def lost(self):
        return _lock_lost(self._handle) != 0

    def release(self):
        handle, self._handle = self._handle, c_void_p()
        _lock_release(handle)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.release()
