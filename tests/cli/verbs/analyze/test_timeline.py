# SPDX-License-Identifier: LGPL-2.1-or-later
"""Timelines from the history of the real engine in the simulator, which has no journal."""

from dataclasses import replace

import pytest

from synod.agent.history.service import _event
from synod.cli.verbs.analyze.graph import Graph
from synod.cli.verbs.analyze.incident import PastEvent, find_incident
from synod.cli.verbs.analyze.picture import render
from synod.cli.verbs.analyze.timeline import Timeline, build_timeline
from synod.engine.protocol import requests
from synod.engine.status.cluster import list_dependencies
from synod.model.commands import TicketVerb
from tests.scenarios.helpers import SEC, node_of, spec, synodctl, systemctl, u
from tests.scenarios.status.test_history import DB, WEB, RecordingWorld


def last_timeline(world: RecordingWorld) -> Timeline:
    world.run(15 * SEC)
    history = [PastEvent.from_data(_event(record)) for record in world.recorders["c"].take()[0]]
    incident = find_incident(history, [one for one in history if one.kind == "unit-started"][-1])
    assert incident.is_complete
    return build_timeline(incident, {}, Graph.from_data(list_dependencies(node_of(world, "c"))))


def started() -> RecordingWorld:
    world = RecordingWorld(DB, WEB)
    systemctl(world, "b", "start", "web")
    world.run(3 * SEC)
    return world


def test_a_start_begins_with_its_own_request() -> None:
    world = started()
    systemctl(world, "a", "stop", "db")
    systemctl(world, "c", "stop", "web")
    before = world.clock.now
    systemctl(world, "b", "start", "web")
    timeline = last_timeline(world)
    assert before < timeline.begin < timeline.chain[-1].begin
    assert [(one.unit, one.node) for one in timeline.chain] == [(u("web"), "c"), (u("db"), "a")]


def test_a_start_begins_with_the_grant_of_its_ticket() -> None:
    world = RecordingWorld(spec("db", tickets=("site",)))
    for verb in (TicketVerb.GRANT, TicketVerb.REVOKE, TicketVerb.GRANT):
        world.run(3 * SEC)
        before = world.clock.now
        synodctl(world, "b", requests.TicketRequest(ticket="site", verb=verb))
        if node_of(world, "b").state.rows[u("db")].desired is None:
            systemctl(world, "b", "start", "db")
    timeline = last_timeline(world)
    assert timeline.cause == "grant of the ticket site"
    assert before < timeline.begin < timeline.end


def test_an_earlier_move_with_the_same_cause_is_left_out() -> None:
    world = started()
    for node in "bab":
        world.run(3 * SEC)
        before = world.clock.now
        synodctl(world, "b", requests.MoveTo(unit=u("db"), node=node, is_waiting=True))
    timeline = last_timeline(world)
    assert before < timeline.begin < timeline.end
    assert [one.name for one in timeline.phases] == ["stop", "start"]


@pytest.mark.parametrize(("seconds", "is_restart"), [(5, True), (86400, False)])
def test_without_a_cause_only_a_recent_stop_belongs_to_a_start(seconds: int, is_restart: bool) -> None:
    last = PastEvent.from_data(_event(started().recorders["c"].take()[0][-1]))
    stop = replace(last, kind="unit-stopped", cause="")
    start = replace(stop, kind="unit-started", index=stop.index + 1, time=stop.time + seconds * SEC)
    assert (stop in find_incident([stop, start], start).changes) == is_restart


def test_a_failover_without_journals_says_what_it_lacks() -> None:
    world = started()
    world["a"].power_cut()
    timeline = last_timeline(world)
    assert [one.name for one in timeline.phases] == ["fence", "stop", "start"]
    assert "No journal says when a fell silent; the outage began earlier." in render(timeline)
