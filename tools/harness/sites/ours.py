# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two clusters of three nodes and an arbitrator, linked with the commands of synod-sites(7).

Only the ticket's expiry differs from the defaults. No node has a fence device.
"""

import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

from harness import jobs
from harness.cluster import at_once
from harness.results import OURS
from harness.sites.testbed import EXPIRY_SEC, NORTH, OTHER, SERVICE, SOUTH, THIRD, TICKET, UNITS, Testbed
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC
from synod.engine.sites.ticket_timing import reset_age

DB, WEB = UNITS
_COMMON: Final = f"{SERVICE}EnvironmentFile=/etc/synod/site.env\n[X-Synod]\nTicket={TICKET}\n"
_FILES: Final = {DB: _COMMON, WEB: f"{_COMMON}Requires={DB}\nAfter={DB}\n"}
FIRST_GRANT: Final = (
    (NORTH, f"ticket create {TICKET} --expiry {EXPIRY_SEC}s --prefer {NORTH}"),
    (NORTH, f"ticket grant {TICKET} {NORTH}"),
    (NORTH, f"start {WEB} --wait"),
    (SOUTH, f"site subscribe {NORTH}"),
    (NORTH, f"site push {SOUTH}"),
)
"""The sites and arguments of the synodctl commands that follow ``link()`` and ``install()``."""


class Ours(Testbed):
    """The sites of Synod."""

    name: ClassVar[str] = OURS
    nodes: ClassVar[Mapping[str, tuple[str, ...]]] = {
        NORTH: ("node1", "node2", "node3"),
        SOUTH: ("node4", "node5", "node6"),
        THIRD: ("node7",),
    }
    daemon: ClassVar[str] = "synod.service"

    def synodctl(self, site: str, line: str) -> str:
        """Run a command that must succeed on the first node of a site, and return its output."""
        return self.cluster.ok(self.nodes[site][0], "synodctl", *line.split())

    def link(self) -> None:
        """Form the three clusters, and link them as sites."""
        at_once(self._form, self.nodes)
        self.synodctl(NORTH, "site init")
        for site, option in (SOUTH, ""), (THIRD, "--arbitrator"):
            token = self.synodctl(NORTH, "site token")
            self.synodctl(site, f"site join {self.nodes[NORTH][0]} --token {token} {option}")

    def _form(self, site: str) -> None:
        first, *others = nodes = self.nodes[site]
        self.synodctl(site, f"init --name {site}")
        for node in others:
            self.cluster.ok(node, "synodctl", "join", first, "--token", self.synodctl(site, "token"))
        self.cluster.wait(
            lambda: len(self.cluster.status(first).get("voters", ())) == len(nodes),
            f"all nodes of {site} vote",
        )

    def install(self) -> None:
        """Install the units at north, and at each site a site.env with two values of its own."""
        for number, site in enumerate(OTHER):
            files = {"site.env": f"ADDRESS=192.0.2.{number + 1}\nDATA=/srv/{site}\n"}
            files |= _FILES if site == NORTH else {}
            for name, text in files.items():
                self.cluster.lab.write(self.nodes[site][0], f"/root/{name}", text)
            self.synodctl(site, "apply --all-nodes " + " ".join(f"/root/{name}" for name in files))

    def set_up(self) -> None:
        """Link the sites, grant the ticket to north, and push the units to south."""
        self.link()
        self.install()
        for site, line in FIRST_GRANT:
            self.synodctl(site, line)

    def ticket(self, site: str) -> dict[str, Any]:
        """Return the ticket's row of ``synodctl list-tickets`` at a site; empty without an answer."""
        return (self.cluster.ask(self.nodes[site][0], "list-tickets")[1] or [{}])[0]

    def is_granted(self, site: str) -> bool:
        """Return whether the site's first node has applied a grant of the ticket."""
        return self.ticket(site).get("state") == "granted"

    def is_healthy(self) -> bool:
        """Return whether all nodes are online, and all sites reach each other and name the same holder."""
        for site, nodes in self.nodes.items():
            rows = self.cluster.ask(nodes[0], "list-sites")[1] or [{}]
            if not (all(row.get("reachable") for row in rows) and self.site(site).is_settled()):
                return False
        return {self.ticket(site).get("holder") for site in self.nodes} in ({NORTH}, {SOUTH})

    def last_renewal(self, site: str) -> float:
        """Return when the renewal was proposed that set the latest deadline of the site's watchdogs."""
        files = [self.cluster.path(node, "/run/synod/watchdog-ticket-deadline") for node in self.nodes[site]]
        deadline = max((int(file.read_text()) for file in filter(Path.exists, files)), default=0)
        if not deadline:
            raise SynodError(f"no node of {site} has armed its watchdog for the ticket")
        booted_at = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
        return booted_at + (deadline - reset_age(EXPIRY_SEC * USEC_PER_SEC)) / USEC_PER_SEC

    def move_waits(self, target: str, begin_usec: int) -> dict[str, float]:
        """Wait for the end of a move, and return the seconds before each of its jobs; see ``jobs.waits``."""
        self.wait_running(target)
        self.cluster.wait(lambda: self.site(target).active(WEB), f"the start job of {WEB} ends")
        return jobs.waits(jobs.read_jobs(self.cluster, UNITS, begin_usec), begin_usec)
