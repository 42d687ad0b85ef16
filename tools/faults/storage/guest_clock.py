# SPDX-License-Identifier: LGPL-2.1-or-later
"""Hides a pause from a node's clock, as QEMU does (docs/safety.md, 3.12). User-mode Linux would count it."""

import contextlib
import struct
import tempfile
import time
from base64 import b64encode
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

from harness.cluster import Cluster
from synod.lab.process import require_programs, run
from synod.lab.rootfs import KERNEL_ROOT

_HIDDEN: Final = struct.Struct("q")
_COUNTED_NSEC: Final = 500_000_000
"""The kernel runs for a moment after the order to freeze it, and its clock must not go back."""


@cache
def setup() -> str:
    """Return a ``setup`` for ``Lab.up`` that preloads guest_clock.c into the node's kernel."""
    require_programs("cc")
    with tempfile.NamedTemporaryFile() as library:
        argv = ("cc", "-shared", "-fPIC", "-O2", "-o", library.name, str(Path(__file__).with_suffix(".c")))
        run(argv, what="compile guest_clock.c", timeout=60)
        encoded = b64encode(Path(library.name).read_bytes()).decode()
    return f"""(cd /{KERNEL_ROOT}; echo {encoded} | base64 -d >clock.so
truncate -s {_HIDDEN.size} hidden; mkdir -p etc; echo /clock.so >etc/ld.so.preload)"""


@contextlib.contextmanager
def stopped(cluster: Cluster, node: str) -> Iterator[None]:
    """Hide the time of a block, during which the node must be paused."""
    begin = time.monotonic_ns()
    yield
    with (cluster.lab.machine(node).disk / "upper" / KERNEL_ROOT / "hidden").open("r+b") as file:
        (before,) = _HIDDEN.unpack(file.read())
        file.seek(0)
        file.write(_HIDDEN.pack(before + max(0, time.monotonic_ns() - begin - _COUNTED_NSEC)))
