# SPDX-License-Identifier: LGPL-2.1-or-later
"""The machines, links, units and faults of three sites, whichever software manages their ticket.

Times are seconds of CLOCK_REALTIME. The methods raise SynodError if a command or a wait fails.
"""

import contextlib
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import permutations, product
from typing import Any, ClassVar, Final, Self

from harness.cluster import UNIT_DIRECTORY, Cluster, at_once, boot
from harness.slow_links import Link, SlowLinks, slow_links
from harness.witness import stamps

NORTH: Final = "north"
SOUTH: Final = "south"
THIRD: Final = "third"
"""The arbitrator."""
OTHER: Final = {NORTH: SOUTH, SOUTH: NORTH}
TICKET: Final = "shop"
EXPIRY_SEC: Final = 10
ROUND_TRIP_SEC: Final = 0.05
RECOVERY_SEC: Final = 90.0
POLL_SEC: Final = 0.25
STOP_SEC: Final = 0.2
"""How long each unit keeps writing after SIGTERM."""
UNITS: Final = ("db.service", "web.service")
"""The units of the ticket, in their start order."""
SERVICE: Final = f"[Service]\nType=notify\nExecStart=/usr/local/bin/copy %n {STOP_SEC}\n"

_NO_RESTART: Final = """set -e
systemctl service-watchdogs no
mkdir -p "/run/systemd/system/$0.d"
printf '[Service]\\nRestart=no\\n' >"/run/systemd/system/$0.d/fault.conf"
systemctl daemon-reload
"""
_RESTART: Final = """set -e
rm "/run/systemd/system/$0.d/fault.conf"
systemctl daemon-reload
systemctl kill --kill-whom=main --signal=CONT "$0" || systemctl start "$0"
systemctl service-watchdogs yes
"""


class Testbed(ABC):
    """Three sites with a delay between them."""

    name: ClassVar[str]
    nodes: ClassVar[Mapping[str, tuple[str, ...]]]
    """The nodes of each site."""
    daemon: ClassVar[str]
    """The unit that renews the ticket."""

    def __init__(self, cluster: Cluster, links: SlowLinks) -> None:
        self.cluster = cluster
        self._links = links

    @classmethod
    @contextlib.contextmanager
    def boot(cls, lab: str, **options: Any) -> Iterator[Self]:
        """Boot the nodes for the time of a block; ``options`` are those of ``Lab.up``."""
        with (
            boot(lab, sum(map(len, cls.nodes.values())), **options) as cluster,
            slow_links(cluster.lab, cls._node_links(permutations(cls.nodes, 2)), ROUND_TRIP_SEC / 2) as slow,
        ):
            at_once(lambda node: stamps.install(cluster.lab, node), cluster.lab.state.nodes)
            yield cls(replace(cluster, members=cluster.lab.state.nodes, wait_sec=RECOVERY_SEC), slow)

    @abstractmethod
    def set_up(self) -> None:
        """Link the sites, install the units at both, and grant the ticket to north."""

    @abstractmethod
    def is_healthy(self) -> bool:
        """Return whether every node works, and all sites name the same holder."""

    @abstractmethod
    def is_granted(self, site: str) -> bool:
        """Return whether a site believes that it holds the ticket. Cheap enough for fast polling."""

    @abstractmethod
    def last_renewal(self, site: str) -> float:
        """Return when the holder last renewed the ticket, by its own records. Its nodes must be on."""

    # Faults: each lasts for the time of a block. An error skips the repair, because it ends the run.

    @contextlib.contextmanager
    def cut(self, *links: Link) -> Iterator[None]:
        """Drop all traffic on these links between sites."""
        self._links.set_cuts(self._node_links(links))
        yield
        self._links.set_cuts(())

    @contextlib.contextmanager
    def without_power(self, site: str) -> Iterator[None]:
        """Cut the power of a site. Its links go first, so that the others lose all its nodes at once."""
        with self.cut(*self.links_of(site)):
            for node in self.nodes[site]:
                self.cluster.cut_power(node)
            yield
        self.cluster.power_on(self.nodes[site])

    @contextlib.contextmanager
    def signalled(self, site: str, signal: str) -> Iterator[None]:
        """Send KILL or STOP to all daemons of a site, and keep systemd from replacing them."""
        cluster = self.site(site)
        cluster.everywhere("sh", "-c", _NO_RESTART, self.daemon)
        cluster.everywhere("systemctl", "kill", "--kill-whom=main", f"--signal={signal}", self.daemon)
        yield
        at_once(lambda node: cluster.ok(node, "sh", "-c", _RESTART, self.daemon), cluster.on())

    @contextlib.contextmanager
    def with_hanging_stops(self, site: str) -> Iterator[None]:
        """Cut a site off, while its units keep writing during their stop jobs."""
        cluster, names = self.site(site), [f"{unit}.d/fault.conf" for unit in UNITS]
        cluster.write_units(dict.fromkeys(names, "[Service]\nKillSignal=SIGCONT\n"), cluster.members)
        with self.cut(*self.links_of(site)):
            yield
        for node, name in product(cluster.members, names):
            cluster.lab.write(node, f"{UNIT_DIRECTORY}/{name}", "")
        for node in cluster.on():
            cluster.ok(node, "systemctl", "daemon-reload")
            cluster.systemctl(node, "kill", *UNITS)

    def boot_reset_nodes(self) -> list[str]:
        """Switch on the nodes that have reset themselves, which stay off in this lab, and return them."""
        nodes = [node for node in self.cluster.members if not self.cluster.lab.is_on(node)]
        self.cluster.power_on(nodes)
        return nodes

    def links_of(self, site: str) -> list[Link]:
        """List the links from and to a site."""
        return [link for link in permutations(self.nodes, 2) if site in link]

    @classmethod
    def _node_links(cls, links: Iterable[Link]) -> list[Link]:
        return [link for source, target in links for link in product(cls.nodes[source], cls.nodes[target])]

    # Observations, from the time stamps that the units write

    def site(self, name: str) -> Cluster:
        """Return the nodes of a site."""
        return replace(self.cluster, members=self.nodes[name])

    def site_of(self, node: str) -> str:
        """Return the name of a node's site."""
        return next(site for site, nodes in self.nodes.items() if node in nodes)

    def wait_running(self, site: str) -> None:
        """Wait until each unit has written a new time stamp at a site."""
        since, lab = time.time(), self.cluster.lab

        def is_running(unit: str) -> bool:
            return any(stamps.last_write(lab, node, unit) > since for node in self.nodes[site])

        self.cluster.wait(lambda: all(map(is_running, UNITS)), f"{self.name}: the units run at {site}")

    def settle(self) -> str:
        """Wait until all nodes work, and the units run at a single site; return that site."""
        self.cluster.wait(self.is_healthy, f"{self.name}: all sites agree on a holder", poll=POLL_SEC)
        holder = NORTH if self.is_granted(NORTH) else SOUTH
        self.wait_running(holder)
        other = self.site(OTHER[holder])
        other.wait(
            lambda: not any(map(other.active, UNITS)),
            f"{self.name}: only {holder} runs units",
            poll=POLL_SEC,
        )
        return holder

    def copies(self, since: float = 0.0) -> list[stamps.Copy]:
        """List the processes of both units that ran at or after ``since``."""
        return [one for unit in UNITS for one in stamps.copies(self.cluster.lab, unit) if one.until >= since]

    def overlap_sec(self, since: float = 0.0) -> float:
        """Return the longest time for which two of ``copies(since)`` ran at different sites; 0 if none."""
        pairs = stamps.overlaps([replace(one, node=self.site_of(one.node)) for one in self.copies(since)])
        return max((min(a.until, b.until) - max(a.since, b.since) for a, b in pairs), default=0.0)
