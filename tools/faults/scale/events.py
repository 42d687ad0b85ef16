# SPDX-License-Identifier: LGPL-2.1-or-later
"""The events, in the order in which they are played; each goes on from where the last one ended."""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from faults.scale.checks import complaints
from faults.scale.testbed import GROUP, NODES, Stage
from synod.base.errors import SynodError
from synod.lab.process import wait_until

REST_SEC: Final = 12.0
"""After each event: longer than a fuse burns, and than a mirror lingers."""
KILL: Final = "systemctl kill --signal=KILL synod.service"


@dataclass(frozen=True, slots=True)
class Event:
    """Something that is done, and what is to run after it."""

    name: str
    deed: Callable[[], None]
    wanted: Collection[str]
    emptied: str = ""
    """A node whose units are to go elsewhere."""
    is_off: bool = False
    """Whether that node is off afterwards."""
    restarted: Collection[str] = ()
    """Units that go down with what they need, and come back with it."""


def programme(stage: Stage) -> Iterator[Event]:
    """Yield each event when it is its turn: who leads is known only then."""
    units = frozenset(stage.units)

    def typed(name: str, nodes: Sequence[str], line: str) -> Event:
        return Event(name, lambda: stage.run(nodes, line), units)

    yield Event("install", stage.install, ())
    yield Event("start", lambda: stage.say("start", stage.heads), units)
    yield typed("daemon-reload", [stage.leader], "systemctl daemon-reload")
    yield typed("daemon-reexec", [stage.leader], "systemctl daemon-reexec")
    yield typed("restart-agent", [stage.leader], "systemctl restart synod.service")
    yield typed("kill-follower", [min(set(NODES) - {stage.leader})], KILL)
    yield typed("kill-leader", [stage.leader], KILL)
    lost = stage.leader
    yield Event("power-loss", lambda: stage.lab.kill(lost), units, lost, is_off=True)
    yield Event("boot", lambda: stage.lab.boot(lost), units)
    full = min(set(NODES) - {lost})
    yield replace(typed("drain", [full], f"synodctl drain {full}"), emptied=full, restarted=stage.heads)
    yield typed("undrain", [full], f"synodctl undrain {full}")
    # One group is to run on: it would not if leases lapsed in the rush.
    yield Event("stop", lambda: stage.say("stop", stage.units[GROUP:]), stage.units[:GROUP])


def play(stage: Stage, event: Event) -> tuple[float, list[str]]:
    """Return the seconds until all ran as it should and every node served, and what was wrong."""
    nodes = [node for node in NODES if not event.is_off or node != event.emptied]
    before = {copy: run for copy, run in stage.census().items() if copy[1] not in event.restarted}
    begin, wrong = time.monotonic(), []

    def is_over() -> bool:
        is_whole = all(map(stage.lab.is_on, nodes))
        return not is_whole or not complaints({}, stage.census(), event.wanted, event.emptied)

    try:
        event.deed()
        wait_until(is_over, timeout=stage.timeout_sec, poll=0.5)
        stage.probe([node for node in nodes if node != event.emptied])
    except (SynodError, OSError) as error:
        wrong.append(str(error))
    seconds = time.monotonic() - begin
    time.sleep(REST_SEC)
    wrong += [f"{node} was reset" for node in nodes if not stage.lab.is_on(node)]
    return seconds, wrong + complaints(before, stage.census(), event.wanted, event.emptied)
