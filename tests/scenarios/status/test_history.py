# SPDX-License-Identifier: LGPL-2.1-or-later
"""The causes and requesters that the history gives to the events of the real engine."""

from typing import Any

import pytest

from synod.agent.history.recorder import Recorder
from synod.agent.history.store import Precision
from synod.engine.node import Node
from synod.engine.protocol import requests
from synod.model.commands import RecordRequest, TicketVerb
from tests.scenarios.helpers import SEC, behave, on, spec, synodctl, systemctl, u
from tests.scenarios.status.event_world import EventWorld

DB = spec("db", prefer="a:10 b:5")
WEB = on("web", "c", requires="db", after="db")


class RecordingWorld(EventWorld):
    def __init__(self, *specs: Any) -> None:
        self.recorders: dict[str, Recorder] = {}
        super().__init__(*specs)

    def _observed_node(self, **arguments: Any) -> Node:
        node = super()._observed_node(**arguments)
        self.recorders[node.view.me] = Recorder(node, self.histories[node.view.me], lambda: self.clock.now)
        return node

    def ask(self, request: requests.Request, verb: str, subject: str) -> None:
        """Send a request of alice and its record, as the agent of b does."""
        record = RecordRequest(node="b", user="alice", verb=verb, subject=subject, text=verb)
        self.synodctl("b", request)
        synodctl(self, "b", requests.Commit(command=record))

    def lines(self, seconds: int = 3) -> set[str]:
        """Describe the requests and the events of units that c has recorded since the last call."""
        self.run(seconds * SEC)
        return {
            f"{one.kind} {one.unit or one.node}|{one.cause}|{one.requester}".replace(".service", "")
            for one in self.recorders["c"].take()[0]
            if one.kind.startswith(("unit-s", "request"))
        }


def running(*specs: Any) -> RecordingWorld:
    world = RecordingWorld(*specs or (DB, WEB))
    synodctl(world, "b", requests.StartUnits(unit=u("web"), is_waiting=True, user="bob"))
    assert world.lines() == {
        "request web||bob@b",
        "unit-started db|request to start web|bob@b",
        "unit-started web|request to start web|bob@b",
    }
    return world


def interrupted(cause: str, *units: str) -> set[str]:
    return {f"unit-{kind} {unit}|{cause}" for kind in ("stopped", "started") for unit in units}


def test_a_dependent_unit_stops_and_returns_for_the_requests_about_its_provider() -> None:
    world = running()
    for node, verb, kind in (("a", "stop", "stopped"), ("c", "start", "started")):
        systemctl(world, node, verb, "db")
        effects = {f"unit-{kind} {unit}|request to {verb} db|{node}" for unit in ("db", "web")}
        assert world.lines() == {f"request db|job of systemd|{node}", *effects}


@pytest.mark.parametrize(
    ("request_", "verb", "subject", "cause"),
    [
        (requests.Drain(node="a", is_drained=True), "drain", "a", "drain of a"),
        (requests.MoveTo(unit=u("db"), node="b"), "move", "db.service", "move of db to b"),
    ],
)
def test_a_move_names_its_user(request_: requests.Request, verb: str, subject: str, cause: str) -> None:
    world = running()
    behave(world, "db", start_usec=SEC)  # a stop of web for less than 0.1 s would not be reported
    world.ask(request_, verb, subject)
    line = f"request {subject.removesuffix('.service')}||alice@b"
    assert world.lines() == {line, *interrupted(f"{cause}|alice@b", "db", "web")}


def test_a_takeover_is_not_attributed_to_the_user_who_started_the_unit() -> None:
    world = running(DB, on("web", "c", binds_to="db", after="db"))
    world["a"].power_cut()
    assert world.lines(20) == interrupted("loss of a|", "db", "web")


def test_a_provider_that_returns_without_a_stop_does_not_pass_on_the_cause_of_its_old_start() -> None:
    world = running(on("db", "a"), on("web", "c", binds_to="db", after="db"))
    world.network.isolate(lambda name: name == "a", tuple(world.machines))
    world.run_until(lambda: not world.active(u("web")), "web stops")
    world.run(SEC // 5)
    world.network.heal_all()
    assert world.lines(10) == {"unit-stopped web|loss of a|", "unit-started web|db is available again|"}


def test_a_start_after_an_undrain_is_not_attributed_to_the_drain() -> None:
    world = running()
    world.ask(requests.Drain(node="c", is_drained=True), "drain", "c")
    assert "unit-stopped web|drain of c|alice@b" in world.lines()
    world.ask(requests.Drain(node="c", is_drained=False), "undrain", "c")
    assert "unit-started web|c is available again|" in world.lines()


def test_a_ticket_is_the_cause_of_a_stop_and_of_the_next_start() -> None:
    world = RecordingWorld(spec("db", tickets=("t",)))
    synodctl(world, "a", requests.TicketRequest(ticket="t", verb=TicketVerb.GRANT, at_usec=0))
    systemctl(world, "a", "start", "db")
    world.lines()
    for verb, line in ((TicketVerb.REVOKE, "stopped db|lack"), (TicketVerb.GRANT, "started db|grant")):
        world.ask(requests.TicketRequest(ticket="t", verb=verb, at_usec=0), "ticket", "t")
        assert f"unit-{line} of the ticket t|alice@b" in world.lines()


def test_only_the_leader_has_the_exact_time_and_a_node_that_was_off_has_an_upper_bound() -> None:
    world = RecordingWorld(DB)
    world["c"].power_cut()
    systemctl(world, "b", "start", "db")
    world["c"].power_on()
    world.run(10 * SEC)
    taken = [world.recorders[node].take() for node in "abc"]
    records = [one for records, _ in taken for one in records if one.kind == "request"]
    assert [one.precision for one in records] == [Precision.EXACT, Precision.FOLLOWER, Precision.REPLAY]
    assert len({(one.entry, one.place) for one in records}) == 1
    assert [[span.after for span in spans] for _, spans in taken] == [[0]] * 3
