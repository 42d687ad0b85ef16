# SPDX-License-Identifier: LGPL-2.1-or-later
"""The kinds of faults, and the measurement of one fault, which is the same for both systems."""

import random
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from enum import StrEnum
from itertools import permutations
from typing import Final

from harness.sites.testbed import EXPIRY_SEC, NORTH, OTHER, SOUTH, THIRD, Testbed
from synod.lab.process import wait_until

_POLL_SEC: Final = 0.03
_RECORD_SEC: Final = 0.5
"""The time that the holder gets to record a renewal that has just succeeded."""


class Outcome(StrEnum):
    """What happened to the units during a fault."""

    KEPT_RUNNING = "kept running"
    FAILED_OVER = "failed over"
    STOPPED = "stopped until the fault ended"


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of fault."""

    name: str
    text: str
    inject: Callable[[Testbed, str], AbstractContextManager[None]]
    """Gets the testbed and the holder."""
    expected: Outcome | None = Outcome.FAILED_OVER
    """The outcome that synod-sites(7) promises, if any."""
    is_timed: bool = False
    """Whether the failover is timed. The holder is then cut off first, to read its last renewal."""
    seconds: float = EXPIRY_SEC + 6
    """How long it lasts, unless the other site gets the ticket. It then lasts until the units run there."""


def _isolate(bed: Testbed, site: str) -> AbstractContextManager[None]:
    return bed.cut(*bed.links_of(site))


KINDS: Final = (
    Kind("power", "the holder loses power", Testbed.without_power, is_timed=True),
    Kind("isolated", "the holder is cut off", _isolate, is_timed=True),
    Kind("hanging", "the holder is cut off, and its stops hang", Testbed.with_hanging_stops),
    Kind("outage", "the holder is cut off for 9 s", _isolate, expected=None, seconds=9),
    Kind("no-input", "the holder cannot receive", lambda bed, at: bed.cut((OTHER[at], at), (THIRD, at))),
    Kind("no-output", "the holder cannot send", lambda bed, at: bed.cut((at, OTHER[at]), (at, THIRD))),
    Kind(
        "between",
        "a cut between the sites only",
        lambda bed, _: bed.cut((NORTH, SOUTH), (SOUTH, NORTH)),
        expected=Outcome.KEPT_RUNNING,
    ),
    Kind(
        "all-links", "all links are cut", lambda bed, _: bed.cut(*permutations(bed.nodes, 2)), expected=None
    ),
    Kind(
        "arbitrator",
        "the arbitrator loses power",
        lambda bed, _: bed.without_power(THIRD),
        expected=Outcome.KEPT_RUNNING,
    ),
    Kind("killed", "the holder's daemons are killed", lambda bed, at: bed.signalled(at, "KILL")),
    Kind("frozen", "the holder's daemons are frozen", lambda bed, at: bed.signalled(at, "STOP")),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The outcome of a fault and of the recovery from it."""

    kind: Kind
    outcome: Outcome
    resets: int
    """The number of nodes that a watchdog has reset."""
    failover_sec: float | None
    """From the holder's last renewal to the grant at the other site; only for a timed kind."""
    overlap_sec: float


def run(bed: Testbed, kind: Kind) -> Result:
    """Inject a fault at a random point between two renewals, end it, and wait for the recovery."""
    holder = bed.settle()
    time.sleep(random.uniform(0, EXPIRY_SEC / 2))
    begin, renewed_at, failover_sec = time.time(), None, None
    with ExitStack() as fault:
        if kind.is_timed:
            fault.enter_context(_isolate(bed, holder))
            time.sleep(_RECORD_SEC)
            renewed_at = bed.last_renewal(holder)
        fault.enter_context(kind.inject(bed, holder))
        has_moved = wait_until(lambda: bed.is_granted(OTHER[holder]), timeout=kind.seconds, poll=_POLL_SEC)
        if has_moved:
            failover_sec = time.time() - renewed_at if renewed_at else None
            bed.wait_running(OTHER[holder])
    resets = len(bed.boot_reset_nodes())
    bed.settle()
    was_down = any(one.since > begin for one in bed.copies(begin))
    outcome = Outcome.FAILED_OVER if has_moved else Outcome.STOPPED if was_down else Outcome.KEPT_RUNNING
    return Result(
        kind=kind,
        outcome=outcome,
        resets=resets,
        failover_sec=failover_sec,
        overlap_sec=bed.overlap_sec(begin),
    )
