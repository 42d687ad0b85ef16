# SPDX-License-Identifier: LGPL-2.1-or-later
"""The kinds of faults, and the measurement of one fault, which is the same for both systems."""

import random
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import permutations
from typing import Final

from harness.sites.testbed import EXPIRY_SEC, NORTH, OTHER, SOUTH, THIRD, Testbed
from synod.lab.process import wait_until

_POLL_SEC: Final = 0.03


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of fault."""

    name: str
    text: str
    inject: Callable[[Testbed, str], AbstractContextManager[None]]
    """Gets the testbed and the holder."""
    is_timed: bool = False
    """Whether the fault ends the renewals at once, so that the last renewal is known."""
    seconds: float = EXPIRY_SEC + 6
    """How long it lasts, unless the other site gets the ticket. It then lasts until the units run there."""


def _isolate(bed: Testbed, site: str) -> AbstractContextManager[None]:
    return bed.cut(*bed.links_of(site))


KINDS: Final = (
    Kind("power", "the holder loses power", Testbed.without_power, is_timed=True),
    Kind("isolated", "the holder is cut off", _isolate, is_timed=True),
    Kind("outage", "the holder is cut off for 9 s", _isolate, seconds=EXPIRY_SEC - 1),
    Kind("no-input", "the holder cannot receive", lambda bed, at: bed.cut((OTHER[at], at), (THIRD, at))),
    Kind("no-output", "the holder cannot send", lambda bed, at: bed.cut((at, OTHER[at]), (at, THIRD))),
    Kind("between", "a cut between the sites only", lambda bed, _: bed.cut((NORTH, SOUTH), (SOUTH, NORTH))),
    Kind("all-links", "all links are cut", lambda bed, _: bed.cut(*permutations(bed.nodes, 2))),
    Kind("arbitrator", "the arbitrator loses power", lambda bed, _: bed.without_power(THIRD)),
    Kind("killed", "the holder's daemons are killed", lambda bed, at: bed.signalled(at, "KILL")),
    Kind("frozen", "the holder's daemons are frozen", lambda bed, at: bed.signalled(at, "STOP")),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The outcome of a fault and of the recovery from it."""

    kind: Kind
    has_moved: bool
    was_interrupted: bool
    """Whether any unit stopped."""
    failover_sec: float | None
    """From the holder's last renewal to the grant at the other site; only for a timed kind."""
    overlap_sec: float


def run(bed: Testbed, kind: Kind) -> Result:
    """Inject a fault at a random point between two renewals, end it, and wait for the recovery."""
    holder = bed.settle()
    time.sleep(random.uniform(0, EXPIRY_SEC / 2))
    begin, renewed_at, failover_sec = time.time(), bed.last_renewal(holder), None
    with kind.inject(bed, holder):
        if wait_until(lambda: bed.is_granted(OTHER[holder]), timeout=kind.seconds, poll=_POLL_SEC):
            failover_sec = time.time() - renewed_at
            bed.wait_running(OTHER[holder])
    bed.cluster.power_on(bed.cluster.members)  # a watchdog may have reset a node
    return Result(
        kind=kind, has_moved=bed.settle() != holder, failover_sec=failover_sec if kind.is_timed else None,
        was_interrupted=any(one.since > begin for one in bed.copies(begin)),
        overlap_sec=bed.overlap_sec(begin),
    )
