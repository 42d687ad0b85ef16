# SPDX-License-Identifier: LGPL-2.1-or-later
"""A reader gets each event once and in order, or is told of a gap (synod-events(7))."""

from synod.engine.protocol.requests import Commit, ConfirmOff, Leave, MoveTo, Remove, TicketRequest
from synod.engine.status.event_history import EVENTS_MAX
from synod.log.protocol.effects import Committed
from synod.model.commands import Alarm, AlarmKind, SetTicket, TicketVerb
from synod.model.encoding import encode_command
from tests.scenarios.cluster.test_snapshots import cut_off, talk
from tests.scenarios.helpers import SEC, becomes, node_of, on, spec, synodctl, systemctl, u, where
from tests.scenarios.status.event_world import EventWorld, Reader

DB = spec("db", prefer="c:10 b:5")
FROM_THE_LOG = ("node", "unit", "ticket", "alarm", "gap")
TAKEOVER = [
    "node-lost c",
    "node-fenced c lease",
    "unit-stopped db.service c fenced",
    "unit-moved db.service c b",
    "unit-started db.service b",
]


def running_db(nodes: str = "abc") -> EventWorld:
    world = EventWorld(DB, nodes=nodes)
    systemctl(world, "a", "start", "db")
    world.run(SEC)
    return world


def fill(world: EventWorld, node: str, count: int) -> None:
    """Apply entries with one event each to a single node. The world must not run afterwards."""
    state = node_of(world, node).state
    for index in range(state.applied + 1, state.applied + count + 1):
        payload = encode_command(SetTicket(ticket=f"t{index}", verb=TicketVerb.GRANT, at_usec=0))
        entry = Committed(index=index, term=1, req=None, payload=payload, duplicate=False)
        world.histories[node].apply_entry(state, entry)


def test_a_takeover_is_reported_once_although_the_agent_restarts_after_each_step() -> None:
    world = running_db("abcde")
    steady, disturbed = Reader(world, "a"), Reader(world, "e")
    world["c"].power_cut()
    for line in TAKEOVER[:2] + TAKEOVER[-1:]:
        world.run_until(lambda: line in disturbed.lines(), line)  # noqa: B023
        world["e"].kill_agent()
        world.run(SEC)
    world.run(5 * SEC)
    assert steady.lines(FROM_THE_LOG) == disturbed.lines(FROM_THE_LOG) == TAKEOVER
    for done, event in enumerate((one for one in steady.events if one.index), 1):
        assert Reader(world, "e", event.cursor).lines(FROM_THE_LOG) == TAKEOVER[done:]


def test_a_second_proof_is_no_second_event_and_a_child_has_the_same_events() -> None:
    world = running_db("abcdefg")
    child = next(name for name in "defg" if node_of(world, name).view.is_child)
    reader = Reader(world, child)
    world["c"].power_cut()
    becomes(world, lambda: where(world, "db") == "b", "the takeover")
    assert synodctl(world, "a", ConfirmOff(node="c")).status == 0
    world["c"].power_on()
    world.run(10 * SEC)
    assert reader.lines(FROM_THE_LOG) == [*TAKEOVER, "node-joined c new"]


def test_a_node_that_boots_again_before_it_is_missed_was_lost_and_fenced() -> None:
    world = EventWorld()
    reader = Reader(world, "a")
    world["c"].power_cut()
    world["c"].power_on()
    world.run(10 * SEC)
    assert reader.lines() == ["node-lost c", "node-fenced c reboot", "node-joined c new"]


def test_planned_departures_are_no_losses() -> None:
    world = EventWorld()
    reader = Reader(world, "a")
    world["c"].stop_agent()
    world.run(5 * SEC)
    world["c"].start_agent()
    world.run(3 * SEC)
    world["c"].shut_down(is_reboot=True)
    world.run(20 * SEC)
    assert synodctl(world, "c", Leave()).status == 0
    world.run(5 * SEC)
    assert synodctl(world, "a", Remove(node="c")).status == 0
    assert reader.lines("node") == [
        "node-unmanaged c",
        "node-joined c returned",
        "node-leaving c",
        "node-joined c new",
        "node-leaving c",
        "node-left c",
    ]


def test_a_failure_a_move_and_a_stop() -> None:
    world = running_db()
    reader = Reader(world, "a")
    world["c"].services.crash(u("db"))
    world.run(3 * SEC)
    assert synodctl(world, "a", MoveTo(unit=u("db"), node="a", is_waiting=True)).status == 0
    world.run(SEC)
    systemctl(world, "a", "stop", "db")
    world.run(SEC)
    assert reader.lines() == [
        "unit-stopped db.service c failed",
        "unit-failed db.service c",
        "unit-started db.service c",
        "unit-stopped db.service c inactive",
        "unit-moved db.service c a",
        "unit-started db.service a",
        "unit-stopped db.service a inactive",
    ]


def test_an_expired_lease_does_not_report_a_per_node_unit_as_stopped() -> None:
    world = EventWorld(DB, on("cache", "c", instances=None))
    systemctl(world, "a", "start", "db")
    world.run(SEC)
    reader = Reader(world, "a")
    systemctl(world, "c", "start", "cache")
    world.run(SEC)
    cut_off(world, "c")
    world.run(15 * SEC)
    assert where(world, "cache") == "c"
    assert reader.lines() == ["unit-started cache.service c", *TAKEOVER]


def test_tickets_and_alarms_are_reported_when_they_change() -> None:
    world = EventWorld(DB)
    reader = Reader(world, "b")
    for verb in (TicketVerb.GRANT, TicketVerb.GRANT, TicketVerb.STANDBY):
        synodctl(world, "a", TicketRequest(ticket="north", verb=verb, at_usec=1))
    synodctl(world, "a", Commit(command=Alarm(node="a", unit=u("db"), text="x", kind=AlarmKind.ROGUE)))
    world.run(SEC)
    assert reader.lines() == [
        "ticket-changed north granted",
        "ticket-changed north standby",
        "alarm-raised db.service a rogue",
        "alarm-cleared db.service a rogue",
    ]


def test_only_the_minority_reports_a_lost_quorum() -> None:
    world = EventWorld()
    alone, other = Reader(world, "a"), Reader(world, "b")
    cut_off(world, "a")
    world.run_until(lambda: bool(other.lines()) and bool(alone.lines()), "both sides notice")
    assert Reader(world, "a").lines() == ["quorum-lost"]
    world.network.heal_all()
    world.run(5 * SEC)
    leader = node_of(world, "b").log_core.leader
    assert alone.lines(("quorum", "leader")) == ["quorum-lost", f"quorum-regained {leader}"]
    assert other.lines(("quorum", "leader")) == [f"leader-changed {leader}"]


def test_a_reader_that_begins_during_a_replay_gets_no_old_event() -> None:
    world = running_db()
    old = world.histories["b"]
    world["b"].kill_agent()
    world.run_until(lambda: world.histories["b"] is not old, "the next agent")
    reader = Reader(world, "b")
    assert not node_of(world, "b").view.is_registered
    world.run(3 * SEC)
    systemctl(world, "c", "stop", "db")
    world.run(SEC)
    assert reader.lines() == ["unit-stopped db.service c inactive"]


def test_a_snapshot_is_a_gap_and_a_compaction_only_after_a_restart() -> None:
    world = EventWorld(DB, is_compacting=True)
    behind, start = Reader(world, "c"), Reader(world, "b").cursor
    cut_off(world, "c")
    world.run(3 * SEC)
    talk(world, "a")
    world.network.heal_all()
    world.run(5 * SEC)
    assert behind.lines("gap") == ["gap"]
    current = Reader(world, "b", start)
    world["b"].kill_agent()
    world.run(3 * SEC)
    assert current.lines("gap") == []
    assert Reader(world, "b", start).lines("gap") == ["gap"]


def test_a_cursor_of_a_dropped_event_or_of_another_cluster_is_a_gap() -> None:
    world = EventWorld(nodes="a")
    just_in_time, late = Reader(world, "a"), Reader(world, "a")
    fill(world, "a", EVENTS_MAX)
    assert len(just_in_time.lines()) == EVENTS_MAX
    fill(world, "a", 1)
    assert late.lines() == ["gap", *just_in_time.lines()[1:]]
    assert Reader(world, "a", "other:99999:0:a").lines() == late.lines()
