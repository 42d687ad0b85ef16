# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tests the checkers with mutated engines: each mutation must violate the expected invariant."""

from collections.abc import Callable

import pytest

from mutants.liveness import (
    fences_members_that_block_nobody,
    fences_without_the_waits,
    gives_turns_back_unused,
    keeps_the_watchdog_in_a_pause,
    keeps_the_watchdog_when_the_quorum_ends,
    overlooks_outages_from_before_its_start,
    starts_nothing,
    takes_no_stop_for_a_request,
)
from mutants.safety import (
    acts_on_the_replay,
    answers_barriers_at_once,
    answers_leases_unconfirmed,
    arms_no_watchdog,
    believes_devices_that_fail,
    boots_over_what_was_said,
    commits_alone,
    counts_a_silent_node_as_stopped,
    counts_leases_from_the_answer,
    counts_the_deadline_from_now,
    disarms_after_a_failed_stop_command,
    ends_anchored_grants_by_the_lease,
    ends_leases_early,
    exports_before_the_unit_is_up,
    forgets_an_instance_that_runs,
    forgets_that_a_grant_exists,
    forgets_the_revision_of_a_request,
    judges_before_it_knows,
    keeps_grants_over_a_reboot,
    keeps_no_order_of_its_own,
    leaves_the_data_behind,
    never_stops_bound_units,
    opens_gates_before_providers_are_up,
    releases_before_the_cgroup_is_empty,
    relies_on_anchors_that_the_log_lacks,
    renews_for_children_without_a_leader,
    serves_barriers_without_waiting,
    starts_before_any_unordered_provider,
    starts_beside_what_conflicts,
    syncs_nothing,
    takes_a_kill_for_the_end,
    takes_any_instance_for_enough,
    takes_every_stop_for_a_request,
    takes_providers_for_up,
    takes_suspicion_for_a_proof,
    uses_grants_that_it_has_given_up,
    waits_for_no_earlier_start,
    waits_for_no_later_stop,
    waits_for_no_turn,
)
from simtest.core.violation import StuckError, ViolationError
from synod.base.usec import Usec
from synod.engine.protocol.requests import StopUnits
from synod.model.commands import Desired
from tests.scenarios.cluster.test_lag import grant_arrives_before_its_end
from tests.scenarios.fencing.test_forced_stops import process_survives_the_kill
from tests.scenarios.fencing.test_lockspaces import member_stays_without_its_agent
from tests.scenarios.helpers import MSEC, SEC, Order, behave, cluster, on, systemctl, u, where
from tests.tools.simtest.checks.scenarios import (
    Patch,
    a_holder_whose_agent_is_frozen,
    a_node_returns_during_an_outage,
    agent_restarts_while_another_node_hangs,
    all_but_the_holder_shut_down,
    boot_after_a_stop,
    confirmed_power_loss_of_an_unattended_provider,
    crash_of_a_provider,
    crash_of_a_provider_while_calls_are_refused,
    device_fails,
    fuzz_runs,
    holder_is_cut_off,
    holder_is_cut_off_in_a_pause,
    holder_is_cut_off_while_it_stops_slowly,
    late_reports_about_an_instance,
    leader_stands_still,
    one_after_the_other,
    parent_and_child_are_cut_off,
    power_loss_of_a_provider,
    power_loss_of_the_node_with_the_data,
    reboots_of_a_node_that_lost_its_unit,
    request_in_a_minority,
    start_after_a_crash,
    start_and_stop,
    start_and_stop_with_a_choice,
    start_of_a_unit_with_a_later_provider_and_another,
    start_that_needs_two_instances,
    start_while_an_earlier_one_starts,
    start_without_a_provider_that_it_requires,
    stop_after_a_disk_was_broken,
    stop_command_fails_on_a_node_that_is_cut_off,
    stop_of_what_moves_by_starting_first,
    stop_that_comes_last,
    stop_while_a_later_one_restarts,
    stop_while_the_agent_starts,
    stop_with_processes_left,
    stop_without_a_quorum_that_others_overtake,
    the_only_possible_holder_is_cut_off,
    two_that_take_turns,
    web_on_b_and_db_on_a,
)

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0), pytest.mark.usefixtures("no_traces")]


@pytest.mark.parametrize(
    ("mutate", "run", "found"),
    [
        (answers_barriers_at_once, start_and_stop, "I3 stop"),
        (answers_barriers_at_once, stop_of_what_moves_by_starting_first, "I3 stop"),
        (serves_barriers_without_waiting, start_and_stop, "I3 stop"),
        (opens_gates_before_providers_are_up, start_after_a_crash, "I3 start"),
        (takes_providers_for_up, start_and_stop, "I3 start"),
        (exports_before_the_unit_is_up, start_and_stop, "I3 start"),
        (waits_for_no_earlier_start, start_while_an_earlier_one_starts, "I3 start: .* before"),
        (waits_for_no_later_stop, stop_while_a_later_one_restarts, "I3 stop: .* before"),
        (keeps_no_order_of_its_own, stop_that_comes_last, "I3 stop: web.* before db"),
        (waits_for_no_turn, two_that_take_turns, "I3 turn"),
        (gives_turns_back_unused, two_that_take_turns, "flood"),
        (takes_any_instance_for_enough, start_that_needs_two_instances, r"I3 start: .*\+2"),
        (takes_providers_for_up, start_and_stop_with_a_choice, "I8 start: .* any"),
        (answers_barriers_at_once, start_and_stop_with_a_choice, "I3 stop"),
        (starts_beside_what_conflicts, one_after_the_other, "I1 conflict"),
        (releases_before_the_cgroup_is_empty, stop_with_processes_left, "I[12] "),
        (keeps_grants_over_a_reboot, reboots_of_a_node_that_lost_its_unit, "I[12] "),
        (forgets_that_a_grant_exists, stop_with_processes_left, "I[12] "),
        (never_stops_bound_units, crash_of_a_provider, "I8 bound"),
        (never_stops_bound_units, crash_of_a_provider_while_calls_are_refused, "I8 bound"),
        (never_stops_bound_units, power_loss_of_a_provider, "I8 bound"),
        (never_stops_bound_units, confirmed_power_loss_of_an_unattended_provider, "I8 bound"),
        (takes_providers_for_up, start_without_a_provider_that_it_requires, "I8 start"),
        (
            starts_before_any_unordered_provider,
            start_of_a_unit_with_a_later_provider_and_another,
            "I8 start: web.* while db",
        ),
        (ends_leases_early, holder_is_cut_off_while_it_stops_slowly, "I2 lease"),
        (counts_a_silent_node_as_stopped, holder_is_cut_off, "I2 grant"),
        (answers_leases_unconfirmed, leader_stands_still, "lease: . of term"),
        (counts_leases_from_the_answer, start_and_stop, "lease: the lease of"),
        (arms_no_watchdog, start_and_stop, "I2 watchdog"),
        (relies_on_anchors_that_the_log_lacks, the_only_possible_holder_is_cut_off, "I2 watchdog"),
        (ends_anchored_grants_by_the_lease, the_only_possible_holder_is_cut_off, "I2 grant"),
        (counts_the_deadline_from_now, start_and_stop, "I2 watchdog"),
        (believes_devices_that_fail, device_fails, "I2 grant"),
        (
            forgets_the_revision_of_a_request,
            stop_without_a_quorum_that_others_overtake,
            "desired state: a late request",
        ),
        (boots_over_what_was_said, boot_after_a_stop, "desired state: a boot"),
        (takes_every_stop_for_a_request, stop_with_processes_left, "desired state: unrequested stop"),
        (keeps_the_watchdog_in_a_pause, holder_is_cut_off_in_a_pause, "pause: "),
        (keeps_the_watchdog_when_the_quorum_ends, all_but_the_holder_shut_down, "departure: "),
        (disarms_after_a_failed_stop_command, stop_command_fails_on_a_node_that_is_cut_off, "I2 watchdog"),
        (takes_a_kill_for_the_end, process_survives_the_kill, "I[12] "),
        (renews_for_children_without_a_leader, parent_and_child_are_cut_off, "lease: no leader"),
        (fences_without_the_waits, agent_restarts_while_another_node_hangs, "I10 healthy"),
        (fences_members_that_block_nobody, member_stays_without_its_agent, "I10 healthy"),
        (forgets_an_instance_that_runs, late_reports_about_an_instance, "I2 grant"),
        (leaves_the_data_behind, power_loss_of_the_node_with_the_data, "I12 data"),
        (uses_grants_that_it_has_given_up, grant_arrives_before_its_end, "I2 grant"),
        (syncs_nothing, start_and_stop, "I7 minority"),
        (commits_alone, request_in_a_minority, "I7 minority"),
        (takes_suspicion_for_a_proof, a_holder_whose_agent_is_frozen, "I[12] "),
        (overlooks_outages_from_before_its_start, a_node_returns_during_an_outage, "L3 health: c reports"),
        (takes_no_stop_for_a_request, stop_after_a_disk_was_broken, "L2 stopped"),
    ],
)
def test_a_wrong_engine_is_caught(
    monkeypatch: Patch, mutate: Callable[[Patch], None], run: Callable[[], None], found: str
) -> None:
    run()  # the right engine breaks nothing
    mutate(monkeypatch)
    with pytest.raises(ViolationError, match=f"^{found}"):
        run()


def test_an_engine_that_judges_before_it_knows_loses_a_stop(monkeypatch: Patch) -> None:
    assert stop_while_the_agent_starts() is Desired.STOPPED
    judges_before_it_knows(monkeypatch)
    assert stop_while_the_agent_starts() is Desired.STARTED


def test_an_engine_that_acts_on_the_replay_is_caught(monkeypatch: Patch) -> None:
    def play_all() -> None:
        for seed in range(200):
            try:
                fuzz_runs(seed)()
            except AssertionError as error:
                if "the log wrongly lists" not in str(error):  # a harmless effect of the same defect
                    raise

    acts_on_the_replay(monkeypatch)
    with pytest.raises(AssertionError, match=r"^I\d|runs on .* granted to"):
        play_all()


def test_a_stop_cannot_wait_for_the_news_of_an_instance_that_has_just_lost_its_power() -> None:
    """The instance that stops has come up after the loss of the other one."""
    world = cluster(on("db", "a", "b", instances=None), on("web", "c", requires="db", after="db"))
    world.run(3 * SEC)
    systemctl(world, "c", "start", "web")
    systemctl(world, "b", "stop", "db")
    world["a"].power_cut()
    systemctl(world, "b", "start", "db")
    systemctl(world, "b", "stop", "db")
    assert (where(world, "db"), where(world, "web")) == ("", "c")  # as if the loss had come last


def test_a_node_that_is_cut_off_cannot_know_of_a_stop_that_has_passed_its_barrier_by() -> None:
    """Restart= may restart a dependent on a node that the barrier could not reach."""
    world = cluster(on("db", "a"), on("web", "b", requires="db", after="db", instances=None))
    behave(world, "web", restart_usec=100 * MSEC)
    world.run(3 * SEC)
    systemctl(world, "b", "start", "web")
    behave(world, "db", stop_usec=2 * SEC)
    world.network.isolate(lambda name: name == "b", tuple(world.machines))
    for verb in ("stop", "restart"):
        world.systemctl("a", verb, u("db"))
        world.run(200 * MSEC)
    world["b"].services.crash(u("web"))
    world.run(500 * MSEC)
    assert (where(world, "db"), where(world, "web")) == ("", "b")


def test_a_gate_may_open_beside_an_earlier_start_of_the_same_node(monkeypatch: Patch) -> None:
    """PID 1 orders the two."""
    waits_for_no_earlier_start(monkeypatch)
    world = cluster(on("db", "a"), on("web", "a", after="db"))
    behave(world, "db", start_usec=SEC)
    world.run(3 * SEC)
    order = Order(world)
    world.systemctl("a", "start", u("db"))
    world.run(400 * MSEC)
    systemctl(world, "a", "start", "web")
    assert order.index("db active") < order.index("web activating")


def test_no_start_waits_for_an_earlier_one_that_goes_down_with_another() -> None:
    """On one node, the stop job would take the place of that start."""
    db, web = on("db", "a", stop_propagated_from="disk"), on("web", "b", after="db", instances=None)
    world = cluster(on("disk", "c"), db, web)
    behave(world, "db", start_usec=2 * SEC)
    world.run(3 * SEC)
    systemctl(world, "c", "start", "disk")
    order = Order(world)
    world.systemctl("a", "start", u("db"))
    world.run(400 * MSEC)
    start = world.systemctl("b", "start", u("web"))
    world.run(100 * MSEC)
    world.synodctl("c", StopUnits(unit=u("disk"), is_waiting=False))
    assert world.wait(start).status == 0
    assert "db active a" not in order.lines


def test_an_engine_that_does_nothing_is_caught(monkeypatch: Patch) -> None:
    starts_nothing(monkeypatch)
    world = web_on_b_and_db_on_a()
    with pytest.raises(StuckError):
        world.wait(world.systemctl("c", "start", u("web")), Usec(60 * SEC))
