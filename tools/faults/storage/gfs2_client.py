# SPDX-License-Identifier: LGPL-2.1-or-later
"""Appends records to two shared files while /run/append exists, one under flock(2) and one under fcntl(2).

It runs on a node, and prints each record once it is on the disk. The offset is read under the lock, so two
holders of a lock would overwrite each other's records. Arguments: the directory, and a unique word.
"""

import fcntl
import itertools
import os
import sys
from pathlib import Path

SWITCH = "/run/append"
KINDS = ("flock", "lockf")


def main(directory: str, word: str) -> None:
    """Append until the switch is removed."""
    files = {kind: os.open(f"{directory}/{kind}", os.O_WRONLY | os.O_CREAT, 0o644) for kind in KINDS}
    for number, kind in enumerate(itertools.cycle(KINDS)):
        if not Path(SWITCH).exists():
            return
        lock, file, record = getattr(fcntl, kind), files[kind], f"{word}-{number}"
        lock(file, fcntl.LOCK_EX)
        os.pwrite(file, f"\n{record}\n".encode(), os.fstat(file).st_size)
        os.fsync(file)
        lock(file, fcntl.LOCK_UN)
        print(record, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
