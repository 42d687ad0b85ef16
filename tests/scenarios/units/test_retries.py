# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that must stay active is recovered after every end that nobody has requested, without a limit.

The tests ask the simulated machines. They never read the log's fail counts.
"""

from itertools import pairwise, product

import pytest

from simtest.world import CheckedWorld
from synod.api.problems import worst
from synod.base.health import Health
from synod.base.ids import NodeName, UnitName
from synod.engine.protocol.requests import Drain, MoveTo, PauseAll, StartUnits, StopUnits
from synod.engine.status.cluster import why
from synod.model.spec import Reaction, UnitSpec
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    cluster,
    node_of,
    on,
    spec,
    synodctl,
    systemctl,
    u,
    where,
)

BROKEN = 1_000_000
DB = u("db")
KINDS = pytest.mark.parametrize("is_per_node", [False, True], ids=["exclusive", "per-node"])


def started(*specs: UnitSpec, nodes: str = "abc") -> CheckedWorld:
    world = cluster(*specs, nodes=nodes)
    world.run(3 * SEC)
    for one in specs:
        assert synodctl(world, "a", StartUnits(unit=one.unit, is_waiting=True)).status == 0
    world.run(SEC)
    return world


def db_on_b(*, is_per_node: bool, **keys: object) -> CheckedWorld:
    return started(on("db", "b", instances=None if is_per_node else 1, **keys))


def runs(world: CheckedWorld, name: str = "db") -> int:
    return sum(machine.services.runs(u(name)) for machine in world.machines.values())


def break_db(world: CheckedWorld, usec: int) -> None:
    """Let db crash, and fail in each start on every node for this long."""
    behave(world, "db", failures=BROKEN)
    for name in where(world, "db"):
        world[name].services.crash(DB)
    world.run(usec)
    assert not where(world, "db")


@KINDS
@pytest.mark.parametrize("end", ["finish", "crash"])
def test_a_daemon_is_started_again_after_any_exit(end: str, *, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    getattr(world["b"].services, end)(DB)
    world.run(SEC)
    assert (where(world, "db"), runs(world)) == ("b", 2)


@pytest.mark.sweep(keep=9)
@pytest.mark.parametrize(
    ("end", "is_per_node"),
    list(
        product(
            ["finish", "crash", "failed start", "crash under a new agent", "crash without an agent", "stop"],
            [False, True],
        )
    ),
)
def test_the_end_of_a_run_whose_provider_failed_during_its_start(end: str, *, is_per_node: bool) -> None:
    """The gate is closed when PID 1 checks the conditions of the hold."""
    db = on("db", "b", requires="disk", after="disk", instances=None if is_per_node else 1)
    world = cluster(on("disk", "a"), db)
    world.run(3 * SEC)
    behave(world, "db", start_usec=2 * SEC, failures=int(end == "failed start"))
    synodctl(world, "a", StartUnits(unit=DB, is_waiting=False))
    world.run(SEC)
    behave(world, "disk", start_usec=10 * SEC)
    world["a"].services.crash(u("disk"))
    world.run(2 * SEC)
    if end.endswith("agent"):
        world["b"].kill_agent()
        world.run(4 * SEC if end == "crash under a new agent" else 0)
    if end == "stop":
        systemctl(world, "b", "stop", "db")
    elif end != "failed start":
        getattr(world["b"].services, end.split()[0])(DB)
    world.run(20 * SEC)
    assert where(world, "db") == ("" if end == "stop" else "b")


@KINDS
def test_an_exit_while_no_agent_runs_is_recovered(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    world["b"].kill_agent()
    world["b"].services.finish(DB)
    becomes(world, lambda: where(world, "db") == "b", "db runs again")
    assert runs(world) == 2


@KINDS
def test_a_stop_while_the_agent_is_stopped_is_not_undone(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    world["b"].stop_agent()
    world.run(5 * SEC)
    systemctl(world, "b", "stop", "db")
    world["b"].start_agent()
    world.run(20 * SEC)
    assert (where(world, "db"), runs(world)) == ("", 1)


@KINDS
@pytest.mark.parametrize("keys", [{"when_failed": Reaction.IGNORE}, {"failure_limit": 0}], ids=str)
def test_an_annotation_can_opt_out(keys: dict[str, object], *, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node, **keys)
    world["b"].services.finish(DB)
    world.run(70 * SEC)
    assert runs(world) == 1


@KINDS
@pytest.mark.parametrize("failures", [0, 1])
def test_a_oneshot_is_not_repeated(failures: int, *, is_per_node: bool) -> None:
    world = cluster(on("db", "b", instances=None if is_per_node else 1))
    behave(world, "db", is_brief=True, failures=failures)
    synodctl(world, "a", StartUnits(unit=DB, is_waiting=True))
    world.run(70 * SEC)
    assert runs(world) == 1


def test_the_service_of_a_timer_is_not_repeated() -> None:
    world = started(spec("db"), UnitSpec(unit=UnitName("db.timer")))
    world[where(world, "db")].services.finish(DB)
    world.run(10 * SEC)
    assert runs(world) == 1


def test_a_handler_is_not_repeated_but_its_provider_is_recovered() -> None:
    world = cluster(spec("web", on_failure="mail"), spec("mail", requires="db"), spec("db"))
    systemctl(world, "a", "start", "web")
    world[where(world, "web")].services.crash(u("web"))
    becomes(world, lambda: bool(where(world, "mail")), "the handler runs")
    for name in ("mail", "db"):
        world[where(world, name)].services.finish(u(name))
    world.run(10 * SEC)
    assert (runs(world, "mail"), runs(world, "db")) == (1, 2)


def test_a_clean_exit_starts_the_handler_of_a_success() -> None:
    world = cluster(spec("db", on_failure="bad", on_success="good"), spec("bad"), spec("good"))
    systemctl(world, "a", "start", "db")
    world[where(world, "db")].services.finish(DB)
    world.run(5 * SEC)
    assert (runs(world), runs(world, "good"), runs(world, "bad")) == (2, 1, 0)


def test_a_false_condition_counts_against_its_node() -> None:
    world = started(spec("db", prefer="a:100 b:50"))
    behave(world, "db", "b", is_skipped=True)
    world["a"].power_cut()
    becomes(world, lambda: where(world, "db") == "c", "db runs on the third node")


@pytest.mark.parametrize("end", ["crash", "finish"])
def test_a_skipped_start_after_an_exit_is_not_taken_for_a_finished_batch_unit(end: str) -> None:
    world = started(spec("db", prefer="a:100 b:50"))
    behave(world, "db", "a", is_skipped=True)
    getattr(world["a"].services, end)(u("db"))
    becomes(world, lambda: where(world, "db") == "b", "db runs on the second node")


@KINDS
@pytest.mark.parametrize("end", ["crash", "finish"])
def test_a_refused_start_after_an_exit_is_retried(end: str, *, is_per_node: bool) -> None:
    world = started(spec("db", nodes="a", instances=None if is_per_node else 1))
    behave(world, "db", refused_job="start")
    getattr(world["a"].services, end)(u("db"))
    world.run(10 * SEC)
    behave(world, "db", refused_job="")
    becomes(world, lambda: where(world, "db") == "a", "db runs again")


def test_a_moved_unit_takes_another_node_if_its_target_is_taken_meanwhile() -> None:
    world = cluster(spec("db", prefer="a:100"), spec("web", nodes="b", separate_from="db"))
    behave(world, "db", stop_usec=2 * SEC)
    world.wait(world.synodctl("a", StartUnits(unit=u("db"), is_waiting=True)))
    assert world.wait(world.synodctl("a", MoveTo(unit=u("db"), node=NodeName("b")))).status == 0
    world.wait(world.synodctl("a", StartUnits(unit=u("web"), is_waiting=True)))
    becomes(
        world, lambda: where(world, "db") == "a" and not world["a"].services.job_of(u("db")), "db is back"
    )
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("a", "b")


@pytest.mark.parametrize("keys", [{"failure_limit": 0}, {"when_failed": Reaction.IGNORE}])
def test_a_skipped_daemon_that_opts_out_is_an_outage(keys: dict[str, object]) -> None:
    world = cluster(spec("db", **keys))
    behave(world, "db", is_skipped=True)
    world.synodctl("a", StartUnits(unit=u("db"), is_waiting=False))
    world.run(70 * SEC)
    assert worst(world.problems("b")) is Health.CRITICAL


def test_a_boot_does_not_start_a_stopped_instance_however_early_the_agent_is() -> None:
    world = started(spec("db", instances=None))
    world.wait(world.synodctl("a", StopUnits(unit=u("db"), is_waiting=True)))
    world["c"].enabled = [u("db")]
    for _ in range(20):  # the agent and the enabled units start after random delays
        world["c"].shut_down(is_reboot=True)
        world.run(4 * SEC)
        assert not where(world, "db")
    assert world.wait(world.systemctl("c", "start", u("db"))).status == 0
    assert where(world, "db") == "c"


def test_a_role_follows_the_only_instance_that_was_started_after_a_stop() -> None:
    role = spec("role", binds_to="db", after="db", colocate_with="db", prefer="a:100")
    world = cluster(spec("db", instances=None), role)
    world.wait(world.synodctl("a", StartUnits(unit=u("role"), is_waiting=True)))
    world.run(3 * SEC)
    old, new = where(world, "role"), "c" if where(world, "role") != "c" else "b"
    world.wait(world.synodctl("a", StopUnits(unit=u("db"), is_waiting=True)))
    assert world.wait(world.systemctl(new, "start", u("db"))).status == 0
    becomes(world, lambda: where(world, "role") == new, f"the role leaves {old}")


def test_a_running_unit_moves_for_a_follower_that_may_not_run_on_its_node() -> None:
    world = cluster(spec("db", prefer="a:100"), spec("web", colocate_with="db", nodes="b"))
    for name in ("db", "web"):
        world.synodctl("a", StartUnits(unit=u(name), is_waiting=False))
        becomes(world, lambda name=name: bool(where(world, name)), f"{name} runs")
    assert (where(world, "db"), where(world, "web")) == ("b", "b")


@KINDS
@pytest.mark.parametrize("obstacle", ["failures", "is_skipped"])
def test_a_start_fails_promptly_and_succeeds_later_by_itself(obstacle: str, *, is_per_node: bool) -> None:
    world = cluster(spec("db", instances=None if is_per_node else 1), spec("web", requires="db", after="db"))
    world.run(3 * SEC)
    behave(world, "db", **{obstacle: BROKEN if obstacle == "failures" else True})
    call = world.wait(world.synodctl("a", StartUnits(unit=u("web"), is_waiting=True)), 6 * SEC)
    assert call.status == 1
    assert ("exit-code" if obstacle == "failures" else "unmet condition") in call.answer
    world.run(200 * SEC)
    assert not where(world, "web")
    behave(world, "db", failures=0, is_skipped=False)
    becomes(world, lambda: bool(where(world, "web")), "web runs", 63 * SEC)


@KINDS
def test_the_pauses_grow_to_a_minute(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    break_db(world, 500 * MSEC)
    assert runs(world) == 3
    times = [world.clock.now]
    for count in range(4, 13):
        world.run_until(lambda count=count: runs(world) == count, "another attempt", 70 * SEC)  # type: ignore[misc]
        times.append(world.clock.now)
    assert [(later - earlier + 600 * MSEC) // SEC for earlier, later in pairwise(times)][
        1:
    ] == pytest.approx([2, 4, 8, 16, 32, 60, 60, 60], abs=1)


@KINDS
def test_a_boot_of_another_node_ends_the_pause(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    break_db(world, 70 * SEC)
    behave(world, "db", failures=0)
    world["c"].power_cut()
    world["c"].power_on()
    becomes(world, lambda: where(world, "db") == "b", "db runs", 15 * SEC)


@KINDS
def test_a_change_of_its_files_ends_the_pause(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    break_db(world, 70 * SEC)
    behave(world, "db", failures=0)
    world["b"].reload(world["b"].specs)
    world.run(5 * SEC)
    assert not where(world, "db")
    world["b"].files.edited = (DB,)
    world["b"].reload(world["b"].specs)
    becomes(world, lambda: where(world, "db") == "b", "db runs", 2 * SEC)


@KINDS
def test_a_stop_request_ends_the_retries(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    break_db(world, 20 * SEC)
    behave(world, "db", failures=0)
    assert synodctl(world, "a", StopUnits(unit=DB, is_waiting=True)).status == 0
    world["b"].kill_agent()
    world.run(70 * SEC)
    assert not where(world, "db")


@pytest.mark.parametrize("broken_usec", [0, 20 * SEC])
def test_systemctl_stop_of_an_instance_is_not_undone(broken_usec: int) -> None:
    world = db_on_b(is_per_node=True)
    if broken_usec:
        break_db(world, broken_usec)
        behave(world, "db", failures=0)
    systemctl(world, "b", "stop", "db")
    world.run(30 * SEC)
    world["b"].kill_agent()
    world.run(40 * SEC)
    assert not where(world, "db")


def test_an_instance_that_systemctl_has_started_is_recovered_without_a_quorum() -> None:
    world = cluster(spec("db", instances=None))
    world.run(3 * SEC)
    systemctl(world, "b", "start", "db")
    world["a"].power_cut()
    world["c"].power_cut()
    world.run(20 * SEC)
    world["b"].services.crash(DB)
    becomes(world, lambda: where(world, "db") == "b", "db runs again", 2 * SEC)


@KINDS
def test_a_pause_of_the_cluster_delays_the_recovery(*, is_per_node: bool) -> None:
    world = db_on_b(is_per_node=is_per_node)
    synodctl(world, "a", PauseAll(is_paused=True))
    world["b"].services.finish(DB)
    world.run(20 * SEC)
    assert not where(world, "db")
    synodctl(world, "a", PauseAll(is_paused=False))
    becomes(world, lambda: where(world, "db") == "b", "db runs again", 5 * SEC)


def test_a_node_that_has_used_its_attempts_takes_over_when_no_other_can() -> None:
    world = started(on("db", "b", "c", prefer="b:10"))
    behave(world, "db", "b", failures=2)
    world["b"].services.crash(DB)
    becomes(world, lambda: where(world, "db") == "c", "db moves")
    world["c"].power_cut()
    becomes(world, lambda: where(world, "db") == "b", "db returns")


@pytest.mark.sweep(keep=0)
def test_retries_move_a_healthy_colocated_unit_ever_more_rarely() -> None:
    world = started(spec("ip"), spec("db", colocate_with="ip"))
    break_db(world, 10 * SEC)
    # Each round tries both other nodes. The pauses are 1, 3 and 9 minutes; then the fail counts expire.
    for seconds, expected in (45, 3), (20, 5), (160, 5), (30, 7), (510, 7), (40, 9), (490, 9):
        world.run(seconds * SEC)
        assert runs(world, "ip") == expected
    behave(world, "db", failures=0)
    becomes(world, lambda: where(world, "db") == where(world, "ip"), "db runs", 63 * SEC)


def repair_another_node(world: CheckedWorld) -> NodeName:
    """Let db work on a node that does not run ip, and return that node."""
    name = next(name for name in reversed(world.machines) if name != where(world, "ip"))
    behave(world, "db", name, failures=0)
    return name


@pytest.mark.parametrize("restart_usec", [None, 2 * SEC])
def test_a_follower_that_was_never_up_is_retried_with_its_group(restart_usec: int | None) -> None:
    world = cluster(spec("ip"), spec("db", colocate_with="ip", requires="ip"))
    behave(world, "db", failures=BROKEN, restart_usec=restart_usec)
    world.synodctl("a", StartUnits(unit=DB, is_waiting=False))
    world.run(40 * SEC)
    name = repair_another_node(world)
    becomes(world, lambda: where(world, "db") == where(world, "ip") == name, "both run", 70 * SEC)


@pytest.mark.parametrize("change", ["boot", "files", "undrain", "network", "synodctl", "systemctl"])
def test_a_node_that_has_changed_is_tried_at_once_with_the_group(change: str) -> None:
    world = started(spec("ip"), spec("db", colocate_with="ip"))
    break_db(world, 20 * SEC)
    name = repair_another_node(world)
    if change == "boot":
        world[name].shut_down(is_reboot=True)
    elif change == "files":
        world[name].files.edited = (DB,)
        world[name].reload(world[name].specs)
    elif change == "undrain":
        for is_drained in (True, False):
            synodctl(world, "a", Drain(node=name, is_drained=is_drained))
    elif change == "network":
        world.network.isolate(lambda one: one == name, tuple(world.machines))
        world.run(3 * SEC)
        world.network.heal_all()
    elif change == "synodctl":
        world.synodctl("a", StartUnits(unit=DB, is_waiting=False))
    else:
        world.systemctl(name, "start", DB)
    becomes(world, lambda: where(world, "db") == where(world, "ip") == name, "both run", 10 * SEC)


def test_a_restart_of_an_agent_moves_no_group() -> None:
    world = started(spec("ip"), spec("db", colocate_with="ip"))
    break_db(world, 10 * SEC)
    machine = world[repair_another_node(world)]
    machine.stop_agent()
    world.run(3 * SEC)
    machine.is_agent_wanted = True
    machine.start_agent()
    world.run(10 * SEC)
    assert runs(world, "ip") == 3


def crash_db_repeatedly(world: CheckedWorld, nodes: str, seconds: int) -> None:
    """Let db, which has Restart=, crash every two seconds on these nodes."""
    behave(world, "db", restart_usec=100 * MSEC)
    for _ in range(seconds // 2):
        for name in where(world, "db"):
            if name in nodes:
                world[name].services.crash(DB)
        world.run(2 * SEC)


@pytest.mark.parametrize("choice", [0, 1])
def test_a_restart_loop_that_has_been_everywhere_finds_a_repaired_node(choice: int) -> None:
    world = started(spec("db", prefer="a:100 b:50"))
    crash_db_repeatedly(world, "abc", 150)
    name = "abc".replace(where(world, "db"), "")[choice]
    crash_db_repeatedly(world, "abc".replace(name, ""), 70)
    assert where(world, "db") == name
    before = runs(world)
    world.run(70 * SEC)
    assert runs(world) == before


@pytest.mark.parametrize("follower", ["db", "ip"])
def test_a_restart_loop_moves_colocated_units_only_after_the_long_pauses(follower: str) -> None:
    anchor = "ip" if follower == "db" else "db"
    world = started(spec(anchor), spec(follower, colocate_with=anchor))
    for seconds, expected in (70, 3), (30, 5), (140, 5):
        crash_db_repeatedly(world, "abc", seconds)
        assert runs(world, "ip") == expected


@pytest.mark.parametrize("keys", [{}, {"colocate_with": "ip"}], ids=["alone", "colocated"])
def test_the_restarts_of_systemd_move_a_unit_at_its_limit(keys: dict[str, object]) -> None:
    world = started(spec("ip", prefer="b:10"), spec("db", prefer="b:10", **keys))
    behave(world, "db", restart_usec=100 * MSEC)
    for expected in ("b", "b", "ac"):
        world["b"].services.crash(DB)
        world.run(3 * SEC)
        assert where(world, "db") in tuple(expected)


def test_without_another_node_systemd_goes_on_restarting() -> None:
    world = db_on_b(is_per_node=False)
    behave(world, "db", restart_usec=100 * MSEC)
    for _ in range(8):
        world["b"].services.crash(DB)
        world.run(300 * MSEC)
        assert where(world, "db") == "b"


@KINDS
def test_a_daemon_that_exits_before_the_agent_has_seen_it_up_is_no_batch_unit(*, is_per_node: bool) -> None:
    world = cluster(on("db", "b", instances=None if is_per_node else 1))
    world.run(3 * SEC)
    machine, moved = world["b"], world["b"].moved

    def exit_once(unit: UnitName, old: str, new: str) -> None:
        moved(unit, old, new)
        if (unit, new, runs(world)) == (DB, "active", 1):
            world.clock.after(0, lambda: machine.services.finish(DB))

    machine.moved = exit_once  # type: ignore[method-assign]
    synodctl(world, "a", StartUnits(unit=DB, is_waiting=False))
    world.run(5 * SEC)
    assert (where(world, "db"), runs(world)) == ("b", 2)


@pytest.mark.parametrize("start_usec", [20 * MSEC, 3 * SEC])
@pytest.mark.parametrize("count", [None, 3])
def test_a_role_leaves_an_instance_that_systemd_keeps_restarting(start_usec: int, count: int | None) -> None:
    role = spec("primary", binds_to="db", after="db", colocate_with="db", prefer="b:100")
    world = started(spec("db", instances=count), role)
    home = where(world, "primary")
    behave(world, "db", home, failures=BROKEN, restart_usec=2 * SEC, start_usec=start_usec)
    world[home].services.crash(DB)
    becomes(world, lambda: where(world, "primary") not in ("", home), "the role has moved")


@pytest.mark.parametrize("named", ["db", "app"])
def test_a_unit_is_retried_on_the_node_that_its_follower_needs(named: str) -> None:
    world = started(
        spec("db", prefer="b:100"), spec("app", colocate_with="db"), on("web", "b", colocate_with=named)
    )
    behave(world, "db", "b", failures=BROKEN)
    world["b"].services.crash(DB)
    becomes(world, lambda: where(world, "db") in ("a", "c"), "db has left web behind")
    behave(world, "db", failures=0)
    becomes(world, lambda: where(world, "web") == "b", "web runs", 70 * SEC)


@pytest.mark.parametrize("end", ["finish", "crash"])
def test_the_health_names_one_of_two_instances_that_stays_down(end: str) -> None:
    world = started(on("db", "a", "b", instances=2, when_failed=Reaction.IGNORE))
    getattr(world["b"].services, end)(DB)
    world.run(3 * SEC)
    (problem,) = world.problems(NodeName("c"))
    assert problem.line.startswith("Warning: db.service runs on a; its instance on b has ended")


def test_slow_failures_on_two_nodes_do_not_keep_a_unit_from_the_third() -> None:
    world = started(spec("db", prefer="a:100 b:50", failure_expire_usec=5 * SEC))
    for name in "ab":
        behave(world, "db", name, failures=BROKEN, start_usec=3 * SEC)
    world["a"].services.crash(DB)
    becomes(world, lambda: where(world, "db") == "c", "db runs on the sound node")


def test_a_new_agent_recovers_no_instance_before_the_end_of_a_pause() -> None:
    world = db_on_b(is_per_node=True)
    synodctl(world, "a", PauseAll(is_paused=True))
    world["b"].services.finish(DB)
    world.run(SEC)
    world["b"].kill_agent()
    world.run(5 * SEC)
    assert runs(world) == 1
    synodctl(world, "a", PauseAll(is_paused=False))
    becomes(world, lambda: where(world, "db") == "b", "db is back")


@pytest.mark.sweep(keep=6)
@pytest.mark.parametrize("origin", ["Restart=", "systemctl"])
@pytest.mark.parametrize("then", ["nothing", "stop", "new agent"])
def test_a_restart_that_times_out_at_the_gate_is_made_later(origin: str, then: str) -> None:
    web = spec("web", instances=None, requires="db", after="db", dependency_timeout_usec=5 * SEC)
    world = cluster(on("db", "a"), web)
    behave(world, "web", restart_usec=SEC)
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    behave(world, "db", start_usec=20 * SEC)
    world["a"].services.crash(u("db"))
    world.run(SEC)
    if origin == "systemctl":
        world.systemctl("c", "restart", u("web"))
    else:
        world["c"].services.crash(u("web"))
    world.run(3 * SEC)
    if then == "stop":
        systemctl(world, "c", "stop", "web")
    elif then == "new agent":
        world["c"].kill_agent()
    world.run(30 * SEC)
    assert where(world, "web") == ("ab" if then == "stop" else "abc")


@pytest.mark.sweep(keep=2)
@pytest.mark.parametrize("has_crashed", [False, True])
def test_an_instance_returns_with_its_provider_after_an_unregistered_agent(*, has_crashed: bool) -> None:
    world = cluster(spec("db", instances=None), spec("web", instances=None, requires="db", after="db"))
    world.run(3 * SEC)
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=True)).status == 0
    world.network.isolate(lambda one: one == "c", tuple(world.machines))
    world["c"].kill_agent()
    world.run(10 * SEC)
    if has_crashed:
        world["c"].services.crash(u("web"))
        world.run(SEC)
    world.systemctl("c", "restart", DB)
    world.run(5 * SEC)
    assert where(world, "web") == "ab"
    world["c"].kill_agent()
    world.network.heal_all()
    becomes(world, lambda: where(world, "web") == "abc", "web is back")


@pytest.mark.sweep(keep=0)
def test_a_short_expiry_moves_a_healthy_colocated_unit_no_more_often() -> None:
    """synod-address@.service has FailureExpireSec=20."""
    world = started(spec("ip"), spec("db", colocate_with="ip", failure_expire_usec=20 * SEC))
    break_db(world, 10 * SEC)
    for seconds, expected in (45, 3), (20, 5), (150, 5), (40, 7):
        world.run(seconds * SEC)
        assert runs(world, "ip") == expected
    behave(world, "db", failures=0)
    becomes(world, lambda: where(world, "db") == where(world, "ip"), "db runs", 23 * SEC)


@KINDS
def test_a_skipped_start_is_not_called_a_crash_or_a_failure(*, is_per_node: bool) -> None:
    world = cluster(on("db", "a", "b", instances=None if is_per_node else 1))
    behave(world, "db", is_skipped=True)
    texts = [synodctl(world, "a", StartUnits(unit=DB, is_waiting=True)).answer]
    for _ in range(2):  # down everywhere, and then up on b
        world.run(10 * SEC)
        texts += [problem.line for problem in world.problems(NodeName("c"))]
        texts.append(str(why(node_of(world, "c"), DB)))
        behave(world, "db", "b", is_skipped=False)
    assert where(world, "db") == "b"
    assert all("unmet condition" in text for text in texts)
    texts += [text for _, text, _, _ in world["a"].journal]
    assert not [text for text in texts if "crash" in text or "failed" in text]
