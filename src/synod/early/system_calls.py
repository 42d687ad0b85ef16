# SPDX-License-Identifier: LGPL-2.1-or-later
"""The system calls that some interpreters lack. Call them only through this module.

A Python has the calls of the C library for which it was built. Portable builds, such as conda's, are made
for a very old one. These functions call the C library of this machine instead, which must be glibc 2.36 or
later. Its wrappers know each architecture's numbers, and the constants below are the same on all of them.

Each function raises OSError, and each new descriptor is closed at an exec.
Source: section 2 of the manual, under each function's name; fcntl(2), "File Sealing"; posix_spawn(3).
"""

import ctypes
import posix
from _signal import SIGPIPE, SIGXFSZ  # type: ignore[import-not-found]

_MFD_CLOEXEC, _MFD_ALLOW_SEALING = 1, 2
_F_ADD_SEALS = 1033
_IN_DELETE_SELF = 0x400
_ALL_SEALS = 0x1 | 0x2 | 0x4 | 0x8  # F_SEAL_SEAL, F_SEAL_SHRINK, F_SEAL_GROW, F_SEAL_WRITE
_POSIX_SPAWN_SETSIGDEF, _POSIX_SPAWN_SETSID = 0x04, 0x80
_Opaque = ctypes.c_uint64 * 64
"""Room for any type of <spawn.h> and for a sigset_t. The largest, posix_spawnattr_t, has 336 bytes."""

_libc = ctypes.CDLL(None, use_errno=True)


def _checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), posix.strerror(ctypes.get_errno()))
    return result


def _c_string(data: bytes) -> bytes:
    if b"\0" in data:
        raise ValueError("embedded null byte")
    return data


def _c_strings(items: list[bytes]) -> "ctypes.Array[ctypes.c_char_p]":
    return (ctypes.c_char_p * (len(items) + 1))(*map(_c_string, items), None)


def memfd_create(name: str) -> int:
    """Return the descriptor of a new file in memory."""
    return _checked(_libc.memfd_create(_c_string(name.encode()), _MFD_CLOEXEC | _MFD_ALLOW_SEALING))


def seal(memfd: int) -> None:
    """Forbid all further changes to a file of memfd_create()."""
    _checked(_libc.fcntl(memfd, _F_ADD_SEALS, _ALL_SEALS))


def pidfd_open(pid: int) -> int:
    """Return a descriptor of a process, which becomes readable at its end."""
    if ctypes.c_int(pid).value != pid:  # ctypes would drop the upper bits, and so name another process
        raise OverflowError(f"{pid} is not a PID")
    return _checked(_libc.pidfd_open(pid, 0))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    """Send a signal to the process of a descriptor."""
    _checked(_libc.pidfd_send_signal(pidfd, number, None, 0))


def setns(namespace: int, kind: int) -> None:
    """Enter the namespace of a descriptor."""
    _checked(_libc.setns(namespace, kind))


def umount2(path: bytes, flags: int) -> None:
    """Unmount the top mount on a path."""
    _checked(_libc.umount2(_c_string(path), flags))


def inotify_watch(path: bytes) -> int:
    """Return an inotify descriptor that watches for the removal of a file."""
    fd = _checked(_libc.inotify_init1(posix.O_CLOEXEC))
    try:
        _checked(_libc.inotify_add_watch(fd, _c_string(path), _IN_DELETE_SELF))
    except OSError:
        posix.close(fd)
        raise
    return fd


def spawn_in_session(argv: list[bytes], environment: list[bytes], output: int) -> int:
    """Start the program at the path ``argv[0]`` in a new session, and return its PID.

    ``environment`` has items NAME=VALUE, and ``output`` becomes the standard output and error. The signals
    that Python ignores get their default action. The ``filename`` of an OSError is the path.
    """
    arguments, variables = _c_strings(argv), _c_strings(environment)
    pid, actions, attributes, signals = ctypes.c_int(), _Opaque(), _Opaque(), _Opaque()
    for number in (SIGPIPE, SIGXFSZ):
        _libc.sigaddset(signals, number)
    error = (
        _libc.posix_spawn_file_actions_init(actions)
        or _libc.posix_spawn_file_actions_adddup2(actions, output, 1)
        or _libc.posix_spawn_file_actions_adddup2(actions, output, 2)
        or _libc.posix_spawnattr_init(attributes)
        or _libc.posix_spawnattr_setsigdefault(attributes, signals)
        or _libc.posix_spawnattr_setflags(attributes, _POSIX_SPAWN_SETSIGDEF | _POSIX_SPAWN_SETSID)
        or _libc.posix_spawn(ctypes.byref(pid), argv[0], actions, attributes, arguments, variables)
    )
    _libc.posix_spawnattr_destroy(attributes)
    _libc.posix_spawn_file_actions_destroy(actions)
    if error:
        raise OSError(error, posix.strerror(error), argv[0])
    return pid.value
