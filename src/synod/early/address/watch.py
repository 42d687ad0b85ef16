# SPDX-License-Identifier: LGPL-2.1-or-later
"""Watches an address that has been added, and repairs or reports its loss.

While the address is in order, monitor/addresses.py watches it instead.
"""

import posix
import sys
from _socket import (
    AF_INET,
    AF_NETLINK,
    SOCK_CLOEXEC,
    SOCK_RAW,
    socket,
)
from time import monotonic, sleep

from synod.early.address.interfaces import (
    has_network,
    is_abandoned,
    is_source,
    own_addresses,
    require_carrier,
    take,
    withdraw,
)
from synod.early.address.neighbours import Segment, announce
from synod.early.address.netlink import (
    MESSAGES_MAX,
    RTMGRP_IPV4_IFADDR,
    RTMGRP_IPV6_IFADDR,
    RTMGRP_LINK,
    Holding,
    Kernel,
    Link,
)
from synod.early.address.settings import Address, AddressError, parse_announce_interval, parse_probe, setting
from synod.early.agent_call import report_failed_check
from synod.early.notify import notify
from synod.early.paths import MEMBER, root_directory

# Neighbours may miss the first announcement, as a switch port that has just come up is still learning.
REPEAT_SEC = (0.2, 1.2)
# The next announcement, like keepalived's garp_master_delay. From then on a monitor sends them.
LATE_REPEAT_SEC = 5
# The interval between attempts to repair the address, unless the kernel reports a change.
RETRY_SEC = 1
# Changes come in bursts. The pause also limits the work if another program keeps removing the address.
SETTLE_SEC = 0.1
AGENT_SEC = 5
# NetworkManager restores the order of the addresses in its profile at once, and each round loses packets.
# After this many corrections within this time, the address stays as the other program has left it.
CORRECTIONS_MAX, CORRECTIONS_SEC = 3, 10


class Watch:
    """Keeps an address on its interface. An interface that is created again is recognized by its name."""

    def __init__(self, address: Address, link: Link, kernel: Kernel) -> None:
        self.address, self.link, self.kernel = address, link, kernel
        self.problem, self.problem_since = "", 0.0
        self.corrected_at: list[float] = []
        self.is_contested = False
        """Whether the address may be a source, because another program has undone the corrections."""
        self.repeats = repeat_times()
        self.interval_sec = parse_announce_interval(setting("SYNOD_ANNOUNCE_SEC"))
        self.late_at: float | None = monotonic() + LATE_REPEAT_SEC
        self.changes = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, 0)
        group = RTMGRP_IPV4_IFADDR if address.family == AF_INET else RTMGRP_IPV6_IFADDR
        self.changes.bind((0, RTMGRP_LINK | group))

    def run(self, timeout_sec: float, *, until_in_order: bool) -> None:
        """Watch forever, or until the address is usable and has been announced.

        Outside a cluster, raises AddressError; see fail().
        """
        while True:
            try:
                self.repair()
                self.set_problem("")
            except AddressError as error:
                self.set_problem(str(error))
            except OSError as error:
                self.set_problem(f"{self.address} on {self.link.name}: {error.strerror or error}")
            if self.problem and monotonic() - self.problem_since >= timeout_sec:
                fail(self.address, self.problem)
            may_end = until_in_order and not self.is_contested
            due = self.repeats[0] if self.repeats else None if may_end else self.late_at
            repeat_sec = None if due is None else max(due - monotonic(), 0)
            if self.problem or not may_end:
                self.wait(RETRY_SEC if self.problem else repeat_sec)
            elif repeat_sec is None:
                return
            else:
                sleep(
                    repeat_sec
                )  # not wait(): each of the addresses that start together would wake all others

    def repair(self) -> None:
        """Add and announce the address as necessary. Raises AddressError or OSError if it is not usable."""
        address, old = self.address, self.link
        links, holdings = self.kernel.links(), self.kernel.holdings(address.family)
        held = next((one for one in holdings if one.packed == address.packed), None)
        link = None if held is None else links.get(held.index)
        if held is not None and link is not None and not self.correct(held, link, holdings):
            self.link, link, holdings = link, None, self.kernel.holdings(address.family)
        is_lost = link is None
        if link is None:
            link = self.add_again(links, holdings)
        require_carrier(address, link)
        self.link = link
        if is_lost or self.problem or link.mac != old.mac:
            self.repeats, self.late_at = [0, *repeat_times()], monotonic() + LATE_REPEAT_SEC
        if self.repeats and self.repeats[0] <= monotonic():
            del self.repeats[0]
        elif self.late_at is not None and self.late_at <= monotonic():
            self.late_at = monotonic() + self.interval_sec if self.interval_sec else None
        else:
            return
        announce(Segment(link, address) if link.has_neighbours else None)

    def correct(self, held: Holding, link: Link, holdings: list[Holding]) -> bool:
        """Keep the address from being a source, and return whether it is still on its interface."""
        address, own = self.address, own_addresses(self.address.family, holdings)
        if is_abandoned(address, link, own):
            withdraw(address, link, self.kernel)
            return False
        self.corrected_at = [at for at in self.corrected_at if at > monotonic() - CORRECTIONS_SEC]
        is_wrong = is_source(address, held, holdings, own)
        is_contested = is_wrong and (self.is_contested or len(self.corrected_at) >= CORRECTIONS_MAX)
        if is_contested != self.is_contested:
            self.is_contested = is_contested
            advice = ", where another program keeps making it a source address; remove it from that program"
            say(f"{address} is on {link.name}{advice if is_contested else ''}")
        if is_contested or not is_wrong:
            return True
        self.corrected_at.append(monotonic())
        if address.family == AF_INET:
            withdraw(address, link, self.kernel)  # it comes back behind the node's own address
            return False
        found = Address(address.family, held.packed, held.prefix)
        self.kernel.add(found, link, has_network(address, link, own), replace=True)
        return True

    def add_again(self, links: dict[int, Link], holdings: list[Holding]) -> Link:
        """Add a lost address, and return its interface. Raises AddressError or OSError."""
        address, name = self.address, self.link.name
        link = next((link for link in links.values() if link.name == name), None)
        if link is None:
            raise AddressError(f"{address}: the interface {name} no longer exists")
        require_carrier(address, link)
        # Wait for the node's own address: the first IPv4 address is the source of outgoing connections.
        own = own_addresses(address.family, holdings)
        if not setting("SYNOD_INTERFACE") and not has_network(address, link, own):
            raise AddressError(f"{address}: {name} no longer has an address in that network")
        seconds = parse_probe(setting("SYNOD_PROBE_MSEC"))
        take(address, link, self.kernel, holdings, seconds, tuple(each.mac for each in links.values()))
        print(f"{address} was removed from {name}, and has been added again", file=sys.stderr)
        return link

    def set_problem(self, problem: str) -> None:
        """Report a change of the problem. An empty text means that the address is usable."""
        if problem == self.problem:
            return
        if not self.problem:
            self.problem_since = monotonic()
        self.problem = problem
        say(problem or f"{self.address} is on {self.link.name}")

    def wait(self, seconds: float | None) -> None:
        """Wait for a change of any link or address. The messages are dropped: repair() reads the tables."""
        try:
            self.changes.settimeout(seconds)
            self.changes.recv(1)
            sleep(SETTLE_SEC)
            self.changes.settimeout(0)
            for _ in range(MESSAGES_MAX):
                self.changes.recv(1)
        except OSError:
            return  # a timeout, an empty queue, or a queue overflow


def say(text: str) -> None:
    """Write a line to the journal, and make it the unit's status."""
    print(text, file=sys.stderr)
    notify(f"STATUS={text}")


def repeat_times() -> list[float]:
    """Return the monotonic times at which to repeat an announcement that is sent now."""
    now = monotonic()
    return [now + seconds for seconds in REPEAT_SEC]


def fail(address: Address, problem: str) -> None:
    """Report a problem to the agent, which stops this unit. Outside a cluster, raise AddressError.

    An exit would remove the address even during a pause, in which the cluster would not start it again.
    """
    if not posix.access(f"{root_directory()}/{MEMBER}", posix.F_OK):
        raise AddressError(problem)
    reason = problem.removeprefix(f"{address}: ").partition(";")[0]
    report_failed_check(f"synod-address@{address.host}-{address.prefix}.service", reason, AGENT_SEC)
