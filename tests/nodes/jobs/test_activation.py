# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts that timers, sockets, paths and D-Bus calls trigger, on any node."""

import time
from collections.abc import Iterator
from itertools import pairwise

import pytest

from harness.cluster import NODES, Cluster
from synod.host.unit_messages import STARTED, STARTING
from tests.nodes.labs import BOTH_RELEASES

pytestmark = pytest.mark.system

PORT = 7000
LISTEN = """
import os, socket
listener = socket.socket(fileno=3)
while True:
    client = listener.accept()[0]
    client.sendall(os.uname().nodename.encode())
    client.close()
"""
CALL = f"""
import socket, sys
try:
    with socket.create_connection((sys.argv[1], {PORT}), 5) as server:
        server.settimeout(20)
        print(server.recv(100).decode())
except ConnectionError as error:
    print(type(error).__name__)
"""
OWN = """
import asyncio
from dbus_fast import BusType
from dbus_fast.aio import MessageBus
async def serve():
    bus = await MessageBus(bus_type=BusType.SYSTEM).connect()
    await bus.request_name("org.example.Called")
    await bus.wait_for_disconnect()
asyncio.run(serve())
"""
OFFER = """[D-BUS Service]
Name=org.example.Called
Exec=/bin/false
User=root
SystemdService=dbus-org.example.Called.service
"""
POLICY = """<!DOCTYPE busconfig PUBLIC "-//freedesktop//DTD D-BUS Bus Configuration 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/busconfig.dtd">
<busconfig>
  <policy user="root"><allow own="org.example.Called"/></policy>
  <policy context="default"><allow send_destination="org.example.Called"/></policy>
</busconfig>
"""
PROGRAMS = {
    "/usr/local/lib/listen.py": LISTEN,
    "/usr/local/lib/call.py": CALL,
    "/usr/local/lib/own.py": OWN,
    "/usr/share/dbus-1/system-services/org.example.Called.service": OFFER,
    "/etc/dbus-1/system.d/org.example.Called.conf": POLICY,
}
SOCKET = f"[Socket]\nListenStream={PORT}\n"
SERVER = "[Service]\nExecStart=/usr/bin/python3 /usr/local/lib/listen.py\n"


@pytest.fixture
def equipped(cluster: Cluster) -> Iterator[Cluster]:
    """The cluster with the programs of these tests on every node."""
    for node in NODES:
        for path, text in PROGRAMS.items():
            cluster.lab.write(node, path, text)
        cluster.ok(
            node, "busctl", "call", "org.freedesktop.DBus", "/", "org.freedesktop.DBus", "ReloadConfig"
        )
    yield cluster
    for node in NODES:
        cluster.ok(node, "rm", "-f", *PROGRAMS)


def call(cluster: Cluster, node: str) -> str:
    """Connect to the port of a node and return who answers, or the error."""
    address = f"10.77.0.{node.removeprefix('node')}"
    return cluster.ok("node3", "python3", "/usr/local/lib/call.py", address)


def test_one_timer_elapses_and_its_unit_runs_where_it_belongs(cluster: Cluster) -> None:
    units = {
        "tick.service": "[X-Synod]\nNodes=node2\n[Service]\nType=oneshot\nExecStart=/bin/true\n",
        "tick.timer": "[Timer]\nOnCalendar=*-*-* *:*:0/2\nAccuracySec=1ms\n",
    }
    with cluster.units(units):
        for node in NODES:
            cluster.ok(node, "systemctl", "start", "tick.timer")
        (home,) = cluster.active("tick.timer")
        cluster.wait(
            lambda: len(cluster.message_times("node2", "tick.service", STARTING)) >= 3, "three runs"
        )
        runs = cluster.message_times("node2", "tick.service", STARTING)
        assert all(later - earlier > 1 for earlier, later in pairwise(runs))
        assert cluster.message_times("node1", "tick.service", STARTING) == []
        assert "failed" not in cluster.journal(home, "UNIT=tick.service").lower()
        assert cluster.systemctl("node3", "start", "tick.service") == 0
        cluster.ok(home, "systemctl", "stop", "tick.timer")
        assert cluster.active("tick.timer") == []


def test_a_calendar_event_that_passes_while_the_timer_has_no_node_is_made_up_once(cluster: Cluster) -> None:
    def runs() -> list[float]:
        return cluster.message_times("node2", "daily.service", STARTING)

    due = int(time.time()) + 30
    units = {
        "daily.service": "[X-Synod]\nNodes=node2\n[Service]\nType=oneshot\nExecStart=/bin/true\n",
        "daily.timer": f"[Timer]\nOnCalendar={time.strftime('%T', time.gmtime(due))} UTC\nAccuracySec=1ms\n"
        "[X-Synod]\nNodes=node1\n",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "daily.timer")
        cluster.wait(lambda: cluster.state().rows["daily.timer"].next_run, "the next run is in the log")
        cluster.request("node3", "drain", node="node1")
        cluster.wait(lambda: time.time() > due + 1, "the event passes", 60)
        assert (cluster.active("daily.timer"), runs()) == ([], [])
        cluster.request("node3", "undrain", node="node1")
        cluster.wait(runs, "the run is made")
        cluster.wait(lambda: not cluster.show("daily.service")["placed_on"], "the job has ended")
        cluster.kill_agent("node1")
        cluster.settle()
        assert len(runs()) == 1


def test_a_timer_that_moves_during_its_random_delay_loses_no_run(cluster: Cluster) -> None:
    def runs() -> list[float]:
        return cluster.message_times("node2", "spread.service", STARTING)

    due = int(time.time()) + 30
    units = {
        "spread.service": "[X-Synod]\nNodes=node2\n[Service]\nType=oneshot\nExecStart=/bin/true\n",
        "spread.timer": f"[Timer]\nOnCalendar={time.strftime('%T', time.gmtime(due))} UTC\n"
        "RandomizedDelaySec=20h\n[X-Synod]\nPrefer=node1:100\n",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "spread.timer")
        cluster.wait(lambda: time.time() > due + 1, "the event passes", 60)
        cluster.kill_agent("node1")
        cluster.settle()
        assert runs() == []
        cluster.ok("node1", "synodctl", "move", "spread.timer", "node3")
        cluster.wait(runs, "the run is made")


def test_the_run_of_a_per_node_service_is_made_after_degraded_mode(cluster: Cluster) -> None:
    def runs() -> list[float]:
        return cluster.message_times("node1", "sweep.service", STARTED)

    conf, gate = "/run/synod/synod.conf.d/typo.conf", "synod-gate@sweep.service.service"
    units = {
        "sweep.service": "[X-Synod]\nInstances=all\n[Service]\nType=oneshot\nExecStart=/bin/true\n",
        "sweep.timer": "[Timer]\nOnActiveSec=20\nAccuracySec=1ms\n",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "sweep.timer")
        cluster.lab.write("node1", conf, "[Cluster]\nLeaseSec=30 secs\n")
        try:
            cluster.systemctl("node1", "restart", "synod.service")
            cluster.wait(lambda: cluster.systemctl("node1", "is-failed", gate) == 0, "the gate fails", 150)
            assert runs() == []
        finally:
            cluster.ok("node1", "rm", conf)
            cluster.ok("node1", "systemctl", "restart", "synod.service")
        cluster.wait(runs, "the run is made")
        cluster.kill_agent("node1")
        cluster.settle()
        assert len(runs()) == 1
        cluster.ok("node1", "systemctl", "stop", "sweep.timer")
        cluster.systemctl("node1", "reset-failed", gate)


@pytest.mark.smoke
def test_a_oneshot_elsewhere_has_done_its_work_and_one_that_was_skipped_has_not(cluster: Cluster) -> None:
    units = {
        "work.service": "[X-Synod]\nNodes=node2\nOnSuccess=next.service\n{}[Service]\nType=oneshot\n"
        "ExecStart=/bin/true\n",
        "next.service": "[X-Synod]\nNodes=node1\n[Service]\nExecStart=/bin/sleep infinity\n",
    }
    units["idle.service"] = units["work.service"].format("[Unit]\nConditionPathExists=/none\n")
    units["idle.service"] = units["idle.service"].replace("next", "never")
    units["work.service"] = units["work.service"].format("")
    units["never.service"] = units["next.service"]
    with cluster.units(units):
        assert cluster.systemctl("node3", "start", "work.service") == 0
        cluster.wait(lambda: cluster.active("next.service") == ["node1"], "what follows is started")
        for node, count in (("node2", 2), ("node1", 3), ("node2", 4)):
            assert cluster.systemctl(node, "start", "work.service") == 0
            cluster.wait(lambda: not cluster.show("work.service")["placed_on"], "the grant is given back")
            assert len(cluster.message_times("node2", "work.service", STARTING)) == count
        assert cluster.systemctl("node3", "start", "idle.service") == 0
        cluster.wait(lambda: not cluster.show("idle.service")["placed_on"], "it was skipped")
        assert cluster.show("never.service")["desired"] == "stopped"


def test_what_requires_a_command_starts_when_that_is_done_or_skipped(cluster: Cluster) -> None:
    user = "[X-Synod]\nNodes=node1\nRequires={0}\nAfter={0}\n[Service]\nExecStart=/bin/sleep infinity\n"
    command = "[X-Synod]\nNodes=node2\n[Service]\nType=oneshot\nExecStart=/bin/sleep 1\n"
    units = {
        "tables.service": command,
        "shop.service": user.format("tables.service"),
        "idle.service": f"[Unit]\nConditionPathExists=/none\n{command}",
        "guest.service": user.format("idle.service"),
    }
    with cluster.units(units):
        for count in (1, 2):
            assert cluster.systemctl("node1", "start", "shop.service") == 0
            assert cluster.active("shop.service") == ["node1"]
            assert len(cluster.message_times("node2", "tables.service", STARTING)) == count
            done = cluster.last("node2", "tables.service", STARTED)
            assert done <= cluster.last("node1", "shop.service", STARTED)
            cluster.ok("node1", "systemctl", "stop", "shop.service")
        cluster.ok("node1", "systemctl", "start", "shop.service")
        assert cluster.systemctl("node1", "restart", "shop.service") == 0
        assert len(cluster.message_times("node2", "tables.service", STARTING)) == 4
        done = cluster.last("node2", "tables.service", STARTED)
        assert done <= cluster.last("node1", "shop.service", STARTED)
        assert cluster.systemctl("node3", "start", "guest.service") == 0
        assert cluster.active("guest.service") == ["node1"]
        assert cluster.message_times("node2", "idle.service", STARTING) == []


def test_a_start_that_is_skipped_is_no_failure_though_the_last_run_was(cluster: Cluster) -> None:
    units = {
        "once.service": "[Unit]\nConditionPathExists=!/run/once\n[X-Synod]\nNodes=node2\n"
        "[Service]\nType=oneshot\nExecStart=/bin/touch /run/once\nExecStart=/bin/false\n",
        "guest.service": "[X-Synod]\nNodes=node1\nRequires=once.service\nAfter=once.service\n"
        "[Service]\nExecStart=/bin/sleep infinity\n",
    }
    with cluster.units(units):
        assert cluster.systemctl("node1", "start", "guest.service") != 0
        cluster.wait(lambda: not cluster.show("once.service")["placed_on"], "the grant is given back")
        assert cluster.systemctl("node1", "start", "guest.service") == 0
        assert cluster.active("guest.service") == ["node1"]
        cluster.ok("node2", "rm", "/run/once")


@pytest.mark.core
@BOTH_RELEASES
def test_an_automatic_restart_waits_for_what_it_comes_after(cluster: Cluster) -> None:
    """Its gate is closed: since systemd 254 a Restart= does not look at ConditionPathExists=."""
    units = {
        "head.service": "[X-Synod]\nNodes=node1\nWants=part.service\nAfter=part.service\n"
        "[Service]\nExecStart=/bin/sleep infinity\nRestart=always\nRestartSec=100ms\n",
        "part.service": "[X-Synod]\nNodes=node2\nPartOf=head.service\n"
        "[Service]\nExecStartPre=/bin/sleep 1\nExecStart=/bin/sleep infinity\n",
    }
    with cluster.units(units):
        cluster.ok("node3", "systemctl", "start", "head.service")
        before = cluster.invocation("node1", "head.service")
        starts = len(cluster.message_times("node2", "part.service", STARTED))
        cluster.ok("node1", "systemctl", "kill", "--signal=KILL", "head.service")
        cluster.wait(
            lambda: (
                cluster.invocation("node1", "head.service") not in ("", before)
                and cluster.active("head.service") == ["node1"]
            ),
            "it is back",
        )
        assert len(cluster.message_times("node2", "part.service", STARTED)) == starts + 1
        begun = cluster.last("node1", "head.service", STARTED)
        assert cluster.last("node2", "part.service", STARTED) < begun


def test_an_annotated_socket_listens_on_one_node_and_its_service_is_there(equipped: Cluster) -> None:
    units = {
        "serve.socket": f"[X-Synod]\nNodes=node1 node2\n{SOCKET}[Install]\nWantedBy=sockets.target\n",
        "serve.service": f"[X-Synod]\nColocateWith=serve.socket\nAfter=serve.socket\n{SERVER}",
    }
    with equipped.units(units):
        for node in NODES:
            equipped.ok(node, "systemctl", "enable", "serve.socket")
        equipped.ok("node3", "systemctl", "start", "serve.socket")
        (home,) = equipped.active("serve.socket")
        other = "node2" if home == "node1" else "node1"
        assert equipped.active("serve.service") == []
        assert (call(equipped, home), call(equipped, other)) == (home, "ConnectionRefusedError")
        assert equipped.active("serve.service") == [home]

        equipped.run(home, "systemctl", "poweroff")
        equipped.wait(lambda: equipped.active("serve.service") == [other], "it is served elsewhere", 30)
        assert call(equipped, other) == other
        equipped.wait(lambda: not equipped.lab.is_on(home), "it is off", 30)
        equipped.lab.boot(home)
        equipped.settle()
        equipped.ok(home, "systemctl", "is-active", "-q", "sockets.target", "basic.target")
        assert equipped.active("serve.socket") == equipped.active("serve.service") == [other]
        for node in NODES:
            equipped.ok(node, "systemctl", "disable", "serve.socket")


@pytest.mark.parametrize("kind", ["socket", "path"])
def test_what_asks_in_vain_is_stopped_and_says_what_to_do(equipped: Cluster, kind: str) -> None:
    trigger = f"serve.{kind}"
    units = {
        trigger: SOCKET if kind == "socket" else "[Path]\nPathExists=/run/asked\n",
        "serve.service": f"[Unit]\nRequires={trigger}\n[X-Synod]\nNodes=node1 node2\n{SERVER}",
    }
    if kind == "path":
        units["serve.service"] = units["serve.service"].replace(SERVER, "[Service]\nExecStart=sleep inf\n")
    with equipped.units(units):
        equipped.ok("node3", "systemctl", "start", "serve.service")
        (home,) = equipped.active("serve.service")
        assert equipped.active(trigger) == [home]
        other = "node2" if home == "node1" else "node1"
        equipped.ok("node3", "synodctl", "move", "serve.service", other)
        equipped.wait(lambda: equipped.active("serve.service") == [other], "it was moved")
        assert home in equipped.active(trigger)  # as on one node, where it would start the service again

        if kind == "socket":
            assert call(equipped, home) in ("", "ConnectionResetError")
        else:
            equipped.ok(home, "touch", "/run/asked")
        equipped.wait(lambda: equipped.active(trigger) == [other], "it is stopped")
        assert equipped.property(home, trigger, "Result") == "success"
        said = equipped.journal(home, f"OBJECT_SYSTEMD_UNIT={trigger}")
        assert f"serve.service runs on {other}, not here" in said
        assert f"ColocateWith={trigger}" in said
        assert equipped.active("serve.service") == [other]
        equipped.ok(home, "rm", "-f", "/run/asked")


def test_a_caller_on_the_message_bus_is_told_where_the_service_runs(equipped: Cluster) -> None:
    units = {
        "called.service": "[X-Synod]\nNodes=node2\n[Service]\nType=dbus\nBusName=org.example.Called\n"
        "ExecStart=/usr/bin/python3 /usr/local/lib/own.py\n"
        "[Install]\nAlias=dbus-org.example.Called.service\n"
    }
    ping = ("busctl", "call", "org.example.Called", "/", "org.freedesktop.DBus.Peer", "Ping")
    with equipped.units(units):
        for node in NODES:
            equipped.ok(node, "systemctl", "enable", "called.service")
        refused = equipped.run("node1", *ping)
        assert "called.service runs on node2, not here" in refused.stderr
        assert equipped.active("called.service") == ["node2"]
        assert equipped.run("node2", *ping).returncode == 0
        for node in NODES:
            equipped.ok(node, "systemctl", "disable", "called.service")
