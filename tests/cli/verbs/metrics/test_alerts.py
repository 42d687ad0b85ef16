# SPDX-License-Identifier: LGPL-2.1-or-later
"""promtool checks the metrics, and runs a unit test of each alert rule. Only ``make check-full`` has it."""

import json
import re
import subprocess
from pathlib import Path

import pytest
from prometheus_client import generate_latest

from synod.cli.verbs.metrics.families import Scrape
from tests.cli.verbs.metrics.test_families import ALERTS, reply
from tests.scenarios.helpers import DB, cluster, spec

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

COMMITS = "synod_commit_duration_seconds_bucket"
# The input series, with a value every minute; then the alerts that fire, by minute. Two nodes report each
# series, so an alert about the reporting node fires twice, and an alert about the cluster fires once.
CASES = [
    ({"synod_up{}": "1 0 1 0 0 1"}, {1: {}, 3: {}, 4: {"AgentDown": 2}, 5: {}}),
    ({"up{}": "1 0 0 0 1"},
     {1: {}, 2: {"ClusterUnreachable": 1}, 3: {"ClusterUnreachable": 1, "ExporterDown": 2}, 4: {}}),
    ({"synod_quorate{}": "1 0x9 1x9", "synod_state_current{}": "1 0x15 1"},
     {1: {}, 2: {"NoQuorum": 2}, 10: {"NoQuorum": 2}, 15: {}, 16: {"StateOutdated": 2}, 17: {}}),
    ({"synod_lease_age_seconds{}": "4 4.5 0.3x9", "synod_lease_stop_age_seconds{}": "5.6x9"},
     {0: {}, 1: {"LeaseLate": 2}, 5: {"LeaseLate": 2}, 7: {}}),
    ({COMMITS + '{le="0.5"}': "0+1x30", COMMITS + '{le="1.0"}': "0+3x30", COMMITS + '{le="+Inf"}': "0+3x30"},
     {15: {}, 16: {"SlowCommits": 2}}),
    ({COMMITS + '{le="0.5"}': "0+2x30", COMMITS + '{le="1.0"}': "0+3x30", COMMITS + '{le="+Inf"}': "0+3x30"},
     {16: {}}),
    ({'synod_watchdog_state{state="missing"}': "1 1 stale",
      'synod_watchdog_state{state="armed"}': "_ _ 1 1"},
     {0: {}, 1: {"WatchdogMissing": 2}, 3: {}}),
    ({"synod_certificate_expiry_timestamp_seconds{}": f"{14 * 86400 + 600}x80"},
     {70: {}, 71: {"CertificateExpiring": 2}}),
    ({'synod_node_state{node="c",state="lost"}': "1 1 stale",
      'synod_node_state{node="c",state="fenced"}': "_ _ 1x9",
      'synod_node_state{node="d",state="drained"}': "1x9"}, {4: {}, 5: {"NodeDown": 1}}),
    ({'synod_fencings_total{node="c",proof="lease"}': "0 0 1x17 0 0"},
     {1: {}, 2: {"NodeFenced": 1}, 18: {}, 21: {}}),
    ({'synod_link_state{node="c",link="0",state="unknown"}': "1x3",
      'synod_link_state{node="c",link="1",state="one-way"}': "1x3"}, {1: {}, 2: {"LinkFaulty": 1}}),
    ({'synod_unit_health{unit="db.service"}': "2 0 2 2 1x5 0"},
     {0: {}, 3: {"UnitCritical": 1}, 8: {}, 9: {"UnitDegraded": 1}, 10: {}}),
    ({'synod_alarms{kind="rogue"}': "1 stale", 'synod_alarms{kind="event"}': "_ 2 stale"},
     {0: {"CriticalAlarm": 1}, 1: {"Alarm": 1}, 2: {}}),
    ({"synod_health{}": "0 2x5", "synod_quorate{}": "1x6",
      'synod_unit_health{unit="db.service"}': "0x3 2 2 2"},
     {1: {}, 2: {"Critical": 1}, 6: {"UnitCritical": 1}}),
    ({"synod_paused{}": "1x60 0"}, {59: {}, 60: {"Paused": 1}, 61: {}}),
    ({'synod_site_reachable{site="south"}': "1 0 0 0 1"}, {2: {}, 3: {"SiteUnreachable": 1}, 4: {}}),
]  # fmt: skip


def promtool(*words: str | Path, stdin: bytes = b"") -> None:
    done = subprocess.run(("promtool", *words), input=stdin, capture_output=True, check=False, timeout=120)
    assert done.returncode == 0, (done.stdout + done.stderr).decode()


def unit_test(series: dict[str, str], firing: dict[int, dict[str, int]]) -> dict[str, object]:
    inputs = [
        {"series": name.replace("{", f'{{job="synod",cluster="shop",instance="{node}",'), "values": values}
        for name, values in series.items()
        for node in "ab"
    ]
    checks = [
        {
            "expr": 'count by (alertname) (ALERTS{alertstate="firing", cluster="shop"})',
            "eval_time": f"{minute}m",
            "exp_samples": [{"labels": f'{{alertname="Synod{a}"}}', "value": n} for a, n in alerts.items()],
        }
        for minute, alerts in firing.items()
    ]
    return {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}


def test_each_alert_fires_when_it_should(tmp_path: Path) -> None:
    tested = {name for _, firing in CASES for alerts in firing.values() for name in alerts}
    assert tested == set(re.findall(r"alert: Synod(\w+)", ALERTS.read_text()))
    file = tmp_path / "tests.yml"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [unit_test(*case) for case in CASES]}))
    promtool("check", "rules", "--lint-fatal", ALERTS)
    promtool("test", "rules", file)


def test_the_metrics_follow_the_conventions() -> None:
    text = generate_latest(Scrape(reply(cluster(DB, spec(r"a\x2db")), "a")))
    assert rb'unit="a\\x2db.service"' in text
    promtool("check", "metrics", stdin=text)
