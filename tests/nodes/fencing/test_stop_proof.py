# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit moves only when its resource is free (docs/safety.md, 2.2)."""

import contextlib
from collections.abc import Iterator

import pytest

from harness.cluster import NODES, Cluster
from tests.nodes.labs import BOTH_RELEASES

pytestmark = pytest.mark.system

ROLE = "role.service"
PLACE = "[X-Synod]\nNodes=node1 node2\nPrefer=node1:100\n"
PROMOTE = "/bin/sh -c 'touch /tmp/primary; test ! -e /tmp/bad-start'"
DEMOTE = "/bin/sh -c 'test ! -e /tmp/bad-stop && rm /tmp/primary'"


def having(cluster: Cluster, *argv: str) -> list[str]:
    return [node for node in NODES if cluster.run(node, *argv).returncode == 0]


def primaries(cluster: Cluster) -> list[str]:
    return having(cluster, "test", "-e", "/tmp/primary")


def alarms(cluster: Cluster) -> str:
    return " ".join(alarm["text"] for alarm in cluster.status()["alarms"])


@contextlib.contextmanager
def role(cluster: Cluster, *lines: str) -> Iterator[None]:
    text = "\n".join(
        (f"{PLACE}[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart={PROMOTE}", *lines, "")
    )
    with cluster.units({ROLE: text}):
        try:
            yield
        finally:
            cluster.everywhere("sh", "-c", "rm -f /tmp/bad-st*")


def confirm(cluster: Cluster, node: str) -> None:
    cluster.ok(node, "sh", "-c", "rm /tmp/primary /tmp/bad-st*")
    cluster.ok(node, "synodctl", "reset-failed", "--force", ROLE)


@pytest.mark.parametrize("key", ["ExecStop", "ExecStopPost"])
def test_a_failed_start_is_undone_before_another_node_tries(cluster: Cluster, key: str) -> None:
    with role(cluster, f"{key}={DEMOTE}", "User=nobody"):
        cluster.ok("node1", "touch", "/tmp/bad-start")
        cluster.ok("node3", "synodctl", "start", "--wait", ROLE)
        assert primaries(cluster) == ["node2"]
        cluster.stop(ROLE)
        assert primaries(cluster) == []


@BOTH_RELEASES
@pytest.mark.parametrize(
    "lines",
    [
        pytest.param((f"ExecStop={DEMOTE}",), marks=pytest.mark.core),
        (f"ExecStopPost={DEMOTE}", "TemporaryFileSystem=/mnt"),
    ],
    ids=["recorded by PID 1", "recorded by the agent"],
)
def test_only_a_command_that_names_the_unit_ends_a_failed_stop(
    cluster: Cluster, lines: tuple[str, ...]
) -> None:
    with role(cluster, *lines):
        cluster.ok("node1", "touch", "/tmp/bad-start", "/tmp/bad-stop")
        cluster.ok("node3", "synodctl", "start", ROLE)
        cluster.wait(lambda: "reset-failed --force role.service" in alarms(cluster), "the alarm")
        cursor = cluster.cursor("node1")
        cluster.ok(
            "node1", "sh", "-c", "systemctl reset-failed; systemctl daemon-reload; synodctl reset-failed"
        )
        cluster.kill_agent("node1")
        cluster.wait(lambda: "cannot be stopped" in cluster.since("node1", cursor), "the new agent's alarm")
        assert cluster.run("node1", "synodctl", "reset-failed", "--force").returncode == 2
        assert "no failed stop" in cluster.run("node2", "synodctl", "reset-failed", "--force", ROLE).stderr
        assert primaries(cluster) == ["node1"]
        confirm(cluster, "node1")
        cluster.wait(lambda: cluster.active(ROLE) and not alarms(cluster), "it is started again")
        assert len(primaries(cluster)) == 1


@pytest.mark.parametrize("sandbox", ["", "TemporaryFileSystem=/mnt"])
def test_a_stop_that_no_agent_has_seen_counts_only_if_it_succeeded(cluster: Cluster, sandbox: str) -> None:
    def stop_unseen(first: str) -> None:
        script = (
            f"{first}; systemctl daemon-reload; systemctl stop synod; systemctl stop {ROLE}; "
            "systemctl reset-failed; systemctl daemon-reload; systemctl start synod"
        )
        cluster.ok("node1", "sh", "-c", script)

    no_wait = "[Service]\nExecStop=\nExecStop=true\n"  # the hold would wait for the agent
    hold = cluster.drop_in("node1", "synod-hold@role.service.service", no_wait)
    with role(cluster, f"ExecStop={DEMOTE}", sandbox), hold:
        cluster.ok("node3", "synodctl", "start", "--wait", ROLE)
        stop_unseen("touch /tmp/bad-stop")
        cluster.wait(lambda: "cannot be stopped" in alarms(cluster), "the alarm")
        assert primaries(cluster) == ["node1"]
        cluster.ok("node3", "synodctl", "start", "--wait", ROLE)
        assert cluster.active(ROLE) == ["node1"]
        stop_unseen("rm /tmp/bad-stop")
        # A stop would interrupt this start, and the demotion fails unless there is a primary.
        cluster.wait(lambda: cluster.active(ROLE), "the wanted unit runs again")
        cluster.ok("node3", "synodctl", "stop", "--wait", ROLE)
        assert primaries(cluster) == []
        cluster.wait(lambda: not alarms(cluster), "the end of the alarm")


def test_each_request_runs_a_batch_unit_once_more_after_a_failed_teardown(cluster: Cluster) -> None:
    job, generator = "job.service", "/run/systemd/system-generators/job"
    text = (
        "[Service]\nType=oneshot\nExecStart=sh -c 'echo >>/tmp/runs'\nExecStopPost=test ! -e /tmp/bad-stop"
    )
    script = f'#!/bin/sh\ncat >"$1/{job}" <<END\n{text}\nEND\n'
    cluster.everywhere("install", "-D", "/dev/stdin", generator, stdin=script)
    try:
        with cluster.drop_in("node1", job, PLACE), cluster.drop_in("node2", job, PLACE):
            cluster.everywhere("systemctl", "daemon-reload")
            cluster.ok("node2", "systemctl", "start", job)
            cluster.ok("node1", "touch", "/tmp/bad-stop")
            assert cluster.run("node2", "systemctl", "start", job).returncode != 0
            assert "cannot be stopped" in cluster.run("node3", "synodctl", "start", "--wait", job).stderr
            cluster.ok("node1", "sh", "-c", "rm /tmp/bad-stop; systemctl reset-failed")
            cluster.ok("node2", "systemctl", "start", job)
            cluster.wait(lambda: not alarms(cluster) and not cluster.show(job)["placed_on"], "the release")
            assert having(cluster, "test", "-e", "/tmp/runs") == ["node1"]
            assert cluster.ok("node1", "grep", "-c", "", "/tmp/runs").strip() == "4"
    finally:
        cluster.everywhere("sh", "-c", f"rm -f {generator} /tmp/runs /tmp/bad-stop; systemctl daemon-reload")


def test_a_node_that_lacks_the_program_has_started_nothing(cluster: Cluster) -> None:
    missing = "[Service]\nExecStart=\nExecStart=/opt/role up\nExecStopPost=/opt/role down\n"
    with role(cluster, f"ExecStopPost={DEMOTE}"), cluster.drop_in("node1", ROLE, missing):
        cluster.ok("node1", "systemctl", "daemon-reload")
        cluster.ok("node3", "synodctl", "start", "--wait", ROLE)
        assert primaries(cluster) == ["node2"]


def test_a_role_that_loses_its_stop_commands_can_still_be_stopped(cluster: Cluster) -> None:
    with role(cluster, f"ExecStop={DEMOTE}"):
        cluster.ok("node3", "synodctl", "start", "--wait", ROLE)
        with cluster.drop_in("node1", ROLE, "[Service]\nExecStop=\n"):
            cluster.ok("node1", "sh", "-c", "rm /tmp/primary; systemctl daemon-reload")
            cluster.stop(ROLE)


def test_an_address_that_stays_on_its_interface_keeps_the_grant(cluster: Cluster) -> None:
    unit, has = "synod-address@10.77.0.131-24.service", ("sh", "-c", "ip -o address | grep 10.77.0.131/")
    again = "[Service]\nExecStopPost=/bin/ip address add 10.77.0.131/32 dev lo\n"
    with cluster.drop_in("node1", unit, again):
        cluster.ok("node1", "systemctl", "daemon-reload")
        cluster.ok("node3", "synodctl", "start", "--wait", unit)
        cluster.ok("node3", "synodctl", "move", "--wait", unit, "node1")
        cluster.ok("node3", "synodctl", "move", unit, "node2")
        cluster.wait(lambda: "the address is still on lo" in alarms(cluster), "the alarm")
        assert having(cluster, *has) == ["node1"]
        cluster.ok("node1", "ip", "address", "delete", "10.77.0.131/32", "dev", "lo")
        cluster.wait(lambda: having(cluster, *has) == ["node2"], "it has moved")
        cluster.stop(unit)


@pytest.mark.parametrize(
    ("prefix", "is_shutdown"), [("unshare --mount", False), ("unshare --mount", True), ("", True)], ids=str
)
def test_the_users_of_a_mount_are_ended_first(cluster: Cluster, prefix: str, is_shutdown: bool) -> None:
    unit = "mnt-held.mount"
    with cluster.units({unit: f"{PLACE}[Mount]\nWhat=held\nType=tmpfs\nWhere=/mnt/held\n"}):
        cluster.ok("node3", "synodctl", "start", "--wait", unit)
        for program in ("systemctl", "synodctl"):  # each passes the check between its stop and its start
            cluster.ok("node1", program, "restart", unit)
            assert having(cluster, "mountpoint", "/mnt/held") == ["node1"]
        job = (*prefix.split(), "sh", "-c", "cd /mnt/held && trap '' TERM HUP && (sleep infinity &)")
        options = ("--unit=job", "--collect", "--service-type=forking", "--property=DefaultDependencies=no")
        cluster.ok("node1", "systemd-run", "--quiet", *options, "--slice=system", *job)
        if is_shutdown:
            cluster.run("node1", "systemctl", "poweroff")
        else:
            cluster.ok("node3", "synodctl", "move", unit, "node2")
        cluster.wait(lambda: cluster.run("node2", "mountpoint", "/mnt/held").returncode == 0, "it has moved")
        if is_shutdown:
            cluster.wait(lambda: not cluster.lab.is_on("node1"), "node1 is off")
            cluster.power_on(["node1"])
        else:
            assert cluster.run("node1", "sh", "-c", "grep /mnt/held /proc/*/mountinfo").stdout == ""
