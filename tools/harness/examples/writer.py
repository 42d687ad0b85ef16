# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs client.py, and evaluates its writes. Times are in microseconds of CLOCK_REALTIME."""

import contextlib
import sys
import tempfile
import uuid
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, product
from pathlib import Path
from typing import Final, NamedTuple

from harness.cluster import Cluster, clock

_CLIENT: Final = (sys.executable, "-B", str(Path(__file__).with_name("client.py")))


class Write(NamedTuple):
    """An acknowledged write. The server has made it at some time between ``begin`` and ``end``."""

    number: int
    connection: int
    begin: int
    end: int


@dataclass(frozen=True)
class Writer:
    """A running client."""

    cluster: Cluster
    url: str
    key: str
    output: Path

    def writes(self, since: int = 0) -> list[Write]:
        """Return the acknowledged writes that began at ``since`` or later, in order."""
        *lines, _incomplete = self.output.read_text().split("\n")
        writes = (Write(*map(int, line.split())) for line in lines)
        return [write for write in writes if write.begin >= since]

    def next_write(self) -> Write:
        """Wait until a write that begins from now on is acknowledged, and return it."""
        since = clock()
        self.cluster.wait(lambda: self.writes(since), f"{self.url} acknowledges a write", poll=0.2)
        return self.writes(since)[0]

    def stored(self, url: str) -> set[int]:
        """Return this client's numbers that a server has; none if the server does not answer."""
        done = self.cluster.lab.outside((*_CLIENT, "read", url, self.key), check=False)
        return set(map(int, done.stdout.split()))

    def lost(self) -> list[Write]:
        """Return the acknowledged writes that the server does not return."""
        writes = self.writes()
        stored = self.stored(self.url)
        return [write for write in writes if write.number not in stored]


@contextlib.contextmanager
def writing(cluster: Cluster, url: str) -> Iterator[Writer]:
    """Write to a database for the time of a block. The client reaches both sides of a partition."""
    key = uuid.uuid4().hex
    with tempfile.NamedTemporaryFile() as output:
        client = cluster.lab.outside_popen((*_CLIENT, "write", url, key), stdout=output)
        try:
            yield Writer(cluster, url, key, Path(output.name))
            assert client.poll() is None, f"the client of {url} has ended"
        finally:
            client.kill()
            client.wait(cluster.command_sec)


def both_writable(first: Sequence[Write], second: Sequence[Write]) -> list[int]:
    """Return a time for each period in which two servers were both writable, given the writes to each.

    A server counts as writable from the first to the last write of a connection.
    """

    def connections(writes: Sequence[Write]) -> list[list[Write]]:
        return [list(group) for _, group in groupby(writes, lambda write: write.connection)]

    return [
        max(one[0].end, other[0].end)
        for one, other in product(connections(first), connections(second))
        if one[0].end < other[-1].begin and other[0].end < one[-1].begin
    ]
