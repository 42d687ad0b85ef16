# SPDX-License-Identifier: LGPL-2.1-or-later
"""A real Prometheus, configured as in synod-exporter(8), scrapes three nodes while they fail."""

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent
from typing import Any
from urllib.parse import urlencode

import pytest

from harness.cluster import Cluster, join_all
from harness.witness.outside import fetch
from tests.nodes.labs import needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, needs(image="services")]

DB = "[X-Synod]\nPrefer=node2:100 node3:10\n[Service]\nExecStart=/bin/sleep infinity\n"
PLACES = 'synod_unit_state{unit="db.service", state="active"}'
WEB_ADDRESS = "127.0.0.1:9090"
NOBODY = ("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups")


@pytest.fixture
def scraped(tmp_path: Path, new_lab: Cluster) -> Iterator[Cluster]:
    page = (ROOT / "man/synod-exporter.8.rst").read_text()
    (settings,) = re.findall(r"^ +rule_files:.*?\n\n", page, re.M | re.S)
    shutil.copy(ROOT / "packaging/tree/usr/share/synod/prometheus/alerts.yml", tmp_path)
    cluster = new_lab
    cluster.wait_sec = 60
    join_all(cluster, is_fast=False)
    assert cluster.active("synod-exporter.socket") == []
    cluster.everywhere("systemctl", "enable", "--now", "synod-exporter.socket")
    settings = re.sub(r"node\d", lambda name: cluster.lab.state.address(name[0]), dedent(settings))
    settings += "global: {scrape_interval: 3s, evaluation_interval: 2s}"
    (tmp_path / "prometheus.yml").write_text(settings)
    with cluster.lab.outside_popen(
        (
            "prometheus",
            f"--config.file={tmp_path}/prometheus.yml",
            f"--storage.tsdb.path={tmp_path}/data",
            f"--web.listen-address={WEB_ADDRESS}",
            "--log.level=warn",
        )
    ) as prometheus:
        try:
            yield cluster
        finally:
            prometheus.kill()


def query(cluster: Cluster, expression: str) -> list[dict[str, Any]] | None:
    """Return the series of an expression, or None while Prometheus starts."""
    try:
        text = fetch(cluster.lab, f"http://{WEB_ADDRESS}/api/v1/query?{urlencode({'query': expression})}")
    except OSError:
        return None
    return json.loads(text)["data"]["result"]


def becomes(cluster: Cluster, expression: str) -> None:
    cluster.wait(lambda: query(cluster, expression), expression, poll=0.5)


def has_labels(cluster: Cluster, expression: str, name: str, values: list[str]) -> None:
    """Wait until the series of an expression have exactly these values of a label."""
    cluster.wait(
        lambda: [series["metric"][name] for series in query(cluster, expression) or ()] == values,
        f"{expression} has the labels {values}",
        poll=0.5,
    )


def test_prometheus_follows_a_failover_and_keeps_no_old_state(scraped: Cluster) -> None:
    cluster = scraped
    cluster.place({"db.service": DB})
    cluster.ok("node1", "synodctl", "start", "--wait", "db")
    has_labels(cluster, PLACES, "node", ["node2"] * 3)
    becomes(cluster, "sum(synod_is_leader) == 1 and max(synod_lease_age_seconds) < 1 and absent(ALERTS)")
    becomes(cluster, "count(synod_commit_duration_seconds_sum > 0) == 3")
    text = cluster.ok("node1", *NOBODY, "synodctl", "metrics")
    cluster.lab.outside(("promtool", "check", "metrics"), stdin=f"{text}\n")
    pid = cluster.property("node1", "synod-exporter.service", "MainPID")
    assert cluster.ok("node1", "stat", "-c", "%U", f"/proc/{pid}") == "synod-exporter"

    cluster.cut_power("node2")
    has_labels(cluster, PLACES, "node", ["node3"] * 2)
    assert cluster.active("db.service") == ["node3"]
    has_labels(cluster, "synod_fencings_total == 1", "proof", ["lease"] * 2)
    assert query(cluster, 'synod_unit_state{node="node2", state="unknown"}[5m]')
    becomes(cluster, 'count(ALERTS{alertname="SynodNodeFenced", alertstate="firing", node="node2"}) == 1')

    with cluster.isolated(["node1"]):
        becomes(cluster, 'count(ALERTS{alertname="SynodNoQuorum"}) == 2')
        assert query(cluster, '{__name__=~"synod_(unit|node)_.*"}') == []
    becomes(cluster, f"count({PLACES}) == 2")

    cluster.ok("node1", "systemctl", "stop", "synod.service")
    becomes(cluster, 'ALERTS{alertname="SynodAgentDown"}')
    instance = f"{cluster.lab.state.address('node1')}:8479"
    has_labels(cluster, f'{{__name__=~"synod_.*", instance="{instance}"}}', "__name__", ["synod_up"])
    assert cluster.active("synod.service") == ["node3"]
    for node in cluster.on():
        assert "Traceback" not in cluster.journal(node, "-u", "synod*")
