# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.planner.whatif.counterfactual: the smallest change that lets a unit run, against brute force."""

from collections.abc import Sequence
from itertools import combinations

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from synod.base.ids import NodeName, UnitName
from synod.model.commands import NodeState, ReportManager, ReportSpecs, RequestedRole, SpecReport
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from synod.planner.units.constraints import refusal
from synod.planner.whatif import counterfactual as subject
from synod.planner.whatif.blockers import current_placement, everywhere, on_node
from synod.planner.whatif.counterfactual import Answer, attempt, counterfactual, find_stuck
from synod.planner.whatif.dry_run import DryRun
from synod.planner.whatif.suggestions import Suggestion
from tests.planner.clusters import clusters, some, spec_of
from tests.planner.scripts import Stage, annotate

DB, WEB = UnitName("db.service"), UnitName("web.service")
MOST = 8
"""Constraints of which all subsets are tried."""
TRIALS = 10_000
"""Plans that are always enough for those, and for what else comes up with them."""


def stage(*events: str, db: str = "", web: str = "", nodes: str = "abc") -> Stage:
    """Annotate db and web on all nodes, and let things happen."""
    made = Stage()
    for name in nodes:
        made.node(NodeName(name))
    for unit, keys in ((DB, db), (WEB, web)):
        made.unit(annotate(unit, keys.split("; ")))
    for event in events:
        made.happen(event.split())
    return made


def ask(made: Stage, unit: UnitName, node: str | None = None) -> tuple[str, list[str], list[str]] | None:
    site = NodeName(node) if node is not None else None
    answer = counterfactual(DryRun(encode_state(made.state)), unit, site)
    assert answer.is_proved
    found = answer.found
    if found is None:
        return None
    return found.node, [one.otherwise for one in found.suggestions], [one.verb for one in found.suggestions]


@pytest.mark.parametrize(
    "db",
    [
        "Where=data=current",
        "Where=data!=stale",
        "Where=data!=stale; Nodes=a",
        "Prefer=data=stale:-INFINITY",
        "Where=master-db>=0",
        "Where=replica=good",
    ],
)
def test_nothing_is_suggested_that_would_use_stale_data(db: str) -> None:
    marks = ("set a data=current", "set a master-db=1", "set b data=stale", "set a replica=good")
    made = stage(
        *marks, "start db.service", "start web.service", db=db, web="ColocateWith=db.service", nodes="ab"
    )
    assert ask(made, DB, "b") is None
    assert ask(made, WEB, "b") is None


def test_a_node_without_the_data_is_not_suggested_for_nodes() -> None:
    assert ask(stage("start db.service", db="Where=data!=stale; Nodes=a"), DB, "b") is None


def test_a_unit_that_runs_may_be_moved() -> None:
    made = stage("start db.service", db="Prefer=c:5 b:3")
    assert ask(made, DB) == ("b", ["db.service were moved to b"], ["synodctl move db.service b"])
    assert ask(made, DB, "c") == ("c", [], [])


@pytest.mark.parametrize(
    ("events", "db", "otherwise"),
    [
        ((), "", "db.service were started"),
        (("start db.service", "stop db.service"), "", "db.service were started"),
        (("drain b", "start db.service"), "", "b were not drained"),
        (("lost b", "start db.service"), "", "b were online"),
        (("start db.service", "lost b"), "", "b were online"),
        (("start db.service",), "AvoidNodes=b", "AvoidNodes=b of db.service were removed"),
        (("start db.service",), "Where=zone=z", "Where=zone=z of db.service were removed"),
        (("start db.service",), "Prefer=b:-INFINITY", "Prefer=b:-INFINITY of db.service were removed"),
        (
            ("start db.service", "up db.service b", "failed db.service b"),
            "FailureLimit=1",
            "db.service were repaired and started",
        ),
        (("start db.service",), "Ticket=north", "the ticket 'north' were granted"),
        (
            ("ticket grant north", "start db.service", "ticket standby north", "stopped db.service b"),
            "Ticket=north",
            "the ticket 'north' were not on standby",
        ),
    ],
)
def test_one_thing_is_in_the_way(events: tuple[str, ...], db: str, otherwise: str) -> None:
    found = ask(stage(*events, db=db, nodes="b"), DB)
    assert found is not None
    assert found[1] == [otherwise]


@pytest.mark.parametrize("db", ["", "Instances=all", "AllowOverlap=yes"])
def test_a_file_error_and_a_hung_pid_1_are_in_the_way(db: str) -> None:
    made, node = stage(db=db, nodes="b"), NodeName("b")
    report = SpecReport(unit=DB, spec=spec_of(made.state, DB), error="an error")
    made.add(ReportSpecs(node=node, reports=(report,)))
    made.add(ReportManager(node=node, is_unresponsive=True, lacks_bus=False))
    made.happen(["start", DB])
    otherwise = ["PID 1 of b answered", "the error in the files of db.service on b were corrected"]
    assert ask(made, DB) == ("b", otherwise, ["", ""])


def test_an_edit_of_the_annotation_corrects_no_file_error() -> None:
    made = stage("start db.service", db="AvoidNodes=b", nodes="b")
    report = SpecReport(unit=DB, spec=spec_of(made.state, DB), error="an error")
    made.add(ReportSpecs(node=NodeName("b"), reports=(report,)))
    found = ask(made, DB)
    assert found is not None
    assert len(found[1]) == 2


def test_a_drain_is_not_in_the_way_of_what_is_left_alone() -> None:
    made = stage("ticket grant north", "start db.service", "up db.service b", db="Ticket=north", nodes="b")
    made.unit(annotate(DB, ["Ticket=north", "Manage=no"]))
    for event in "ticket revoke north", "lost b", "drain b":
        made.happen(event.split())
    assert ask(made, DB) == ("b", ["b were online"], [""])


def test_what_a_unit_needs_is_what_is_in_its_way() -> None:
    made = stage("drain a", "start web.service", db="Nodes=a", web="Requires=db.service")
    assert ask(made, WEB) == ("b", ["a were not drained"], ["synodctl undrain a"])


def test_another_unit_goes_elsewhere_before_an_annotation_is_changed() -> None:
    web = "Nodes=a; SeparateFrom=db.service"
    made = stage("start db.service", "start web.service", db="Prefer=a:1", web=web)
    assert ask(made, WEB) == ("a", ["db.service were moved to b"], ["synodctl move db.service b"])


def test_room_is_in_the_way() -> None:
    size = ("set b memory=8", "start web.service", "start db.service")
    made = stage(*size, db="Uses=memory:5", web="Uses=memory:6", nodes="b")
    assert ask(made, DB) == ("b", ["Uses=memory:5 of db.service were removed"], [""])
    made = stage("set b zone=x", "start web.service", db="Spread=zone:1", web="Nodes=b", nodes="ab")
    assert ask(made, DB) is not None


def test_two_things_are_in_the_way() -> None:
    made = stage("drain a", "start db.service", db="AvoidNodes=a", nodes="a")
    found = ask(made, DB)
    assert found is not None
    assert sorted(found[1]) == ["AvoidNodes=a of db.service were removed", "a were not drained"]


def test_one_change_comes_before_two_that_are_cheaper() -> None:
    events = "lost b", "start db.service", "up db.service a", "failed db.service a", "drain a"
    made = stage(*events, db="FailureLimit=1", nodes="ab")
    assert ask(made, DB) == ("b", ["b were online"], [""])
    found = ask(made, DB, "a")
    assert found is not None
    assert sorted(found[2]) == ["synodctl start db.service", "synodctl undrain a"]


def test_a_drain_is_not_in_the_way_of_a_unit_that_stays_without_its_ticket() -> None:
    made = stage("start db.service", "lost a", nodes="a")
    made.state.rows[DB].lacks = {"north": False}  # as with LossPolicy=freeze
    made.happen(["drain", "a"])
    assert ask(made, DB) == ("a", ["a were online"], [""])


def test_what_cannot_be_helped_is_not_promised() -> None:
    assert ask(stage("start db.service", nodes="a"), DB) is None
    assert ask(stage(), UnitName("ghost.service")) is None


def test_who_is_about_to_leave_is_not_in_the_way() -> None:
    made = stage(
        "move web.service b",
        "start web.service",
        "lost b",
        "move web.service a",
        "start db.service",
        db="AvoidNodes=a",
        web="SeparateFrom=db.service; Priority=1",
        nodes="ab",
    )
    assert ask(made, DB) == ("b", ["b were online"], [""])


def test_the_number_of_trials_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    made = stage("drain a", "start db.service", db="AvoidNodes=a", nodes="a")
    dry_run = DryRun(encode_state(made.state))
    monkeypatch.setattr(subject, "TRIALS_MAX", 2)
    monkeypatch.setattr(subject, "GUESSES_MAX", 2)
    assert counterfactual(dry_run, DB) == Answer(found=None, is_proved=False)


def is_sane(state: ClusterState) -> bool:
    """Whether no unit is to be both with and apart from another one, runs beside one, or on a witness."""
    apart = {(unit, other) for unit in state.rows for other in spec_of(state, unit).separate_from}
    is_kept = all(
        state.rows[other].grant_on(grant.node) is None
        for unit, other in apart
        for grant in state.rows[unit].grants.values()
    )
    witnesses = [node.name for node in state.nodes.values() if node.role is RequestedRole.WITNESS]
    is_kept = is_kept and not any(row.grant_on(name) for row in state.rows.values() for name in witnesses)
    groups = [company(state, unit) for unit in state.rows]
    return is_kept and not any(one in group and other in group for one, other in apart for group in groups)


def company(state: ClusterState, unit: UnitName) -> list[UnitName]:
    """List a unit and all that it has to be with, also for the sake of others."""
    found = [unit]
    for one in found:
        found += [other for other in spec_of(state, one).colocate_with if other not in found]
    return found


def in_force(state: ClusterState, unit: UnitName, sites: Sequence[NodeName]) -> list[Suggestion]:
    """All that could be otherwise, of what keeps a unit off some nodes."""
    ways = [*everywhere(state, unit), *(way for site in sites for way in on_node(state, unit, site))]
    return list(dict.fromkeys(suggestion for way in ways for suggestion in way))


def cost(suggestions: Sequence[Suggestion]) -> tuple[int, int]:
    return len(suggestions), sum(suggestion.effort for suggestion in suggestions)


@settings(max_examples=150, deadline=None)
@given(clusters(), st.data())
def test_nothing_smaller_or_cheaper_does_it(state: ClusterState, data: st.DataObject) -> None:
    assume(is_sane(state))
    unit = data.draw(st.sampled_from(list(state.rows)))
    site = data.draw(st.sampled_from([None, None, *state.nodes]))
    sites = [site] if site is not None else list(state.nodes)
    dry_run = DryRun(encode_state(state))
    before = attempt(dry_run, ())
    assert before is not None
    assume(find_stuck(before, unit, sites) == unit)
    constraints = in_force(before, unit, sites)
    assume(len(constraints) <= MOST)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subject, "TRIALS_MAX", TRIALS)
        answer = counterfactual(dry_run, unit, site)
    found = answer.found
    assert answer.is_proved
    for size in range((len(found.suggestions) if found is not None else len(constraints)) + 1):
        for chosen in combinations(constraints, size):
            if found is None or cost(chosen) < cost(found.suggestions):
                after = attempt(dry_run, chosen)
                assert after is None or find_stuck(after, unit, sites) is not None, chosen
    if found is not None:
        after = attempt(dry_run, found.suggestions)
        assert after is not None
        assert found.node in sites
        assert after.rows[unit].grant_on(found.node) is not None


@settings(max_examples=300)
@given(clusters(), st.data())
def test_blockers_are_the_obstacles_that_the_planner_sees(state: ClusterState, data: st.DataObject) -> None:
    for node in state.nodes.values():
        node.is_unresponsive = data.draw(some)
    for row in state.rows.values():
        row.errors = {name: "an error" for name in row.reports if data.draw(some)}
    for unit, row in state.rows.items():
        placed = current_placement(state, unit)
        for name, node in state.nodes.items():
            if row.grant_on(name) is None and node.state is not NodeState.LEFT:
                firm = refusal(state, row, node, placed)
                assert bool(firm) is bool(list(on_node(state, unit, name))), (unit, name, firm)
