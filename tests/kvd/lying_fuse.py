#!/usr/bin/env python3
"""Runs a command while a FUSE file system claims that root owns all its files. Run it as root, under `unshare --mount`.

usage: lying_fuse.py MOUNTER DIRECTORY TARGET COMMAND...

The mount looks like one that the user id MOUNTER has made with allow_other. Its name `link` is a link to TARGET. All
other names are empty directories. The exit code is the command's, or 77 if there is no FUSE.
"""
import contextlib
import ctypes
import errno
import os
import stat
import struct
import subprocess
import sys
import threading

# From linux/fuse.h.
LOOKUP, FORGET, GETATTR, READLINK, MKDIR, INIT, OPENDIR, READDIR, BATCH_FORGET = 1, 2, 3, 5, 9, 26, 27, 28, 42
HEADER_BYTES = 40
LINK = 2  # its node; the top is 1


def attributes(node):
    mode = stat.S_IFLNK | 0o777 if node == LINK else stat.S_IFDIR | 0o700
    return struct.pack("<6Q10I", node, *[0] * 8, mode, 1, 0, 0, 0, 4096, 0)


def answer(operation, node, body, target):
    """Returns bytes, or an error number."""
    if operation == LOOKUP:
        found = LINK if body == b"link\0" else node + LINK
        return struct.pack("<4Q2I", found, *[0] * 5) + attributes(found)
    return {INIT: struct.pack("<2I", 7, 31) + bytes(56), GETATTR: bytes(16) + attributes(node), READLINK: os.fsencode(target),
            MKDIR: errno.EEXIST, OPENDIR: bytes(16), READDIR: b""}.get(operation, errno.ENOSYS)


def serve(device, target):
    while request := os.read(device, 1 << 20):
        _, operation, unique, node = struct.unpack_from("<2I2Q", request)
        if operation in (FORGET, BATCH_FORGET):
            continue
        result = answer(operation, node, request[HEADER_BYTES:], target)
        error, body = (result, b"") if isinstance(result, int) else (0, result)
        with contextlib.suppress(FileNotFoundError):  # the caller has ended
            os.write(device, struct.pack("<IiQ", 16 + len(body), -error, unique) + body)


def main(mounter, directory, target, *command):
    try:
        device = os.open("/dev/fuse", os.O_RDWR)
    except OSError:
        return 77
    options = f"fd={device},rootmode=40000,user_id={mounter},group_id={mounter},allow_other"
    if ctypes.CDLL(None).mount(b"lies", os.fsencode(directory), b"fuse", ctypes.c_ulong(0), options.encode()) != 0:
        return 77
    threading.Thread(target=serve, args=(device, target), daemon=True).start()
    return subprocess.run(command, timeout=100).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
