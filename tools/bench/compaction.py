# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures the cost of a log as it grows to 1,000,000 entries (``make bench-compaction``).

A single member uses the real Raft core, files and snapshot policy. It holds the state of 20 nodes with 1,000
units, and commits reports of 256 bytes about them. Groups of 256 entries share one sync, as under load.

After 10,000, 100,000 and 1,000,000 entries, the table shows:

- the processor time of an entry, also as a multiple of the time in a new log. The two logs are measured
  alternately, because the machine may be busy.
- the resident memory. A few MiB of it are left over from the new logs.
- the largest size of the files since the previous row.
- the time of a start 1,000 entries after a snapshot.

None of these figures may grow with the age of the log.
"""

import argparse
import os
import shutil
import statistics
import tempfile
import time
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from itertools import cycle, islice
from multiprocessing import get_context
from pathlib import Path
from types import SimpleNamespace

from harness.results import last_line, table
from synod.base.ids import NodeName, UnitName
from synod.engine.cluster.log_adapter import GROWTH_BYTES_MIN, Compaction
from synod.log.protocol.effects import Committed, Effect, Install, Persist
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Event, Persisted, Propose, SnapshotPersisted, Tick
from synod.log.protocol.membership import Configuration
from synod.log.raft.machine import Raft
from synod.log.wal import snapshots
from synod.log.wal.frames import Identity
from synod.log.wal.wal import FILE, Wal, create
from synod.loop.clock import SystemEntropy, now
from synod.model import commands
from synod.model.encoding import decode_command, encode_command
from synod.model.snapshot import decode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState

POINTS = (10_000, 100_000, 1_000_000)
GROUP = 256
PAYLOAD_BYTES = 256
NODES = [NodeName(f"node{number}") for number in range(20)]
UNITS = [UnitName(f"unit-{number}.service") for number in range(1000)]
COLUMNS = {
    "entries": ("entries", 0),
    "cpu_us": ("CPU us/entry", 1),
    "cpu_of_young": ("x young", 2),
    "resident_mib": ("resident MiB", 1),
    "files_kib": ("files KiB", 0),
    "start_ms": ("start ms", 1),
}
"""Figure -> its title and digits."""
ROUNDS = 5
PER_ROUND = 10_240
"""Entries that each of two logs gets in its turn: some snapshots' worth."""
SINCE_SNAPSHOT = 1000
"""Entries that a start has to apply."""
COPIES = 3
"""Nodes that have a unit."""
PER_REPORT = 100
STATES = ("active", "inactive", "activating", "failed", "deactivating")
ME = Identity(cluster="bench", node=NODES[0])


class Member:
    """A core, its files and the state; writes are durable when a call returns."""

    def __init__(self, directory: Path) -> None:
        """Start from what is on the disk, as an agent does."""
        self.path = directory / FILE
        self.wal, recovered = Wal.open(self.path, ME)
        self.host = SimpleNamespace(state=ClusterState())
        self.events: deque[Event] = deque()
        self.compaction = Compaction(self.host, self.events.append, GROWTH_BYTES_MIN)
        self.raft = Raft(
            name=ME.node,
            entropy=SystemEntropy(),
            durable=recovered.durable,
            initial=Configuration.of(voters=(ME.node,)),
        )
        self.count = self.saved = 0
        self.commit(())

    def add(self, payloads: Iterator[bytes], count: int) -> None:
        """Commit so many payloads, in groups."""
        for first in range(0, count, GROUP):
            self.commit(islice(payloads, min(GROUP, count - first)))

    def commit(self, payloads: Iterable[bytes]) -> None:
        """Put payloads into the log and apply them."""
        for payload in payloads:
            self.count += 1
            req = ReqId(client=ME.node, boot=str(os.getpid()), seq=self.count)
            self.events.append(Propose(req=req, payload=payload))
        self.events.append(Tick())
        while self.events:
            writes: list[Persist] = []
            while self.events:
                for effect in self.raft.step(self.events.popleft(), now()):
                    self._perform(effect, writes)
            if writes:
                self._write(writes)
            self.compaction.reconcile(self.raft.commit_index)

    def _perform(self, effect: Effect, writes: list[Persist]) -> None:
        match effect:
            case Persist():
                writes.append(effect)
            case Install():
                self.host.state = decode_state(effect.state)
                self.compaction.installed(effect)
            case Committed():
                self.compaction.committed(effect)
                order = decode_command(effect.payload)
                self.compaction.applied(order, self.host.state.apply(order, effect.index))

    def _write(self, writes: list[Persist]) -> None:
        self.wal.append(writes)
        self.events.append(Persisted(seq=writes[-1].seq))
        for snapshot in [write.snapshot for write in writes if write.snapshot is not None]:
            snapshots.stage(self.path, ME, snapshot)
            self.wal.begin_after(snapshot)
            self.events.append(SnapshotPersisted(index=snapshot.index))
            self.saved = snapshot.index


def founding() -> Iterator[commands.Command]:
    """Yield what makes a cluster with its units."""
    yield commands.InitCluster(
        cluster="bench",
        cluster_id="bench",
        node=NODES[0],
        address="192.0.2.1",
        port=8470,
        fingerprint="f" * 64,
    )
    for node in NODES[1:]:
        yield commands.AddToken(token=node, secret_hash=bytes(32))
        yield commands.Join(
            token=node,
            secret_hash=bytes(32),
            node=node,
            address="192.0.2.1",
            port=8470,
            fingerprint="f" * 64,
            role=commands.RequestedRole.AUTOMATIC,
        )
    for place, node in enumerate(NODES):
        specs = [
            UnitSpec(unit=unit, requires=(UNITS[number - 1],), after=(UNITS[number - 1],))
            for number, unit in enumerate(UNITS)
            if (place - number) % len(NODES) < COPIES
        ]
        for first in range(0, len(specs), PER_REPORT):
            reports = [
                commands.SpecReport(unit=spec.unit, spec=spec) for spec in specs[first : first + PER_REPORT]
            ]
            yield commands.ReportSpecs(node=node, reports=tuple(reports))


def reports() -> Iterator[bytes]:
    """Yield, without end, what nodes say of their units."""
    units, states, made = cycle(UNITS), cycle(STATES), []
    for node in NODES * 50:
        seen: list[commands.Observation] = []
        payload = b""
        while len(payload) < PAYLOAD_BYTES:
            seen.append(commands.Observation(unit=next(units), active=next(states)))
            payload = encode_command(commands.Observe(node=node, observations=tuple(seen)))
        made.append(payload)
    return cycle(made)


def resident_mib() -> float:
    """Return the memory that this process has now."""
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / (1 << 20)


def start_ms(directory: str) -> float:
    """Return how long a member needs to read its files and to apply what they hold."""
    begin = time.process_time()
    member = Member(Path(directory))
    spent = time.process_time() - begin
    member.wal.close()
    assert len(member.host.state.rows) == len(UNITS)
    return spent * 1e3


def found(directory: Path) -> Member:
    """Begin a log."""
    directory.mkdir()
    create(directory / FILE, ME)
    member = Member(directory)
    member.commit(map(encode_command, founding()))
    return member


def take_turns(members: Iterable[Member], payloads: Iterator[bytes]) -> list[float]:
    """Return the microseconds of processor time that an entry takes in each log: medians."""
    spent: dict[Member, list[float]] = {member: [] for member in members}
    for _ in range(ROUNDS):
        for member, times in spent.items():
            begin = time.process_time()
            member.add(payloads, PER_ROUND)
            times.append((time.process_time() - begin) * 1e6 / PER_ROUND)
    return [statistics.median(times) for times in spent.values()]


def time_start(member: Member, payloads: Iterator[bytes], copy: Path) -> float:
    """Return how long a start takes at a moment that is the same for every log."""
    last = member.saved
    while member.saved == last:
        member.add(payloads, GROUP)
    member.add(payloads, SINCE_SNAPSHOT)
    shutil.copytree(member.path.parent, copy)
    # In a process of its own: its memory is not this one's.
    with ProcessPoolExecutor(max_workers=1, mp_context=get_context("spawn")) as other:
        return min(other.map(start_ms, [str(copy)] * ROUNDS))


def measure(directory: Path, points: Iterable[int]) -> Iterator[dict[str, float]]:
    """Yield the figures of each point."""
    member, payloads = found(directory / "old"), reports()
    for point in points:
        largest = 0
        while member.count < point:
            member.add(payloads, min(GROUP, point - member.count))
            largest = max(largest, sum(file.stat().st_size for file in member.path.parent.iterdir()))
        resident = resident_mib()
        young = found(directory / f"young-{point}")
        old_us, young_us = take_turns((member, young), payloads)
        young.wal.close()
        yield {
            "entries": point,
            "cpu_us": old_us,
            "cpu_of_young": old_us / young_us,
            "resident_mib": resident,
            "files_kib": largest / 1024,
            "start_ms": time_start(member, payloads, directory / f"copy-{point}"),
        }


def main() -> None:
    """Print a table for people and, as the last line, one JSON object for comparison."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument(
        "--entries", type=int, default=POINTS[-1], help=f"stop at this many (default: {POINTS[-1]})"
    )
    points = [point for point in POINTS if point <= parser.parse_args().entries]
    rows = []
    with tempfile.TemporaryDirectory(prefix="synod-bench-", dir="/var/tmp") as directory:  # on a disk
        for row in measure(Path(directory), points):
            rows.append(row)
            print(f"{row['entries']:.0f} entries", flush=True)
    columns = [f"{title}:.{digits}f" for title, digits in COLUMNS.values()]
    print(*table(columns, ([row[name] for name in COLUMNS] for row in rows)), sep="\n")
    first, last = rows[0], rows[-1]
    grown = {name: last[name] / first[name] for name in ("resident_mib", "files_kib", "start_ms")}
    ratios = {name: round(ratio, 3) for name, ratio in {"cpu": last["cpu_of_young"], **grown}.items()}
    figures = {
        f"{name}_{row['entries']}": round(value, 2)
        for row in rows
        for name, value in row.items()
        if name != "entries"
    }
    print(last_line("compaction", figures, ratios))


if __name__ == "__main__":
    main()
