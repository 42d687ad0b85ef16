# SPDX-License-Identifier: LGPL-2.1-or-later
"""Files that were copied by hand: an unreadable annotation closes the gate, and a password stays secret."""

import base64
import json

import pytest

from harness.cluster import NODES, Cluster

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
NOBODY = ("runuser", "-u", "nobody", "--")


def health(cluster: Cluster) -> str:
    return cluster.run("node3", "synodctl", "is-healthy").stdout


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("cluster.conf", "[X-Sinod]\n"),
        ("cluster.conf", "[X-Synod]\nNode=node1\n"),
        ("cluster", "[X-Synod]\n"),
    ],
    ids=["header", "key", "file-name"],
)
def test_a_mistake_prevents_starts_and_stops_nothing(cluster: Cluster, name: str, text: str) -> None:
    unit = "ledger.service"
    directory = f"/etc/systemd/system/{unit}"
    write = 'mkdir -p "${1%/*}"; printf %s "$2" >"$1"; systemctl daemon-reload'
    cluster.everywhere("sh", "-ec", write, "sh", directory, SERVICE)
    try:
        cluster.ok("node1", "systemctl", "start", unit)
        pid = cluster.ok("node1", "systemctl", "show", "--property=MainPID", unit)
        cluster.everywhere("sh", "-ec", write, "sh", f"{directory}.d/{name}", text)
        for node in NODES:
            named = f"will not start on {node}: {directory}.d/{name}:"
            cluster.wait(lambda named=named: named in health(cluster), "the health names the file")
        cluster.run("node2", "systemctl", "start", unit)
        cluster.settle()
        assert cluster.active(unit) == ["node1"]
        assert cluster.ok("node1", "systemctl", "show", "--property=MainPID", unit) == pid
    finally:
        cluster.everywhere("systemctl", "stop", unit)
        cluster.everywhere(
            "sh",
            "-c",
            'rm -rf "$1" "$1.d"; systemctl daemon-reload; systemctl reset-failed',
            "sh",
            directory,
        )
    cluster.wait(lambda: unit not in health(cluster), "the alarms end with the mistake")


def test_the_health_names_an_annotation_of_a_whole_type(cluster: Cluster) -> None:
    path = "/etc/systemd/system/timer.d/cluster.conf"
    write = 'mkdir -p "${1%/*}"; echo "[X-Synod]" >"$1"; systemctl daemon-reload'
    cluster.ok("node3", "sh", "-ec", write, "sh", path)
    try:
        cluster.wait(lambda: f"{path}:1:" in health(cluster), "the health names the file")
    finally:
        cluster.ok("node3", "sh", "-ec", 'rm -r "${1%/*}"; systemctl daemon-reload', "sh", path)
    cluster.wait(lambda: path not in health(cluster), "the warning ends with the mistake")


def test_other_users_get_no_command_line_of_a_check(cluster: Cluster) -> None:
    check = "HealthCheck=sh -c 'echo $0 >/run/checked-%N' "
    units = {
        "evident.service": f"{SERVICE}[X-Synod]\nNodes=NODE2\n{check}--password=canary-1\n",
        "obscure.service": f"{SERVICE}[X-Synod]\n{check}canary-2\n",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "evident.service")
        checked = cluster.path("node2", "/run/checked-evident")
        cluster.wait(lambda: checked.exists() and "canary-1" in checked.read_text(), "the check has run")
        assert "canary-2" in cluster.ok("node3", "synodctl", "show", "obscure")
        assert not cluster.run("node3", "grep", "-rl", "canary-1", "/var/lib/synod").stdout
        assert "HealthCheck=(hidden)" in cluster.ok("node3", *NOBODY, "synodctl", "show", "obscure")
        image = base64.b64decode(cluster.request("node3", "why", unit="obscure.service")["state"])
        assert (b"obscure.service" in image, b"canary" in image) == (True, False)
    content = base64.b64encode(units["evident.service"].encode()).decode()
    assert cluster.ask("node1", "set-files", files={"evident.service": content})[0] == 12


def test_the_printed_join_has_its_token_on_standard_input(cluster: Cluster) -> None:
    name = cluster.request("node1", "status")["cluster"]
    printed = cluster.ok("node1", "synodctl", "init", "--name", name)
    spy = 'synodctl() { echo "$*"; cat; }\n'
    arguments, token = cluster.ok("node2", "sh", "-c", spy + printed).splitlines()
    assert token not in arguments
    listed = json.loads(cluster.ok("node1", "synodctl", "list-tokens", "--json=short"))
    assert token.partition(".")[0] in [row["id"] for row in listed]
    cluster.ok("node1", "synodctl", "revoke-token", token)
