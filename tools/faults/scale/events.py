# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events of ``make faults-crowd``, in order; each starts from the state that the last one left."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from faults.scale.checks import complaints
from faults.scale.testbed import GROUP, Testbed
from harness.cluster import NODES
from synod.base.errors import SynodError
from synod.lab.process import wait_until

REST_SEC: Final = 12.0
"""After each event: longer than the watchdog's timeout, and than a mirror lingers."""
KILL: Final = "systemctl kill --signal=KILL synod.service"


@dataclass(frozen=True, slots=True)
class Event:
    """Something that is done, and what is to run after it."""

    name: str
    action: Callable[[], None]
    wanted: Collection[str]
    emptied: str = ""
    """A node whose units are to go elsewhere."""
    is_off: bool = False
    """Whether that node is off afterwards."""
    restarted: Collection[str] = ()
    """Units that go down with what they need, and come back with it."""


def events(testbed: Testbed) -> Iterator[Event]:
    """Yield each event when it is its turn: who leads is known only then."""
    units, cluster = frozenset(testbed.units), testbed.cluster

    def typed(name: str, nodes: Sequence[str], line: str) -> Event:
        return Event(name, lambda: testbed.run(nodes, line), units)

    yield Event("install", testbed.install, ())
    yield Event("start", lambda: testbed.request("start", testbed.heads), units)
    yield typed("daemon-reload", [cluster.leader()], "systemctl daemon-reload")
    yield typed("daemon-reexec", [cluster.leader()], "systemctl daemon-reexec")
    yield typed("restart-agent", [cluster.leader()], "systemctl restart synod.service")
    yield typed("kill-follower", [min(set(NODES) - {cluster.leader()})], KILL)
    yield typed("kill-leader", [cluster.leader()], KILL)
    lost = cluster.leader()
    yield Event("power-loss", lambda: cluster.lab.kill(lost), units, lost, is_off=True)
    yield Event("boot", lambda: cluster.lab.boot(lost), units)
    full = min(set(NODES) - {lost})
    yield replace(typed("drain", [full], f"synodctl drain {full}"), emptied=full, restarted=testbed.heads)
    yield typed("undrain", [full], f"synodctl undrain {full}")
    # One group is to run on: it would not if leases lapsed in the rush.
    yield Event("stop", lambda: testbed.request("stop", testbed.units[GROUP:]), testbed.units[:GROUP])


def run_event(testbed: Testbed, event: Event) -> tuple[float, list[str]]:
    """Return the seconds until all ran as it should and every node served, and what was wrong."""
    nodes = [node for node in NODES if not event.is_off or node != event.emptied]
    before = {copy: run for copy, run in testbed.invocations().items() if copy[1] not in event.restarted}
    begin, wrong = time.monotonic(), []

    def is_over() -> bool:
        is_whole = all(map(testbed.cluster.lab.is_on, nodes))
        return not is_whole or not complaints({}, testbed.invocations(), event.wanted, event.emptied)

    try:
        event.action()
        wait_until(is_over, timeout=testbed.timeout_sec, poll=0.5)
        testbed.probe([node for node in nodes if node != event.emptied])
    except (SynodError, OSError) as error:
        wrong.append(str(error))
    seconds = time.monotonic() - begin
    time.sleep(REST_SEC)
    wrong += [f"{node} was reset" for node in nodes if not testbed.cluster.lab.is_on(node)]
    return seconds, wrong + complaints(before, testbed.invocations(), event.wanted, event.emptied)
