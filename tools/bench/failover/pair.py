# SPDX-License-Identifier: LGPL-2.1-or-later
"""One address on two machines that have nothing else, under Synod and under keepalived.

Both have their default settings, and neither prefers a machine. So the rounds cut the power of the two
machines in turn. The result is the longest time for which the client outside gets no reply.
"""

from abc import ABC, abstractmethod
from itertools import pairwise
from pathlib import Path
from typing import ClassVar, Final

from bench.failover import trial
from bench.failover.figures import KEEPALIVED
from bench.failover.ours import ADDRESS_UNIT
from bench.failover.system import ADDRESS, PREFIX_LENGTH
from harness import keepalived
from harness.cluster import Cluster, clock, join_pair
from harness.keepalived import ADVERTISEMENT_SEC
from harness.results import OURS
from harness.witness import silence
from harness.witness.outside import Client
from synod.base.errors import SynodError

_CALM_SEC: Final = 5.0
"""The time after a boot before the next power loss; longer than keepalived listens for a master."""


class Pair(ABC):
    """Two machines, and the system that keeps the address on one of them."""

    name: ClassVar[str]
    lab_name: ClassVar[str]

    def __init__(self, cluster: Cluster, replies: Path) -> None:
        self.cluster = cluster
        self._replies = replies

    @abstractmethod
    def set_up(self) -> None:
        """Configure both machines, and start the address."""

    @abstractmethod
    def is_whole(self) -> bool:
        """Return whether both machines take part."""

    def start_client(self) -> Client:
        """Start the client that pings the address."""
        return Client(self.cluster.lab, Path(__file__).with_name("client.py"), ADDRESS, output=self._replies)

    def holders(self) -> list[str]:
        """List the machines whose kernel has the address."""
        cluster = self.cluster
        return [one for one in cluster.on() if f" {ADDRESS}/" in cluster.ok(one, "ip", "-4", "address")]

    def lose_power(self, phase: float) -> float:
        """Cut the holder's power at a fraction of ADVERTISEMENT_SEC; return the client's gap in seconds."""
        cluster = self.cluster
        cluster.power_on(cluster.members)
        calm_at = clock() + _CALM_SEC * 1e6
        cluster.wait(
            lambda: clock() >= calm_at and self.is_whole() and len(self.holders()) == 1,
            f"{self.name}: both machines take part, and one has the address",
            trial.RECOVERY_SEC,
            poll=0.5,
        )
        (victim,) = self.holders()
        cluster.wait(lambda: trial.is_served(self._replies), "the client is served", trial.RECOVERY_SEC)
        self._wait_for(phase)
        begin = clock()
        cluster.cut_power(victim)
        dead_at = clock()
        cluster.wait(
            lambda: max(trial.read_replies(self._replies)) > dead_at + 1e6,
            f"{self.name}: the other machine serves the client",
            trial.RECOVERY_SEC,
            poll=0.5,
        )
        gap = silence.longest(trial.read_replies(self._replies), begin)
        if gap is None:
            raise SynodError(f"{self.name}: the client got no reply before the power loss")
        return gap.seconds

    def _wait_for(self, phase: float) -> None:
        """Wait for a phase of the interval, counted from the takeover that began the advertisements."""
        replies = trial.read_replies(self._replies)
        pairs = pairwise(replies)
        begun = max((later for earlier, later in pairs if later - earlier > 5e5), default=replies[0])
        delay = (phase * ADVERTISEMENT_SEC - (clock() - begun) / 1e6) % ADVERTISEMENT_SEC
        due = clock() + delay * 1e6
        self.cluster.wait(lambda: clock() >= due, "the moment of the power loss", poll=0.01)


class OurPair(Pair):
    """Synod with AllowOverlap=yes."""

    name: ClassVar[str] = OURS
    lab_name: ClassVar[str] = "bfa"

    def set_up(self) -> None:
        """Form the cluster, and start the address."""
        cluster, first = self.cluster, self.cluster.members[0]
        join_pair(cluster)
        cluster.write_units(
            {f"{ADDRESS_UNIT}.d/bench.conf": "[X-Synod]\nAllowOverlap=yes\n"}, cluster.members
        )
        cluster.wait(
            lambda: len(cluster.show(ADDRESS_UNIT, first).get("reports", ())) == 2, "both have the unit"
        )
        cluster.ok(first, "synodctl", "start", "--wait", ADDRESS_UNIT)

    def is_whole(self) -> bool:
        """Return whether each node has a quorum, and sees both online."""
        return self.cluster.is_settled()


class KeepalivedPair(Pair):
    """Debian's keepalived."""

    name: ClassVar[str] = KEEPALIVED
    lab_name: ClassVar[str] = "bfk"

    def set_up(self) -> None:
        """Configure and start keepalived."""
        keepalived.start(self.cluster, [f"{ADDRESS}/{PREFIX_LENGTH}"])

    def is_whole(self) -> bool:
        """Return whether the service runs on both machines."""
        return len(self.cluster.active("keepalived.service")) == len(self.cluster.members)
