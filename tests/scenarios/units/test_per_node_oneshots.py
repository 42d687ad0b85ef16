# SPDX-License-Identifier: LGPL-2.1-or-later
"""Providers with Instances=all that never become active: oneshots, and units that a condition skips."""

from dataclasses import replace

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName
from synod.config.terms import parse_share
from synod.engine.dependencies.mirrors import LINGER_USEC
from synod.engine.dependencies.start_check import CheckResult, Outlook
from synod.engine.jobs.request_state import PendingAwait, PendingGate, PendingRequest
from synod.engine.protocol.requests import MoveTo, StartUnits, StopUnits
from synod.engine.units.oneshots import OneshotResults
from synod.model.snapshot import decode_state, encode_state
from synod.model.unit_state import LocalUnit
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    Order,
    becomes,
    behave,
    cluster,
    node_of,
    on,
    row,
    synodctl,
    systemctl,
    u,
    where,
)

EITHER = pytest.mark.parametrize("instances", [1, None])


def prepared(*nodes: str, **keys: object) -> CheckedWorld:
    """Return a cluster in which web needs the result of a command that runs on a and b."""
    keys = {"requires": "tables", "after": "tables"} | keys
    world = cluster(on("tables", "a", "b", instances=None), on("web", *(nodes or "c"), **keys))
    world.run(3 * SEC)
    behave(world, "tables", is_brief=True, start_usec=300 * MSEC)
    return world


def runs(world: CheckedWorld) -> list[int]:
    return [world[node].services.runs(u("tables")) for node in "ab"]


def start(world: CheckedWorld, node: str = "c") -> Call:
    call = systemctl(world, node, "start", "web")
    assert call.ended - call.begun < 10 * SEC, "it has waited in vain"
    return call


@EITHER
@pytest.mark.parametrize("node", "ac")
def test_each_start_waits_for_a_run_of_its_own(instances: int | None, node: str) -> None:
    world = prepared(node, instances=instances)
    behave(world, "tables", "b", start_usec=2 * SEC)
    for count in (1, 2):
        assert (start(world, node).status, where(world, "web"), runs(world)) == (0, node, [count, count])
        assert world["b"].services.show(u("tables")).is_gone
        world.run(12 * SEC)
        assert (where(world, "web"), runs(world)) == (node, [count, count])
        systemctl(world, node, "stop", "web")
        world.run(0 if instances else LINGER_USEC + SEC)  # behind its mirror an instance asks for nothing


@EITHER
def test_skipped_on_all_nodes_it_keeps_nobody_from_starting(instances: int | None) -> None:
    world = prepared(instances=instances)
    behave(world, "tables", is_skipped=True)
    assert (start(world).status, where(world, "web"), runs(world)) == (0, "c", [0, 0])


@pytest.mark.parametrize(("failures", "status"), [(0, 0), (99, 1)])
def test_skipped_on_one_node_it_is_needed_on_the_other(failures: int, status: int) -> None:
    world = prepared(after="")
    behave(world, "tables", "a", is_skipped=True)
    behave(world, "tables", "b", is_brief=False, start_usec=2 * SEC, failures=failures)
    assert (start(world).status, where(world, "tables")) == (status, "" if status else "b")


@pytest.mark.parametrize(
    ("selector", "count", "failing", "status"),
    [
        ("", "", "a", 0),
        ("", "", "ab", 1),
        ("", "2", "", 0),
        ("", "2", "a", 1),
        ("a", "", "b", 0),
        ("a", "", "a", 1),
    ],
)
def test_as_many_have_to_succeed_as_would_have_to_be_up(
    selector: str, count: str, failing: str, status: int
) -> None:
    world = prepared(shares=(parse_share(selector, u("tables"), count),) if selector or count else ())
    for node in failing:
        behave(world, "tables", node, failures=1)
    assert (start(world).status, where(world, "web")) == (status, "" if status else "c")


@pytest.mark.parametrize("key", ["binds_to", "requires_any"])
def test_a_unit_that_needs_it_to_stay_active_is_refused(key: str) -> None:
    world = prepared(**{"requires": "", key: "tables"})
    assert (start(world).status, where(world, "web")) == (1, "")


def interrupt(world: CheckedWorld, how: str) -> None:
    """Let the runs of the command, which take two seconds, come to nothing that is known."""
    for node in "ab":
        if how == "stopped":
            world.systemctl(node, "stop", u("tables"))
        else:
            world[node].kill_agent()


@EITHER
@pytest.mark.parametrize("unit", ["web", "app"])
def test_nobody_waits_for_runs_that_were_stopped(instances: int | None, unit: str) -> None:
    web = on("web", "c", requires="tables", after="tables", instances=instances)
    world = cluster(on("tables", "a", "b", instances=None), web, on("app", "c", requires="web", after="web"))
    world.run(3 * SEC)
    behave(world, "tables", is_brief=True, start_usec=2 * SEC)
    request = StartUnits(unit=u(unit), is_waiting=True)
    calls = (world.systemctl("c", "start", u(unit)), world.synodctl("c", request))
    world.run(SEC)
    interrupt(world, "stopped")
    world.run(6 * SEC)
    assert ([call.status for call in calls], where(world, "web")) == ([1, 1], "")
    assert calls[1].answer.endswith("tables.service is down; start it with: systemctl start tables.service")
    assert (systemctl(world, "c", "start", unit).status, where(world, unit)) == (0, "c")


@EITHER
@pytest.mark.parametrize("unit", ["web", "tables"])
def test_a_run_that_no_agent_saw_end_is_repeated_only_for_a_dependent(
    instances: int | None, unit: str
) -> None:
    world = prepared(instances=instances)
    behave(world, "tables", start_usec=2 * SEC)
    world.synodctl("c", StartUnits(unit=u(unit), is_waiting=False))
    world.run(2 * SEC - 50 * MSEC)
    interrupt(world, "unseen")
    world.run(10 * SEC)
    assert (where(world, "web"), runs(world)) == (("c", [2, 2]) if unit == "web" else ("", [1, 1]))


def test_a_run_that_follows_a_stopped_one_at_once_is_waited_for() -> None:
    world = prepared()
    behave(world, "tables", start_usec=2 * SEC)
    call = world.systemctl("c", "start", u("web"))
    for _ in range(3):
        world.run(1500 * MSEC)
        interrupt(world, "stopped")
        world.run(600 * MSEC)
        for node in "ab":
            world.systemctl(node, "start", u("tables"))
    world.wait(call)
    assert (call.status, where(world, "web")) == (0, "c")


@pytest.mark.parametrize(("stopped", "status"), [(["db"], 0), (["spare"], 0), (["db", "spare"], 1)], ids=str)
def test_one_of_several_is_waited_for_while_one_is_left(stopped: list[str], status: int) -> None:
    providers = (on(name, "a", instances=None) for name in ("db", "spare"))
    world = cluster(*providers, on("web", "c", requires_any="db spare"))
    world.run(3 * SEC)
    for name in ("db", "spare"):
        behave(world, name, start_usec=5 * SEC)
    call = world.systemctl("c", "start", u("web"))
    world.run(SEC)
    for name in stopped:
        world.systemctl("a", "stop", u(name))
    world.run(6 * SEC)
    assert call.status == status


def test_a_service_that_ends_by_itself_has_not_done_its_work() -> None:
    world = prepared()
    behave(world, "tables", is_brief=False)
    start(world)
    world.run(SEC)
    for node in "ab":
        world[node].services.finish(u("tables"))
    world.run(SEC)
    assert (where(world, "tables"), row(world, "tables").is_done) == ("ab", False)


def test_it_is_done_again_between_the_halves_of_a_restart() -> None:
    world = prepared()
    start(world)
    order = Order(world)
    assert systemctl(world, "c", "restart", "web").status == 0
    moves = ("web inactive", "tables activating", "tables inactive", "web activating")
    assert (sorted(moves, key=order.index), runs(world)) == (list(moves), [2, 2])


def test_it_is_done_again_for_a_recovery_on_the_nodes_that_are_left() -> None:
    world = prepared("a", "b")
    start(world)
    home, revision = where(world, "web"), row(world, "tables").revision
    other = "a" if home == "b" else "b"
    world[home].power_cut()
    state = node_of(world, other).state
    world.run_until(lambda: state.rows[u("tables")].revision > revision, "it is asked for")
    assert not state.rows[u("tables")].has_ended_on(NodeName(other))
    becomes(world, lambda: where(world, "web") == other, "web is recovered")
    assert world[other].services.runs(u("tables")) == 2
    assert world[other].services.show(u("tables")).is_gone


@pytest.mark.parametrize("keys", [{}, {"colocate_with": "tables"}], ids=list)
def test_a_move_needs_no_other_run_not_even_under_new_agents(keys: dict[str, str]) -> None:
    world = prepared("a", "b", "c", **keys)
    assert start(world).status == 0
    for node in "abc":
        world[node].kill_agent()
        world.run(2 * SEC)
    other = "a" if where(world, "web") == "b" else "b"
    assert synodctl(world, "c", MoveTo(unit=u("web"), node=NodeName(other))).status == 0
    becomes(world, lambda: where(world, "web") == other, "web has moved")
    assert runs(world) == [1, 1]


def test_a_colocated_unit_runs_where_it_succeeded() -> None:
    world = prepared("a", "b", "c", colocate_with="tables")
    behave(world, "tables", "a", failures=99)
    assert start(world).status == 0
    world.run(5 * SEC)
    assert (where(world, "web"), runs(world)) == ("b", [1, 1])


@EITHER
def test_only_the_stop_of_all_instances_stops_their_dependents(instances: int | None) -> None:
    world = prepared(instances=instances)
    start(world)
    for node in "ab":
        assert systemctl(world, node, "stop", "tables").status == 0
        world.run(SEC)
    assert (where(world, "web"), world["c"].services.runs(u("web"))) == ("c", 1)
    assert synodctl(world, "a", StopUnits(unit=u("tables"), is_waiting=True)).status == 0
    world.run(5 * SEC)
    assert where(world, "web") == ""


@pytest.mark.parametrize("behaviour", ["is_brief", "is_skipped"])
def test_one_with_a_conflicting_unit_counts_although_its_gate_closes_behind_it(behaviour: str) -> None:
    tables, web = on("tables", "a", instances=None, conflicts="other"), on("web", "c", requires="tables")
    world = cluster(tables, web, on("other", "b"))
    behave(world, "tables", **{"is_brief": True, behaviour: True})
    assert systemctl(world, "b", "start", "other").status == 0
    assert (start(world).status, where(world, "web"), where(world, "other")) == (0, "c", "")


def test_a_node_that_boots_has_done_nothing_yet() -> None:
    world = prepared()
    assert synodctl(world, "c", StartUnits(unit=u("tables"), is_waiting=True)).status == 0
    behave(world, "tables", "a", failures=1)
    world["a"].reset()
    world.run(10 * SEC)
    assert [node for node in "ab" if row(world, "tables").is_done_on(NodeName(node))] == ["b"]


def test_a_snapshot_keeps_the_oneshot_results() -> None:
    world = prepared()
    start(world)
    known = decode_state(encode_state(node_of(world, "a").state)).rows[u("tables")]
    assert (known.is_done, known) == (True, row(world, "tables"))


@pytest.mark.parametrize(
    ("result", "end", "is_handled", "is_oneshot_result"),
    [
        ("done", {"has_worked": True}, True, True),
        ("done", {"was_skipped": True}, True, True),
        ("", {"has_worked": True}, True, True),  # somebody else's job
        ("", {"was_skipped": True}, True, False),  # which may never have got to the conditions
        ("error", {"has_worked": True}, True, False),  # masked: that is of the run before
        ("done", {"has_worked": True, "active": "failed"}, True, False),  # a service that crashed at once
        ("done", {"has_worked": True}, False, False),
    ],
)
def test_which_starts_have_a_oneshot_result(
    result: str, end: dict[str, object], *, is_handled: bool, is_oneshot_result: bool
) -> None:
    view, idle = node_of(prepared(), "a").view, LocalUnit(unit=u("tables"))
    results = OneshotResults(view)
    view.observed_units[idle.unit] = replace(idle, job="start")
    results.reconcile(idle.unit, is_handled=True)
    view.observed_units[idle.unit] = replace(idle, **end)  # type: ignore[arg-type]
    if result:
        results.job_done(idle.unit, result)
    results.reconcile(idle.unit, is_handled=is_handled)
    assert (results.unreported(idle.unit) is not None) == is_oneshot_result


def test_a_start_that_found_its_own_gate_closed_has_no_result(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its job waits in PID 1, as behind a local unit, while its provider crashes."""
    tables, web = on("tables", "a", requires="disk", instances=None), on("web", "c", requires="tables")
    world = cluster(on("disk", "b", failure_limit=0), tables, web)
    behave(world, "tables", is_brief=True)
    systemctl(world, "b", "start", "disk")
    world.run(SEC)
    services = world["a"].services
    is_runnable = services._is_runnable
    with monkeypatch.context() as patch:
        patch.setattr(services, "_is_runnable", lambda job: job.unit != u("tables") and is_runnable(job))
        world.systemctl("c", "start", u("web"))
        world.run(200 * MSEC)
        world["b"].services.crash(u("disk"))
        world.run(300 * MSEC)
    services._settle()
    world.run(5 * SEC)
    assert (runs(world), where(world, "web")) == ([0, 0], "")
    systemctl(world, "b", "start", "disk")
    becomes(world, lambda: (runs(world), where(world, "web")) == ([1, 0], "c"), "it is made up for")


@pytest.mark.parametrize(("kind", "is_stalled"), [(PendingAwait, True), (PendingGate, False)])
def test_an_instance_that_is_down_does_not_stall_its_own_gate(
    kind: type[PendingRequest], *, is_stalled: bool
) -> None:
    world = prepared()
    node = node_of(world, "a")
    one = kind(0, u("tables"), node.view.now, node.view.now, node.view.now)
    result = CheckResult(Outlook.WAITING, "", stalled=u("tables"))
    assert not node._components.start_requests._start_wait.is_stalled(one, result)
    world.run(2 * SEC)
    assert node._components.start_requests._start_wait.is_stalled(one, result) == is_stalled
