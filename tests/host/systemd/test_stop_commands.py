# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which units may be killed at the end of a lease, and which have not stopped completely."""

from typing import Any

import pytest

from synod.host.systemd.stop_commands import (
    command_programs,
    ends_with_processes,
    may_freeze,
    may_kill,
    stays_behind_gate,
)
from synod.host.systemd.unitstate import unit_state

PENDING, SUCCEEDED, FAILED, KILLED = (0, 0), (1, 0), (1, 1), (2, 9)
"""The code and the status of a command."""


def command(end: tuple[int, int], prefix: str = "") -> list[list[Any]]:
    return [["/bin/stop", ["/bin/stop"], prefix == "-", 0, 0, 0, 0, 0, *end]]


def runs(line: str) -> dict[str, Any]:
    words = line.split()
    return {"ExecStart": [[words[0], words, False, 0, 0, 0, 0, 0, *KILLED]], "ExecMainCode": KILLED[0]}


BROKER = runs("/usr/lib/rabbitmq/bin/rabbitmq-server") | {"ExecStop": command(KILLED)}
CONTAINER = runs("/usr/bin/docker run --rm redis")


@pytest.mark.parametrize(
    ("properties", "is_killed", "is_incomplete"),
    [
        ({}, True, False),
        ({"Type": "oneshot"}, True, False),
        ({"ExecStop": command(PENDING)}, False, True),
        ({"ExecStop": command(SUCCEEDED)}, True, False),
        ({"ExecStop": command(KILLED, "-")}, True, False),
        ({"ExecStop": command(KILLED, "-"), "Type": "oneshot"}, False, True),
        ({"ExecStop": command(PENDING, "-"), "RemainAfterExit": True}, False, True),
        ({"ExecStop": command(FAILED, "-"), "Type": "oneshot"}, True, False),
        ({"ExecStop": command(FAILED), "Type": "oneshot"}, False, True),
        ({"ExecStopPost": command(PENDING), "SubState": "stop-post"}, False, True),
        ({"ExecStopPost": command(FAILED)}, True, True),
        ({"ExecStopPost": command(SUCCEEDED)}, True, False),
        ({"Id": "srv.mount"}, False, False),
        (BROKER, True, False),
        (BROKER | runs("/usr/bin/pg_ctlcluster --skip-systemctl-redirect 17-main start"), True, False),
        (BROKER | runs("/usr/sbin/apachectl start"), True, False),
        (BROKER | runs("/usr/bin/docker-registry serve /etc/docker/registry/config.yml"), True, False),
        (BROKER | {"RemainAfterExit": True}, False, True),
        (BROKER | {"ExecStartPre": command(SUCCEEDED)}, False, True),
        (BROKER | {"ExecStopPost": command(FAILED)}, True, True),
        (BROKER | runs("/usr/local/bin/attach-and-serve"), False, True),
        (BROKER | runs("attach-and-serve"), False, True),
        (BROKER | runs("/bin/sh -c vgchange"), False, True),
        (BROKER | runs("/usr/bin/lxc-start -F -n web"), False, True),
        (CONTAINER, False, True),
        (CONTAINER | {"ExecMainCode": FAILED[0]}, False, False),
        (CONTAINER | {"ExecStop": command(PENDING, "-")}, False, True),
        (CONTAINER | {"ExecStop": command(SUCCEEDED)}, True, False),
        (CONTAINER | {"ExecStopPost": command(SUCCEEDED)}, True, False),
        (runs("/bin/sh -c 'cd /srv;podman start -a web'"), False, True),
        (runs("/usr/local/bin/run-web") | {"Requires": ["docker.service"]}, False, True),
    ],
)
def test_stop_commands(properties: dict[str, Any], is_killed: bool, is_incomplete: bool) -> None:
    unit = {"Id": "db.service", "ActiveState": "failed", "SubState": "failed", "Job": (0, "/")} | properties
    assert (may_kill(unit), unit_state(unit).is_stop_incomplete) == (is_killed, is_incomplete)
    assert not unit_state(unit | {"ActiveState": "inactive"}).is_stop_incomplete


@pytest.mark.parametrize(
    ("properties", "has_failed"),
    [
        ({}, False),
        ({"ExecStopPost": command(SUCCEEDED)}, False),
        ({"ExecStopPost": command(PENDING)}, False),  # after a daemon-reload
        ({"ExecStopPost": command(FAILED, "-")}, False),
        ({"ExecStopPost": command(FAILED)}, True),
        ({"ExecStopPost": command(KILLED, "-")}, True),
        ({"ExecStop": command(PENDING)}, False),
        ({"ExecStop": command(PENDING), "RemainAfterExit": True}, True),
    ],
)
def test_the_stop_of_a_oneshot_whose_start_has_failed(properties: dict[str, Any], has_failed: bool) -> None:
    unit = {"Id": "role.service", "Type": "oneshot", "ActiveState": "failed", "Job": (0, "/")} | properties
    assert unit_state(unit).has_failed_teardown is has_failed


@pytest.mark.parametrize(
    ("properties", "is_torn_down"),
    [
        ({"StateChangeTimestampMonotonic": 5}, True),
        ({}, False),  # after systemctl reset-failed and a daemon-reload
        ({"ExecStop": command(SUCCEEDED), "ExecStopPost": command(SUCCEEDED)}, True),
        ({"ExecStopPost": command(SUCCEEDED)}, False),
        ({"ExecStart": command(FAILED), "ExecStopPost": command(SUCCEEDED)}, True),
        ({"ExecStart": command(FAILED), "ExecStopPost": command(FAILED)}, False),
        ({"ExecStart": command(FAILED), "ExecStopPost": []}, True),
        ({"ExecStart": command(FAILED), "ExecStopPost": [], "RemainAfterExit": True}, False),
        ({"ExecStart": command((1, 203))}, True),
        ({"Type": "simple"}, True),
    ],
)
def test_the_last_run_of_an_inactive_oneshot(properties: dict[str, Any], is_torn_down: bool) -> None:
    unit = {"Type": "oneshot", "ActiveState": "inactive", "Result": "success", "Job": (0, "/")}
    times = {"InactiveEnterTimestampMonotonic": 5, "StateChangeTimestampMonotonic": 9}
    commands = {"ExecStop": command(PENDING), "ExecStopPost": command(PENDING)}
    assert unit_state(unit | times | commands | properties).last_run.is_torn_down is is_torn_down


@pytest.mark.parametrize(
    ("properties", "is_frozen"),
    [
        (BROKER, True),
        (BROKER | {"ActiveState": "activating"}, False),
        (BROKER | {"ExecStopPost": command(PENDING)}, False),
        (CONTAINER, False),
    ],
)
def test_only_a_service_that_leaves_nothing_behind_is_frozen(properties, is_frozen):
    usual = {"Id": "db.service", "ActiveState": "deactivating", "SubState": "stop"}
    assert may_freeze(usual | properties) is is_frozen


@pytest.mark.parametrize(
    ("line", "programs"),
    [
        ("vgchange -ay vg", {"vgchange"}),
        ("/sbin/vgchange -ay vg >/dev/null 2>&1 && udevadm settle; ", {"vgchange", "udevadm"}),
        ("vgchange -ay vg & ip address add 192.0.2.1 dev eth0", {"vgchange", "ip"}),
        ("vgchange -ay vg\npromote || true", {"vgchange", "promote", "true"}),
        ("vgchange -ay $(promote)", {"sh"}),
        ("vgchange -ay `promote`", {"sh"}),
        ("", {"sh"}),
    ],
)
def test_the_programs_of_a_shell_line(line: str, programs: set[str]) -> None:
    start = [["/bin/sh", ["/bin/sh", "-ec", line], False, 0, 0, 0, 0, 0, *SUCCEEDED]]
    assert command_programs({"ExecStart": start}) == programs


ADDRESS = {"Id": "synod-address@10.0.0.1-24.service"}
REMOVAL = [["/bin/sh", ["/bin/sh", "-c", "exec /usr/lib/synod/synod-address stop $1"], False]]


@pytest.mark.parametrize(
    ("properties", "expected"),
    [
        (runs("/usr/local/bin/serve"), True),
        (BROKER, True),
        (BROKER | {"RemainAfterExit": True}, False),
        (runs("/usr/local/bin/serve") | {"ExecStop": command(PENDING, "-")}, False),
        (runs("/usr/bin/sleep 9") | {"ExecStopPost": command(PENDING, "-")}, False),
        (CONTAINER, False),
        (ADDRESS | {"ExecStopPost": REMOVAL}, True),
        (ADDRESS | {"ExecStopPost": REMOVAL, "ExecStop": command(PENDING)}, False),
        (ADDRESS | {"ExecStopPost": REMOVAL + command(PENDING)}, False),
    ],
)
def test_ends_with_processes(properties: dict[str, Any], expected: bool) -> None:
    assert ends_with_processes({"Id": "db.service"} | properties) is expected


GRANT = "/run/synod/grant/db.service"
TEST = [["/usr/bin/test", ["/usr/bin/test", "-e", GRANT], False]]


@pytest.mark.parametrize(
    ("properties", "expected"),
    [
        ({}, True),
        ({"Conditions": []}, False),
        ({"Conditions": [["ConditionPathExists", True, False, GRANT, 1]]}, False),
        ({"Restart": "always"}, False),
        ({"Restart": "always", "ExecCondition": TEST}, True),
        ({"RestartForceExitStatus": [[], [9]]}, False),
    ],
)
def test_stays_behind_gate(properties: dict[str, Any], expected: bool) -> None:
    condition = ["ConditionPathExists", False, False, GRANT, 1]
    gated = {"Conditions": [condition], "Restart": "no", "RestartForceExitStatus": [[], []]}
    assert stays_behind_gate(gated | properties, GRANT) is expected
