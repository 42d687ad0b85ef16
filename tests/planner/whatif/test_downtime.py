# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.planner.whatif.downtime: a dependent is down for longer than its provider."""

from synod.base.ids import NodeName, UnitName
from synod.base.usec import Usec
from synod.model.spec import UnitSpec
from synod.planner.whatif.downtime import Span, Times, downtimes
from synod.planner.whatif.rollout import Action, Outcome
from tests.planner.clusters import U, V, W, X, make

A = (NodeName("a"),)


def span(usec: int, *, is_measured: bool = True) -> Span:
    return Span(usec=Usec(usec), is_measured=is_measured)


def reckon(*specs: UnitSpec, **times: Times) -> dict[str, Span | None]:
    """Say how long units are down of which all restart; they are called by the letters of their names."""
    restarts = [
        Outcome(unit=spec.unit, action=Action.RESTART, before=A, after=A, reason="") for spec in specs
    ]
    named = {UnitName(f"{letter}.service"): one for letter, one in times.items()}
    return {unit[0]: found for unit, found in downtimes(make(*specs), restarts, named).items()}


def test_one_unit_stops_and_starts() -> None:
    assert reckon(UnitSpec(unit=U), u=Times(stop=span(2), start=span(30))) == {"u": span(32)}


def test_who_needs_it_stops_before_and_starts_after() -> None:
    """W stops within 1, V within 50; then U is away for 300, and both start after it."""
    found = reckon(
        UnitSpec(unit=U),
        UnitSpec(unit=V, requires=(U,)),
        UnitSpec(unit=W, binds_to=(U,)),
        UnitSpec(unit=X, requires=(W,)),
        u=Times(stop=span(100), start=span(200)),
        v=Times(stop=span(50), start=span(5)),
        w=Times(stop=span(1), start=span(7)),
        x=Times(stop=span(10), start=span(1000)),
    )
    assert found == {"u": span(300), "v": span(355), "w": span(50 - 10 + 300 + 7), "x": span(1357)}


def test_one_limit_makes_the_whole_a_limit() -> None:
    limit = Times(stop=span(90, is_measured=False), start=span(1))
    units = UnitSpec(unit=U), UnitSpec(unit=V, requires=(U,))
    found = reckon(*units, u=limit, v=Times(stop=span(2), start=span(3)))
    assert found == {"u": span(91, is_measured=False), "v": span(96, is_measured=False)}
    assert reckon(*units, u=Times(stop=span(1), start=span(1)), v=Times(stop=None, start=span(3))) == {
        "u": span(2),
        "v": None,
    }
    assert reckon(UnitSpec(unit=U)) == {"u": None}


def test_who_only_stops_is_not_reckoned_with() -> None:
    stop = Outcome(unit=U, action=Action.STOP, before=A, after=(), reason="")
    assert downtimes(make(UnitSpec(unit=U)), [stop], {}) == {}


def test_a_circle_has_an_end() -> None:
    both = Times(stop=span(1), start=span(2))
    found = reckon(UnitSpec(unit=U, requires=(V,)), UnitSpec(unit=V, requires=(U,)), u=both, v=both)
    assert None not in found.values()
