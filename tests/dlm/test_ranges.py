# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of POSIX locks agrees with the kernel's own, on a local file."""

import fcntl
import os
import struct
import tempfile
from contextlib import ExitStack

from hypothesis import given
from hypothesis import strategies as st

from synod.dlm.core.data import Range
from synod.dlm.core.ranges import RangeTable

FLOCK = struct.Struct("hhqqi4x")
OWNERS, BYTES = range(3), range(8)
KINDS = (fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK)
calls = st.tuples(*map(st.sampled_from, (OWNERS, KINDS, BYTES, range(1, 6))))


def ranged(owner: int, kind: int, start: int, length: int) -> Range:
    is_exclusive = kind == fcntl.F_WRLCK
    return Range(
        file=1, node=1, owner=owner, pid=1, start=start, end=start + length - 1, is_exclusive=is_exclusive
    )


def call_kernel(descriptor: int, command: int, kind: int, start: int, length: int) -> tuple[int, ...]:
    return FLOCK.unpack(fcntl.fcntl(descriptor, command, FLOCK.pack(kind, os.SEEK_SET, start, length, 0)))


@given(st.lists(calls, max_size=25))
def test_each_call_has_the_kernel_s_result(sequence: list[tuple[int, int, int, int]]) -> None:
    table = RangeTable()
    with ExitStack() as stack:
        path = stack.enter_context(tempfile.NamedTemporaryFile()).name
        files = [stack.enter_context(open(path, "r+b")).fileno() for _ in OWNERS]  # noqa: PTH123
        for owner, kind, start, length in sequence:
            wanted = ranged(owner, kind, start, length)
            if kind == fcntl.F_UNLCK:
                table.release(wanted)
            else:
                found = call_kernel(files[owner], fcntl.F_OFD_GETLK, kind, start, length)
                assert (found[0] == fcntl.F_UNLCK) is (table.conflict(wanted) is None)
                if found[0] != fcntl.F_UNLCK:
                    known = [(one.is_exclusive, one.start, one.end) for one in table.of_node(1)]
                    assert (found[0] == fcntl.F_WRLCK, found[2], found[2] + found[3] - 1) in known
                    continue
                table.acquire(wanted)
                if not wanted.is_exclusive:
                    table.weaken(wanted)
            call_kernel(files[owner], fcntl.F_OFD_SETLK, kind, start, length)
