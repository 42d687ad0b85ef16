# SPDX-License-Identifier: LGPL-2.1-or-later
"""The steps of the demo. Each begins in the state that the one before it has left."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from demo.console import Console
from demo.record import Command
from harness.cluster import clock
from harness.sites.ours import DB, FIRST_GRANT, Ours
from harness.sites.testbed import EXPIRY_SEC, NORTH, OTHER, SOUTH, TICKET
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC

CLOCK_HOURS: Final = 5
_BEYOND_EXPIRY_SEC: Final = 1.5 * EXPIRY_SEC


@dataclass
class Session:
    """Runs commands at the sites, and prints the commands and the checks."""

    bed: Ours
    console: Console
    tenures: list[int] = field(default_factory=list)
    """The values of $SYNOD_TENURE that the database has had."""

    @property
    def begin(self) -> float:
        """When the running scenario began, in seconds."""
        return self.console.scenario.begin / USEC_PER_SEC

    def synodctl(self, site: str, line: str, *, refusal: str = "") -> Command:
        """Run and print a command, which must succeed, or be refused with the words in ``refusal``."""
        begin = clock()
        done = self.bed.cluster.run(self.bed.nodes[site][0], "synodctl", *line.split())
        command = self.console.command(
            Command(
                node=site,
                text=f"synodctl {line}",
                begin=begin,
                end=clock(),
                status=done.returncode,
                stdout=done.stdout,
                stderr=done.stderr,
            )
        )
        self.console.quote((done.stdout + done.stderr).splitlines())
        if refusal:
            is_refused = done.returncode == ExitStatus.REFUSED and refusal in done.stderr
            self.console.promise(is_refused, "the command is refused with the reason")
        elif done.returncode:
            self.console.promise(False, "the command succeeds")
        return command

    def check_start(self, site: str) -> None:
        """Check that the units run at a site, with its own values and a higher tenure number."""
        self.bed.wait_running(site)
        cluster = self.bed.site(site)
        (node,) = cluster.active(DB)
        text = cluster.ok(node, "cat", f"/proc/{cluster.property(node, DB, 'MainPID')}/environ")
        variables = dict(item.split("=", 1) for item in text.split("\0") if item)
        tenure, data = int(variables.get("SYNOD_TENURE", 0)), variables.get("DATA")
        self.console.promise(
            tenure > max(self.tenures, default=0) and data == f"/srv/{site}",
            f"the units run at {site}, with SYNOD_TENURE={tenure} and DATA={data}",
        )
        self.tenures.append(tenure)

    def check_takeover(self, site: str) -> None:
        """Do ``check_start``, and check that the units at the other site ended first."""
        self.check_start(site)
        copies, nodes = self.bed.copies(self.begin - 1), self.bed.nodes[site]
        started = min(one.since for one in copies if one.node in nodes and one.since > self.begin)
        gap = started - max(one.until for one in copies if one.node not in nodes)
        self.console.promise(gap > 0, f"their first write came {gap:.2f} s after the last at {OTHER[site]}")

    def check_undisturbed(self, site: str) -> None:
        """Check that the units run at a site, and that none has started in this scenario."""
        self.bed.wait_running(site)
        self.console.promise(
            all(one.since < self.begin for one in self.bed.copies()),
            f"the units keep running at {site}, and none starts at {OTHER[site]}",
        )


def grant_and_push(session: Session) -> None:
    """Start the units at north, and send their files to south."""
    session.synodctl(NORTH, "list-sites")
    for site, line in FIRST_GRANT:
        session.synodctl(site, line)
    session.check_start(NORTH)
    lines = session.synodctl(NORTH, f"site diff {SOUTH}").stdout.splitlines()
    session.console.promise(
        [line.split()[2] for line in lines] == ["ADDRESS", "DATA"],
        "the sites differ only in their two own values",
    )
    session.synodctl(SOUTH, f"site push --ticket {TICKET} {NORTH}", refusal="does not hold")


def move(session: Session) -> None:
    """Move the ticket to south."""
    command = session.synodctl(NORTH, f"ticket move {TICKET} {SOUTH}")
    waits = session.bed.move_waits(SOUTH, command.begin)
    session.console.quote((f"The journals show this order: {', '.join(waits)}.",))
    session.console.step("the time of the move beyond these jobs", sum(waits.values()))
    session.check_takeover(SOUTH)
    hours = round((session.bed.ticket(SOUTH)["since"] / USEC_PER_SEC - time.time()) / 3600)
    session.console.promise(hours == CLOCK_HOURS, f"the clocks of south's agents are {hours} hours ahead")


def lose_site(session: Session) -> None:
    """Cut the power of south until north has taken over."""
    with session.bed.without_power(SOUTH):
        session.synodctl(NORTH, f"ticket grant {TICKET}", refusal="cannot be reached")
        session.check_takeover(NORTH)
        session.synodctl(NORTH, "list-sites")


def return_site(session: Session) -> None:
    """Wait for south, whose log still says that it holds the ticket."""
    session.bed.settle()
    session.synodctl(SOUTH, f"why {DB}")
    session.check_undisturbed(NORTH)


def cut_between_sites(session: Session) -> None:
    """Cut the link between north and south for longer than the expiry. Both still reach the arbitrator."""
    with session.bed.cut((NORTH, SOUTH), (SOUTH, NORTH)):
        time.sleep(_BEYOND_EXPIRY_SEC)
        session.synodctl(SOUTH, "list-tickets")
        nodes = session.bed.nodes
        ping = session.bed.cluster.run(nodes[SOUTH][0], "ping", "-c1", "-W1", nodes[NORTH][0])
        session.console.promise(ping.returncode == 1, "south cannot ping north")
    session.bed.settle()
    session.check_undisturbed(NORTH)


def freeze_agents(session: Session) -> None:
    """Freeze all agents of north, so that only the watchdogs can end its units."""
    with session.bed.signalled(NORTH, "STOP"):
        session.check_takeover(SOUTH)
    used = {one.node for one in session.bed.copies(session.begin)} & set(session.bed.nodes[NORTH])
    session.console.promise(
        set(session.bed.boot_reset_nodes()) == used,
        f"the watchdog has reset the nodes with units: {', '.join(sorted(used))}",
    )
    session.console.promise(session.bed.settle() == SOUTH, "north is back, and south keeps the ticket")


SCENARIOS: Final[tuple[tuple[str, Callable[[Session], None]], ...]] = (
    ("Grant and push", grant_and_push),
    ("Planned move", move),
    ("south loses power", lose_site),
    ("south returns", return_site),
    ("Cut between north and south only", cut_between_sites),
    ("All agents of north freeze", freeze_agents),
)
