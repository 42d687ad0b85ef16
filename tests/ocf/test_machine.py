# SPDX-License-Identifier: LGPL-2.1-or-later
"""The invariants of the life cycle, in each reachable state and for each event."""

import copy
from dataclasses import dataclass, replace

import pytest

from synod.config.ocf import Timing
from synod.ocf.machine import Lifecycle, State
from synod.ocf.protocol import Exit, Finished, PlainEffect, Reply, Request, Run

TIMING = Timing(start_usec=4, stop_usec=3, monitor_usec=2, interval_usec=1)


@dataclass
class Witness:
    """Knows only the events and the effects."""

    running: str = ""
    history: tuple[str, ...] = ()
    is_ready: bool = False
    adopts: bool = False
    must_stop: bool = False
    is_down: bool = False
    may_be_promoted: bool = False
    needs_stop: bool = False
    asked: frozenset[Request] = frozenset()

    def events(self, state):
        if state is State.NEW:
            return [Request.START, Request.ADOPT, Request.STOP]
        requests = {Request.RELOAD, Request.PROMOTE, Request.DEMOTE} - self.asked if self.is_ready else ()
        codes = {"": (), "monitor": (0, 1, 5, 7, 8, 9)}.get(self.running, (0, 5))
        return [Request.STOP, Request.TICK, *requests, *map(Finished, codes)]

    def see(self, event):
        self.adopts |= event is Request.ADOPT
        self.must_stop |= event is Request.STOP
        if event in (Request.RELOAD, Request.PROMOTE, Request.DEMOTE):
            self.asked |= {event}
        if isinstance(event, Finished):
            if self.running == "monitor":
                self.is_down = event.code == 7 and self.history in (("monitor",), ("stop", "monitor"))
                self.needs_stop &= not (self.is_down or (self.history[0], event.code) == ("promote", 8))
                self.may_be_promoted &= event.code not in (0, 7)
            self.running = ""

    def check(self, event, effect):
        match effect:
            case PlainEffect.KILL:
                assert self.running
                self.running = ""
            case PlainEffect.READY:
                assert self.history in (("start", "monitor"), ("monitor",))
                assert not self.is_down
                self.is_ready = True
            case Run(action):
                assert not self.running
                assert action != "start" or (self.is_down and not self.must_stop)
                if action == "promote":
                    assert Request.PROMOTE in self.asked
                    assert not self.must_stop
                    self.may_be_promoted = self.needs_stop = True
                if action != "notify":
                    self.history, self.is_down = (*self.history[-1:], action), False
                self.running = action
            case Reply(request):
                assert request is not Request.DEMOTE or not (self.may_be_promoted or self.needs_stop)
                self.asked -= {request}
            case Exit(status, is_stopped):
                assert not self.running
                is_untouched = self.history == ("monitor",) and (self.adopts or event == Finished(5))
                assert is_stopped == (self.is_down or is_untouched)
                assert is_stopped or status != 0


def fingerprint(machine):
    names = ("state", "_goal", "_plan", "_after_notify", "_should_be_promoted", "_was_start_refused")
    return (*(getattr(machine, name) for name in names), machine._role, machine._peers.report.has_failed)


@pytest.mark.parametrize(("is_managed", "has_roles"), [(False, False), (True, False), (False, True)])
def test_every_path(is_managed, has_roles):
    first = Lifecycle(TIMING, is_managed=is_managed, is_promotable=has_roles, notifies=has_roles)
    queue, seen, actions = [(first, Witness())], set(), set()
    for before, earlier in queue:
        for event in earlier.events(before.state):
            machine, witness = copy.copy(before), replace(earlier)
            machine._peers = copy.copy(before._peers)
            witness.see(event)
            for effect in machine.step(event, before.deadline if event is Request.TICK else before._now):
                witness.check(event, effect)
            assert machine.state is not State.IDLE or not (witness.asked or witness.must_stop)
            actions.add(witness.running)
            key = fingerprint(machine), *vars(witness).values()
            if machine.state is not State.ENDED and key not in seen:
                assert machine.deadline is not None
                seen.add(key)
                queue.append((machine, witness))
    roles = {"promote", "demote", "notify"} if has_roles else set()
    assert actions == {"", "start", "monitor", "reload", "stop", *roles}
