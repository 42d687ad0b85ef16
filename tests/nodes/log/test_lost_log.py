# SPDX-License-Identifier: LGPL-2.1-or-later
"""A voter whose log is missing or damaged reports that, stays passive, and returns as a new member."""

from collections.abc import Iterator

import pytest

from harness.cluster import Cluster
from synod.agent.api.enrollment import PORT_DEFAULT
from synod.base.exits import ExitStatus
from tests.nodes.labs import FAST_LEASE

pytestmark = [pytest.mark.system, FAST_LEASE]

LOG = "/var/lib/synod/log"
TCP_LISTEN, UDP_OPEN = "0A", "07"
"""States of sockets in /proc/net."""
SEAT = "[X-Synod]\nWhere=name=node3\n[Service]\nExecStart=/bin/sleep infinity\n"
FLIP = """
import sys
with open(sys.argv[1], "r+b") as file:
    size = file.seek(0, 2)
    file.seek(size // 2)
    byte = file.read(1)[0]
    file.seek(size // 2)
    file.write(bytes([byte ^ 1]))
"""


@pytest.fixture
def seated(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster with an exclusive unit on node3, which is a member again afterwards."""
    with cluster.units({"seat.service": SEAT}):
        cluster.ok("node1", "systemctl", "start", "seat.service")
        assert cluster.active("seat.service") == ["node3"]
        assert listeners(cluster)
        try:
            yield cluster
        finally:
            if cluster.ask("node3", "status")[0] == ExitStatus.NOT_CONFIGURED:
                come_back(cluster)


def come_back(cluster: Cluster) -> None:
    """Do what the messages say."""
    cluster.ok("node3", "synodctl", "leave", "--force")
    assert cluster.active("seat.service") == []
    cluster.wait(lambda: is_removed(cluster), "the others forget node3")
    assert "node3" not in cluster.states("node1")
    token = cluster.ok("node1", "synodctl", "token")
    cluster.ok("node3", "synodctl", "join", "node1", "--token", token)
    cluster.settle()
    cluster.wait(lambda: len(cluster.status("node1")["voters"]) == 3, "three voters")


def is_removed(cluster: Cluster) -> bool:
    """Remove node3, or else give the word that is missing for that."""
    if cluster.run("node1", "synodctl", "remove", "node3").returncode == 0:
        return True
    confirm = ("synodctl", "confirm-off", "node3", "--yes")
    if "if 'synodctl leave --force' has succeeded there" in cluster.run("node1", *confirm).stderr:
        cluster.run("node1", *confirm, "--force")
    return False


def listeners(cluster: Cluster) -> list[str]:
    """Return the sockets on which node3 would hear other agents."""
    lines = cluster.ok("node3", "sh", "-c", "cat /proc/net/tcp* /proc/net/udp*").splitlines()
    found = [line.split() for line in lines if f":{PORT_DEFAULT:04X} " in line]
    return [
        local
        for _, local, _, state, *_ in found
        if local.endswith(f":{PORT_DEFAULT:04X}") and state in (TCP_LISTEN, UDP_OPEN)
    ]


def is_aside(cluster: Cluster) -> bool:
    return bool(cluster.status("node3").get("trouble"))


def booted_at(cluster: Cluster) -> str:
    return cluster.ok("node3", "systemctl", "show", "-p", "UserspaceTimestamp")


def refusal(cluster: Cluster, cursor: str) -> str:
    """Return the one line that node3 says in its journal and to everybody who asks."""
    assert listeners(cluster) == [], "somebody may ask it for its vote"
    trouble = str(cluster.status("node3")["trouble"])
    assert cluster.since("node3", cursor).splitlines().count(trouble) == 1
    for verb in (("status",), ("leave",), ("init", "--name", "other"), ("start", "seat.service")):
        said = cluster.run("node3", "synodctl", *verb)
        assert (said.returncode, said.stdout) == (ExitStatus.NOT_CONFIGURED, "")
        assert said.stderr == f"synodctl: {trouble}\n"
    assert "synodctl leave --force" in trouble
    return trouble


def test_a_lost_log_is_never_replaced_by_an_empty_one(seated: Cluster) -> None:
    before, cursor = seated.invocation("node3", "seat.service"), seated.cursor("node3")
    seated.ok("node3", "systemctl", "stop", "synod.service")
    seated.ok("node3", "sh", "-c", f"rm {LOG}/*")
    seated.ok("node3", "systemctl", "start", "synod.service")
    seated.wait(lambda: is_aside(seated), "node3 says what it lacks")
    agent = seated.agent("node3")
    assert refusal(seated, cursor).startswith(f"'{LOG}/wal' is missing; ")
    # The others know that it runs, so it may; but it does not start again.
    assert seated.invocation("node3", "seat.service") == before
    assert seated.states("node1")["node3"] == "unmanaged"
    assert seated.is_quorate("node1")
    seated.ok("node3", "systemctl", "kill", "-s", "KILL", "seat.service")
    seated.wait(lambda: seated.active("seat.service") == [], "its end")
    assert seated.systemctl("node3", "start", "seat.service") != 0
    assert seated.active("seat.service") == []
    assert seated.agent("node3") == agent, "it does not start again and again"
    come_back(seated)
    seated.wait(lambda: seated.active("seat.service") == ["node3"], "the unit is back")


def test_a_flipped_bit_while_the_watchdog_is_armed(seated: Cluster) -> None:
    """Nobody renews the lease any more: the unit has to stop before the machine is reset."""
    seated.wait(lambda: seated.armed() == ["node3"], "it is armed")
    cursor, boot = seated.cursor("node3"), booted_at(seated)
    seated.ok("node3", "python3", "-c", FLIP, f"{LOG}/wal")
    seated.kill_agent("node3")
    seated.wait(lambda: is_aside(seated), "node3 says what it lacks")
    seated.wait(lambda: not seated.armed(), "nothing is left to guard")
    assert seated.active("seat.service") == []
    assert refusal(seated, cursor).startswith(f"'{LOG}/wal' is damaged at offset ")
    checked = seated.run("node3", "synodctl", "cluster-log", "check")
    assert (checked.returncode, checked.stderr.count("\n")) == (ExitStatus.FAILURE, 1)
    assert "is damaged at offset" in checked.stderr
    come_back(seated)
    assert booted_at(seated) == boot
    seated.wait(lambda: seated.active("seat.service") == ["node3"], "the unit is back")
