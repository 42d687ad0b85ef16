# SPDX-License-Identifier: LGPL-2.1-or-later
"""A program that uses a file on an NFS mount. It runs on a node, with the standard library only.

``write FILE`` locks the file, and then adds the numbers 1, 2, ... until it is terminated. It never opens or
locks the file again. It prints ``NUMBER ERRORS BEGIN END`` when fsync(2) has succeeded, with the count of
failed writes so far, and times in microseconds of CLOCK_REALTIME. ``read FILE`` prints the numbers.
``contend FILE`` asks for the lock again and again, and prints ``granted`` or ``refused`` for each answer.

All I/O is direct. Otherwise the client would send whole pages from its cache, and so repair a lost write.
"""

import fcntl
import itertools
import os
import sys
import time
from contextlib import suppress
from pathlib import Path

INTERVAL_SEC = 0.1
RECORD_BYTES = 16
READ_BYTES = 1 << 20


def write(path: str) -> None:
    """Add numbers, each at its own offset."""
    file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT)
    fcntl.lockf(file, fcntl.LOCK_EX)
    errors = 0
    for number in itertools.count(1):
        begin = time.time_ns() // 1000
        try:
            os.pwrite(file, b"%*d\n" % (RECORD_BYTES - 1, number), number * RECORD_BYTES)
            os.fsync(file)
            print(number, errors, begin, time.time_ns() // 1000, flush=True)
        except OSError:
            errors += 1
        time.sleep(INTERVAL_SEC)


def read(path: str) -> None:
    """Print the numbers that the server has."""
    file = os.open(path, os.O_RDONLY | os.O_DIRECT)
    data = b"".join(iter(lambda: os.read(file, READ_BYTES), b""))
    print(*(word.decode() for word in data.replace(b"\0", b" ").split() if word.isdigit()))


def contend(path: str) -> None:
    """Ask for the lock. An I/O error is no answer."""
    while True:
        with suppress(OSError), Path(path).open("r+b", buffering=0) as file:
            try:
                fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                print("granted", flush=True)
            except BlockingIOError:
                print("refused", flush=True)
        time.sleep(INTERVAL_SEC)


if __name__ == "__main__":
    {"write": write, "read": read, "contend": contend}[sys.argv[1]](sys.argv[2])
