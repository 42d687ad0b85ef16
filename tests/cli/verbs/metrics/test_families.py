# SPDX-License-Identifier: LGPL-2.1-or-later
"""The metrics of nodes in the simulator, from the engine to the text that Prometheus reads."""

import json
import re
from typing import Any

from prometheus_client import generate_latest

from simtest.sites.world import SiteWorld
from simtest.world import CheckedWorld
from synod.api.replies import AlarmInfo, Metrics
from synod.cli.verbs.metrics.families import HELP, PREFIX, Scrape
from synod.engine.protocol.requests import PauseAll, ResetFailures
from synod.engine.status.cluster import status
from synod.engine.status.measurements import describe_measurements
from synod.model.sites.operations import CreateTicket, GrantTicket
from synod.model.sites.registry import Settings
from tests.api.examples import complete
from tests.paths import ROOT
from tests.scenarios.helpers import SEC, becomes, cluster, node_of, spec, synodctl, systemctl, u, where
from tests.test_man import bold, section, terms

ALERTS = ROOT / "packaging/tree/usr/share/synod/prometheus/alerts.yml"
FENCINGS = 'fencings_total{node="b",proof="lease"}'


def reply(world: CheckedWorld, name: str) -> dict[str, Any]:
    node = node_of(world, name)
    host = {"version": "1", "log": "embedded", "certificate_expires": SEC, "watchdog": node.watchdog_state}
    data = status(node) | host | describe_measurements(node, node.view.now)
    return complete(Metrics, json.loads(json.dumps(data)))


def samples(world: CheckedWorld, name: str, start: str = "") -> dict[str, float]:
    text = generate_latest(Scrape(reply(world, name))).decode()
    return {key: float(value) for key, value in re.findall(rf"^{PREFIX}({start}\S*) (\S+)$", text, re.M)}


def described(title: str) -> set[str]:
    return {name.removeprefix(PREFIX) for name in bold(" ".join(terms(section("synod-exporter.8", title))))}


def db_on_b() -> CheckedWorld:
    world = cluster(spec("db", prefer="b:100 c:10"))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    return world


def test_a_failover_and_the_replay_of_its_entries() -> None:
    world = db_on_b()
    well = {"health": 0, "votes": 3, "tolerated_voter_losses": 1, FENCINGS: 0, "lease_stop_age_seconds": 2}
    assert well.items() <= samples(world, "a").items()
    assert 0 < samples(world, "a")["lease_age_seconds"] < 0.6
    world["b"].power_cut()
    becomes(world, lambda: 'node_state{node="b",role="voter",state="lost"}' in samples(world, "a"), "lost")
    assert samples(world, "a", "unit") == {
        'unit_health{unit="db.service"}': 2,
        'unit_desired_started{unit="db.service"}': 1,
        'unit_state{node="b",state="unknown",unit="db.service"}': 1,
    }
    becomes(world, lambda: where(world, "db") == "c", "db runs on c")
    assert samples(world, "a", "unit_state") == {'unit_state{node="c",state="active",unit="db.service"}': 1}
    assert {"health": 1, "votes": 2, FENCINGS: 1}.items() <= samples(world, "a").items()
    old = world["a"].agent
    world["a"].stop_agent(is_restart=True)
    world.run_until(lambda: world["a"].agent not in (None, old), "a new agent runs", 30 * SEC)
    world.run_until(lambda: node_of(world, "a").log_core.quorate, "it has a quorum", 30 * SEC)
    assert samples(world, "a", "(?:state_current|health|unit|node)") == {"state_current": 0}
    world.run(3 * SEC)
    assert {"state_current": 1, FENCINGS: 0}.items() <= samples(world, "a").items()


def test_a_node_without_a_quorum_reports_only_the_metrics_of_the_node() -> None:
    world = db_on_b()
    world.network.isolate("c".__eq__, tuple(world.machines))
    world.run(4 * SEC)
    found = samples(world, "c")
    assert {"up": 1, "quorate": 0, "health": 2, "votes": 1}.items() <= found.items()
    assert found["lease_age_seconds"] > 3
    names = {re.sub(r"{.*|_(bucket|sum|count)\b", "", key) for key in found}
    assert names == described("METRICS OF THE NODE")


def test_a_fail_count_lasts_until_it_is_reset() -> None:
    world = db_on_b()
    world["b"].services.crash(u("db"))
    world.run(3 * SEC)
    assert samples(world, "a", "unit_failures") == {'unit_failures{node="b",unit="db.service"}': 1}
    synodctl(world, "a", ResetFailures(units=()))
    assert samples(world, "a", "unit_failures") == {}


def test_the_duration_of_a_commit_includes_its_retries() -> None:
    world = db_on_b()
    world.run(SEC)
    before = samples(world, "c", "commit")
    world.network.isolate("c".__eq__, tuple(world.machines))
    call = world.synodctl("c", PauseAll(is_paused=False))
    world.run(SEC * 3 // 10)
    world.network.heal_all()
    assert world.wait(call).status == 0
    added = {key.rpartition("_")[2]: now - before[key] for key, now in samples(world, "c", "commit").items()}
    assert (added["count"], added['bucket{le="0.25"}'], added['bucket{le="2.5"}']) == (1, 0, 1)
    assert 0.3 < added["sum"] < 2.5


def test_an_isolated_site_names_no_holder_of_a_ticket() -> None:
    sites = SiteWorld(0, {"north": "a", "south": "d", "arbitrator": "z"}, [spec("db", tickets=("t",))])
    sites.form()
    sites.ask("north", CreateTicket(ticket="t", settings=Settings(expiry_usec=10 * SEC)))
    sites.ask("north", GrantTicket(ticket="t", site="north"))
    sites.run(3 * SEC)
    revoked = {'ticket_state{state="revoked",ticket="t"}': 1}
    assert samples(sites["south"], "d", "ticket") == revoked | {'ticket_holder{site="north",ticket="t"}': 1}
    sites.network.isolate("south")
    sites.run(15 * SEC)
    assert samples(sites["south"], "d", "ticket") == revoked
    assert samples(sites["south"], "d")['site_reachable{site="north"}'] == 0


def test_acknowledged_alarms_are_not_counted() -> None:
    alarms = [{"kind": "rogue", "acknowledged": is_known} for is_known in (False, True, False)]
    scrape = Scrape(reply(cluster(nodes="a"), "a") | {"alarms": complete(list[AlarmInfo], alarms)})
    assert scrape.get_sample_value("synod_alarms", {"kind": "rogue"}) == 2


def test_the_manual_and_the_rules_agree_with_the_metrics() -> None:
    rules = ALERTS.read_text()
    assert described("METRICS OF THE NODE") | described("METRICS OF THE CLUSTER") == set(HELP)
    assert described("ALERTS") == set(re.findall(r"alert: (\w+)", rules))
    assert set(re.findall(r"synod_(\w+?)(?:_bucket)?\b", rules)) <= set(HELP)
