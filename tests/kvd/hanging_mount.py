"""A folder that stops answering, like one of a lost NFS server."""
import ctypes
import os

LIBC = ctypes.CDLL(None)


def let_hang(case, folder):
    """Covers `folder` with a FUSE mount that no process serves. Skips the test `case` if that is not allowed.

    Returns a function that uncovers the folder. Calls that hang by then go on hanging until the test ends.
    """
    def uncover():
        LIBC.umount2(os.fsencode(folder), 2)  # MNT_DETACH

    try:
        fuse = os.open("/dev/fuse", os.O_RDWR)
    except OSError:
        case.skipTest("needs FUSE")
    case.addCleanup(os.close, fuse)
    if LIBC.mount(b"x", os.fsencode(folder), b"fuse", 0, f"fd={fuse},rootmode=40000,user_id=0,group_id=0".encode()) != 0:
        case.skipTest("needs the right to mount")
    case.addCleanup(uncover)
    return uncover
