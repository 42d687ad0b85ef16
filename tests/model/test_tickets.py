# SPDX-License-Identifier: LGPL-2.1-or-later
"""How ticket commands change the replicated state, and which tickets a unit lacks."""

from dataclasses import replace

import pytest

from synod.base.ids import NodeName, UnitName
from synod.model.commands import (
    AdoptSpec,
    Desired,
    InitCluster,
    Observation,
    Observe,
    ReportSpecs,
    SetTicket,
    SpecReport,
    TicketVerb,
)
from synod.model.spec import UnitSpec
from synod.model.state import Change, ClusterState
from synod.model.tickets import Ticket

A = NodeName("a")
DB = UnitName("db.service")
SPEC = UnitSpec(unit=DB, tickets=("north", "south"))
FREEZE = replace(SPEC, stops_without_ticket=False)
EVERYWHERE = replace(SPEC, instances=None)


def state_with(spec: UnitSpec) -> ClusterState:
    state = ClusterState()
    state.apply(
        InitCluster(cluster="c", cluster_id="i", node=A, address="192.0.2.1", port=1, fingerprint="f"), 1
    )
    annotate(state, spec)
    return state


def annotate(state: ClusterState, spec: UnitSpec) -> None:
    state.apply(ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=spec),)), state.applied + 1)
    state.apply(AdoptSpec(unit=DB, node=A), state.applied + 1)


def say(state: ClusterState, *words: str) -> Change:
    change = Change()
    for word in words:
        verb, name = word.split()
        one = SetTicket(ticket=name, verb=TicketVerb(verb), at_usec=state.applied)
        change = state.apply(one, state.applied + 1)
    return change


@pytest.mark.parametrize(
    ("words", "ticket"),
    [
        (("grant x",), Ticket(is_granted=True, since_usec=3)),
        (("grant x", "grant x"), Ticket(is_granted=True, since_usec=3)),
        (("grant x", "standby x"), Ticket(is_granted=True, is_standby=True, since_usec=4)),
        (("grant x", "standby x", "revoke x"), Ticket(is_standby=True, since_usec=5)),
        (("standby x", "activate x"), Ticket(since_usec=4)),
    ],
)
def test_what_is_said_of_a_ticket(words: tuple[str, ...], ticket: Ticket) -> None:
    state = state_with(SPEC)
    assert say(state, *words).units == ()
    assert state.tickets["x"] == ticket


@pytest.mark.parametrize(
    ("spec", "words", "lacks"),
    [
        (SPEC, (), {"north": False, "south": False}),
        (SPEC, ("grant north", "grant south"), {}),
        (SPEC, ("grant north", "grant south", "revoke south"), {"south": True}),
        (FREEZE, ("grant north", "grant south", "revoke south"), {"south": False}),
        (FREEZE, ("grant north", "grant south", "standby south"), {"south": True}),
        (SPEC, ("standby north", "grant north", "grant south", "activate north"), {}),
    ],
)
def test_what_a_unit_lacks(spec: UnitSpec, words: tuple[str, ...], lacks: dict[str, bool]) -> None:
    state = state_with(spec)
    change = say(state, *words)
    assert state.rows[DB].lacks == lacks
    assert change.units == ((DB,) if words else ())


def test_an_annotation_makes_no_loss_of_what_is_none() -> None:
    state = state_with(UnitSpec(unit=DB))
    say(state, "grant north", "revoke north")
    annotate(state, SPEC)
    assert state.rows[DB].lacks == {"north": False, "south": False}
    say(state, "revoke north")
    annotate(state, replace(SPEC, priority=1))
    assert state.rows[DB].lacks == {"north": True, "south": False}
    annotate(state, UnitSpec(unit=DB))
    assert state.rows[DB].lacks == {}


@pytest.mark.parametrize(("active", "desired"), [("active", Desired.STARTED), ("inactive", None)])
def test_a_per_node_unit_is_wanted_from_then_on(active: str, desired: Desired | None) -> None:
    state = state_with(EVERYWHERE)
    say(state, "grant north", "grant south")
    assert state.rows[DB].revision == 0
    state.apply(Observe(node=A, observations=(Observation(unit=DB, active=active),)), state.applied + 1)
    say(state, "revoke south")
    lost = state.applied
    assert (state.rows[DB].desired, state.rows[DB].revision) == (desired, lost)
    say(state, "grant south")
    assert state.rows[DB].revision == (state.applied if desired else lost)
