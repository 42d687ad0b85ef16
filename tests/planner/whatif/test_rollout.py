# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.planner.whatif.rollout: the predicted effects of new annotations match their actual effects."""

from dataclasses import replace

from hypothesis import assume, given, settings
from hypothesis import strategies as st

from synod.base.ids import NodeName, UnitName
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from synod.planner.whatif.dry_run import settle
from synod.planner.whatif.rollout import Action, Outcome, roll_out
from tests.planner.clusters import clusters, few, spec_of
from tests.planner.scripts import Stage, annotate

A = NodeName("a")
DB, WEB = UnitName("db.service"), UnitName("web.service")


def stage(db: str, web: str, *events: str) -> Stage:
    made = Stage()
    for name in "abc":
        made.node(NodeName(name))
    for unit, keys in ((DB, db), (WEB, web)):
        made.unit(annotate(unit, keys.split("; ")))
    for event in events:
        made.happen(event.split())
    return made


def roll(made: Stage, unit: UnitName, keys: str, *running: UnitName) -> list[Outcome]:
    state = decode_state(encode_state(made.state))
    return roll_out(state, {unit: annotate(unit, keys.split("; "))}, A, running)


def brief(found: list[Outcome]) -> list[tuple[str, str, str, str]]:
    return [(one.unit[:-8], one.action.value, "".join(one.before), "".join(one.after)) for one in found]


def test_nothing_is_about_to_happen() -> None:
    assert roll_out(stage("", "", "start db.service").state, {}, A) == []


def test_an_annotation_alone_moves_nothing_and_counts_from_the_next_start() -> None:
    made = stage("", "", "start db.service")
    (found,) = roll(made, DB, "AvoidNodes=a")
    assert brief([found]) == [("db", "nothing", "a", "a")]
    assert found.reason == "it stays where it is; if restarted, it would run on b"
    (found,) = roll(made, DB, "Priority=3")
    assert found.reason == "it stays where it is"
    (found,) = roll(made, WEB, "Nodes=c")
    assert found.reason == "no start was requested; if started, it would run on c"
    (found,) = roll(made, WEB, "Instances=all")
    assert found.reason == "the instances on all nodes are left unchanged"


def test_who_waits_may_get_a_place() -> None:
    made = stage("AvoidNodes=a b c", "", "start db.service")
    assert brief(roll(made, DB, "AvoidNodes=a")) == [("db", "start", "", "b")]
    (found,) = roll(made, DB, "AvoidNodes=a b c; Stickiness=2")
    assert (found.action, found.reason) == (Action.NOTHING, "it is waiting to be placed")


def test_who_waits_may_send_others_away_with_what_needs_them() -> None:
    made = stage("", "Nodes=a; SeparateFrom=db.service", "start db.service")
    made.unit(annotate("app.service", ["Requires=db.service", "Nodes=c"]))
    made.happen(["start", "app.service"])
    made.happen(["start", "web.service"])
    found = roll(made, WEB, "Nodes=a; SeparateFrom=db.service; Priority=1")
    moves = [("db", "move", "a", "b"), ("web", "start", "", "a"), ("app", "restart", "c", "c")]
    assert brief(found) == moves
    assert found[0].reason == "web.service has a higher priority and can run nowhere else"


def test_what_runs_when_it_is_annotated_runs_on() -> None:
    new = UnitName("new.service")
    (found,) = roll(stage("", ""), new, "Nodes=a", new)
    assert brief([found]) == [("new", "nothing", "a", "a")]
    (found,) = roll(stage("", ""), new, "Nodes=a")
    assert found.reason == "no start was requested; if started, it would run on a"


def test_a_unit_that_needs_a_score_is_not_said_to_stay_down() -> None:
    made = stage("Where=score>=0; Prefer=@score:1", "")
    (found,) = roll(made, WEB, "Requires=db.service; ColocateWith=db.service")
    assert found.reason.endswith("if started, it would wait until a node has a score for db.service")


def test_an_annotation_that_is_taken_away() -> None:
    made = stage("", "", "start db.service")
    (found,) = roll_out(made.state, {DB: None}, A)
    assert (found.action, found.reason.partition(":")[0]) == (Action.NOTHING, "it is no longer annotated")


@settings(max_examples=200, deadline=None)
@given(clusters(), st.data())
def test_no_annotation_moves_anything_where_nothing_waits(state: ClusterState, data: st.DataObject) -> None:
    assume(settle(state))
    assume(all(not row.is_wanted or row.grants for row in state.rows.values()))
    for row in state.rows.values():
        row.desired = row.desired if len(row.grants) == spec_of(state, row.unit).instances else None
    assume(settle(state))
    unit = data.draw(st.sampled_from(list(state.rows)))
    spec = spec_of(state, unit)
    names, others = tuple(state.nodes), tuple(name for name in state.rows if name != unit)
    edited = replace(
        spec,
        avoid_nodes=few(data.draw, names),  # type: ignore[arg-type]
        separate_from=few(data.draw, others),  # type: ignore[arg-type]
        priority=data.draw(st.integers(-2, 2)),
    )
    found = roll_out(state, {unit: edited}, NodeName(names[0]))
    assert [one for one in found if one.action is not Action.NOTHING] == []
