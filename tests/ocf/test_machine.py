# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants of the life cycle, in each reachable state and for each event."""

import copy

import pytest

from synod.config.ocf import Timing
from synod.ocf.machine import TRANSITIONS, Exit, Finished, Lifecycle, PlainEffect, Request, Run, State

TIMING = Timing(start_usec=4, stop_usec=3, monitor_usec=2, interval_usec=1)


def events(machine):
    if machine.state is State.NEW:
        return [Request.START, Request.STOP]
    more = [Request.RELOAD] if machine.state is State.IDLE else map(Finished, (0, 1, 5, 7, 8, 190, -9))
    return [Request.STOP, Request.TICK, *more]


@pytest.mark.parametrize("is_managed", [False, True])
def test_every_path(is_managed):
    queue, seen, edges = [(Lifecycle(TIMING, is_managed=is_managed), (), False)], set(), set()
    for before, history, was_told_to_stop in queue:
        for event in events(before):
            machine, last = copy.copy(before), history
            must_stop = was_told_to_stop or event is Request.STOP
            is_busy = before.state not in (State.NEW, State.IDLE) and not isinstance(event, Finished)
            is_down = event == Finished(7) and history in (("monitor",), ("stop", "monitor"))
            for effect in machine.step(event, before.deadline or 0):
                if effect is PlainEffect.KILL:
                    assert is_busy
                    is_busy = False
                elif effect is PlainEffect.READY:
                    assert history == ("start", "monitor")
                    assert event.code in (0, 190)
                elif isinstance(effect, Run):
                    assert not is_busy
                    assert effect.action != "start" or (is_down and not must_stop)
                    is_busy, last = True, (*last[-1:], effect.action)
                elif isinstance(effect, Exit):
                    assert not is_busy
                    assert effect.is_stopped == (is_down or (history, event) == (("monitor",), Finished(5)))
                    assert effect.is_stopped or effect.status != 0
            edges.add((before.state, machine.state))
            key = repr((vars(machine) | {"deadline": 0, "_effects": 0, "_actions": 0}, last, must_stop))
            if machine.state is not State.ENDED and key not in seen:
                assert machine.deadline is not None
                seen.add(key)
                queue.append((machine, last, must_stop))
    assert edges >= {(state, after) for state, row in TRANSITIONS.table.items() for after in row.values()}
