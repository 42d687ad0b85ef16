# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's own errors cost no machine, and the node recovers by itself (docs/safety.md, 4.10 to 4.13)."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest

from harness.cluster import NODES, Cluster
from synod.agent.api.enrollment import PORT_DEFAULT
from synod.base.exits import ExitStatus
from tests.nodes.labs import BOTH_RELEASES, FAST_LEASE

pytestmark = [pytest.mark.system, FAST_LEASE]

NODE = "node2"
WEB = "web.service"
SETTINGS = "/run/synod/synod.conf.d/wrong.conf"
LISTS = ("PartOf", "Conflicts", "OnFailure")
"""Keys that add nothing to the generated drop-in."""

TAKE_PORT = f"""
import signal, socket, time
print("trying", flush=True)
while True:
    try:
        held = socket.socket(type=socket.SOCK_DGRAM)
        held.bind(("", {PORT_DEFAULT}))
    except OSError:
        try:
            held = socket.create_server(("", {PORT_DEFAULT}))
        except OSError:
            time.sleep(0.01)
            continue
    print("taken", flush=True)
    signal.pause()
"""
FAILING_AGENT = """
import os
from synod.host.priority import share_nice_value
share_nice_value()
from synod.agent import main
from synod.base.errors import SynodError
from synod.engine.node import Node

def step(self, *arguments, step=Node.step):
    if os.path.exists("/run/defect"):
        raise SynodError("a defect")  # any other class would leave a traceback, which fails the test
    return step(self, *arguments)

Node.step = step
main.main()
"""
DEFECTIVE_AGENT = """
from synod.host.priority import share_nice_value
share_nice_value()
from synod.agent import main
from synod.engine.context.outbox import Outbox
from synod.engine.units.life_cycle import LifeCycle
from synod.model.state import ClusterState

def apply(self, command, index, apply=ClusterState.apply):
    change = apply(self, command, index)
    if getattr(command, "name", "") == "poison":
        raise KeyError("planted")
    return change

def advance(self, instance, *rest, advance=LifeCycle.advance):
    while instance.unit == "endless.service":
        pass
    return advance(self, instance, *rest)

def report(self, kind, priority, text, *rest, report=Outbox.report, **more):
    is_planted = "KeyError: 'planted'" in text or "UnsettledError" in text  # other tracebacks fail the test
    report(self, kind, priority, text.replace("Traceback", "Planted") if is_planted else text, *rest, **more)

ClusterState.apply, LifeCycle.advance, Outbox.report = apply, advance, report
main.main()
"""


@pytest.fixture
def armed(running: Cluster) -> Iterator[Cluster]:
    """The cluster with web on node2, whose watchdog is armed. That machine must not be reset."""
    running.wait(lambda: NODE in running.armed(), "the watchdog is armed")
    pid = running.lab.pid(NODE)
    boot = running.ok(NODE, "systemctl", "show", "-p", "UserspaceTimestamp")
    yield running
    assert running.lab.pid(NODE) == pid
    assert running.ok(NODE, "systemctl", "show", "-p", "UserspaceTimestamp") == boot


def trouble(cluster: Cluster) -> str:
    return str(cluster.status(NODE).get("trouble", ""))


def warnings(cluster: Cluster) -> str:
    return " ".join(cluster.status(NODE).get("warnings", ()))


def crash(cluster: Cluster) -> None:
    """Kill the agent, and wait until the next agent works."""
    old = cluster.agent(NODE)
    cluster.kill_agent(NODE)
    cluster.wait(lambda: cluster.agent(NODE) not in (0, old), "another agent")
    cluster.settle()


@contextmanager
def small_file_system(cluster: Cluster, directory: str) -> Iterator[None]:
    """Move one of the agent's directories to a file system of 8 MiB."""

    def move(command: str) -> None:
        script = (
            'systemctl stop synod.service; find "$0" -name fill -delete -o -name reserve -delete; '
            f'cp -a "$0" /run/copy; {command}; cp -a /run/copy/. "$0"; rm -r /run/copy; '
            "systemctl start synod.service"
        )
        cluster.ok(NODE, "sh", "-ec", script, directory)
        cluster.settle()

    move('mount -t tmpfs -o size=8m tmpfs "$0"')
    try:
        yield
    finally:
        move('umount "$0"; rm -r "$0"/*')


def fill(cluster: Cluster, directory: str) -> None:
    """Fill a directory's file system, including the space of the agent's reserve."""
    script = 'rm "$0/reserve"; cat /dev/zero >>"$0/fill"; '
    cluster.run(NODE, "sh", "-c", 2 * script, directory)  # twice, as the agent may refill its reserve


def fail_log_write(cluster: Cluster) -> None:
    """Fill the log's file system, and commit entries until the log needs another page."""
    cluster.elect("node1", "node3")
    cursor, numbers = cluster.cursor(NODE), count()
    fill(cluster, "/var/lib/synod/log")

    def has_failed() -> bool:
        cluster.ok("node1", "synodctl", "set-attribute", "node1", "filler", f"{next(numbers):0120}")
        return "a write failed" in cluster.since(NODE, cursor)

    cluster.wait(has_failed, "a write to the log fails", timeout=60)


def recovers(cluster: Cluster) -> None:
    cluster.settle()
    cluster.wait(lambda: cluster.active(WEB) == [NODE], "web runs again")


def test_no_user_gets_the_port_at_a_crash_and_a_busy_port_is_waited_for(armed: Cluster) -> None:
    def said() -> list[str]:
        return armed.journal(NODE, "-u", "taker.service").splitlines()

    before = armed.invocation(NODE, WEB)
    armed.ok(NODE, "systemd-run", "--collect", "--unit=taker", "--uid=nobody", "python3", "-c", TAKE_PORT)
    try:
        armed.wait(lambda: "trying" in said(), "the user is ready")
        crash(armed)
        assert "taken" not in said()
        armed.ok(NODE, "systemctl", "stop", "synod.service")
        armed.wait(lambda: "taken" in said(), "a stop frees the port")
        armed.ok(NODE, "systemctl", "start", "synod.service")
        armed.wait(lambda: f"port {PORT_DEFAULT}: Address already in use" in trouble(armed), "the reason")
    finally:
        armed.ok(NODE, "systemctl", "stop", "taker.service")
    recovers(armed)
    assert armed.invocation(NODE, WEB) == before


def test_an_invalid_synod_conf_stops_no_unit(armed: Cluster) -> None:
    before = armed.invocation(NODE, WEB)
    armed.lab.write(NODE, SETTINGS, "[Cluster]\nLeaseSec=soon\n")
    try:
        crash(armed)
        assert f"{SETTINGS}:2: " in warnings(armed)
        assert armed.systemctl(NODE, "restart", "synod.service") != 0
        armed.wait(lambda: trouble(armed).startswith(f"{SETTINGS}:2: "), "degraded mode")
        assert armed.run(NODE, "synodctl", "status").returncode == ExitStatus.NOT_CONFIGURED
    finally:
        armed.ok(NODE, "rm", SETTINGS)
    recovers(armed)
    assert armed.invocation(NODE, WEB) == before


def test_a_restart_does_not_wait_for_a_slow_service(armed: Cluster) -> None:
    before = armed.invocation(NODE, WEB)
    slow = "[Service]\nType=oneshot\nExecStart=/bin/sleep infinity\n"
    with armed.units({"firewalld.service": slow}, [NODE]):
        armed.ok(NODE, "systemctl", "start", "--no-block", "firewalld.service")
        crash(armed)
        assert armed.property(NODE, "firewalld.service", "ActiveState") == "activating"
    assert armed.invocation(NODE, WEB) == before


def test_a_full_run_uses_the_reserve_and_then_costs_only_units(armed: Cluster) -> None:
    armed.stop(WEB)
    with small_file_system(armed, "/run/synod"):  # not all of /run, which PID 1 and journald need as well
        armed.run(NODE, "sh", "-c", "cat /dev/zero >/run/synod/fill")
        assert "'/run/synod' has only 0 KiB left" in warnings(armed)
        armed.ok("node3", "systemctl", "start", WEB)
        assert armed.active(WEB) == [NODE]
        armed.stop(WEB)
        fill(armed, "/run/synod")
        armed.ok("node3", "synodctl", "start", WEB)
        armed.wait(lambda: "No space left on device" in trouble(armed), "degraded mode")
        armed.wait(lambda: NODE not in armed.armed(), "the watchdog is disarmed")
        armed.ok(NODE, "rm", "/run/synod/fill")
        recovers(armed)
        armed.stop(WEB)


def test_an_agent_in_a_crash_loop_stops_its_units_and_tries_again(armed: Cluster) -> None:
    armed.lab.write(NODE, "/run/failing.py", FAILING_AGENT)
    service = "[Service]\nExecStart=\nExecStart=/usr/bin/python3 /run/failing.py\n"
    with armed.drop_in(NODE, "synod.service", service):
        crash(armed)
        try:
            armed.ok(NODE, "touch", "/run/defect")
            armed.wait(lambda: "keeps failing" in trouble(armed), "degraded mode")
            armed.wait(lambda: NODE not in armed.armed(), "it is disarmed")
            assert armed.active(WEB) == []
        finally:
            armed.ok(NODE, "rm", "/run/defect")
        recovers(armed)


def test_an_entry_that_raises_and_an_endless_loop_stop_no_other_unit(armed: Cluster) -> None:
    service = "[Service]\nExecStart=\nExecStart=/usr/bin/python3 /run/defective.py\n"
    endless = f"[X-Synod]\nNodes={NODE}\n[Service]\nExecStart=/bin/sleep infinity\n"

    def restart_agents() -> None:
        for node in NODES:
            armed.ok(node, "systemctl", "restart", "synod.service")
            armed.settle()

    before = armed.invocation(NODE, WEB)
    with armed.units({"endless.service": endless}):
        with ExitStack() as stack:
            for node in NODES:
                armed.lab.write(node, "/run/defective.py", DEFECTIVE_AGENT)
                stack.enter_context(armed.drop_in(node, "synod.service", service))
            restart_agents()
            agents = [armed.agent(node) for node in NODES]
            assert armed.run("node1", "synodctl", "set-attribute", "node1", "poison", "1").returncode != 0
            armed.wait(lambda: "KeyError in apply()" in warnings(armed), "the health names the entry")
            armed.ok("node1", "synodctl", "start", "endless.service")
            armed.wait(lambda: "'endless.service' aside" in str(armed.status("node3")["alarms"]), "an alarm")
            assert [armed.agent(node) for node in NODES] == agents
        restart_agents()  # these would apply the entry, but a snapshot has replaced it
        armed.wait(lambda: armed.active("endless.service") == [NODE], "the unit starts")
    armed.ok("node1", "synodctl", "acknowledge", "--all")
    assert armed.invocation(NODE, WEB) == before


LISTENER = """
import asyncio, subprocess
from synod.host.systemd.bus import Bus

class Listener:
    resync = staticmethod(lambda: asyncio.sleep(0))
    lost = staticmethod(lambda: None)

    def received(self, signal):
        if signal.interface == "org.example":
            print(signal.member)
            done.set()

async def main():
    bus = Bus()
    bus.add_listener(Listener())
    running = asyncio.create_task(bus.run())
    await bus.wait_connected()
    for user in ("nobody", "root"):
        send = ("dbus-send", "--system", "--dest=" + bus._connection.unique_name, "/", "org.example." + user)
        subprocess.run(("runuser", "-u", user, "--", *send))
    await done.wait()

done = asyncio.Event()
asyncio.run(main())
"""


@BOTH_RELEASES
@pytest.mark.parametrize("node", ["node1", "node2"])
def test_the_bus_delivers_no_signal_of_another_user(cluster: Cluster, node: str) -> None:
    """On Debian 13, node2 has dbus-broker."""
    owner = cluster.ok(node, "busctl", "status", "org.synod1.Agent")
    assert f"PID={cluster.agent(node)}" in owner.splitlines()
    assert cluster.ok(node, "python3", "-c", LISTENER) == "root"


def test_a_running_unit_whose_annotation_becomes_unusable_stays_the_only_copy(cluster: Cluster) -> None:
    name, drop_in = "single.service", "single.service.d/large.conf"
    lists = "".join(f"{key}={'x' * 200}{n}.service\n" for key in LISTS for n in range(1000))
    with cluster.units({name: "[X-Synod]\n[Service]\nExecStart=/bin/sleep infinity\n"}):
        cluster.ok("node1", "systemctl", "start", name)
        (home,) = cluster.active(name)
        before, agent = cluster.invocation(home, name), cluster.agent(home)
        cluster.write_units({drop_in: f"[X-Synod]\n{lists}"}, [home])
        cluster.wait(lambda: "[too-large]" in cluster.journal(home, "-u", "synod.service"), "the finding")
        cluster.wait(lambda: not cluster.is_reported(name, [home]), "the log knows")
        other = next(node for node in cluster.members if node != home)
        cluster.systemctl(other, "start", "--no-block", name)
        cluster.ok(other, "systemctl", "start", "db.service")
        assert cluster.active(name) == [home]
        assert (cluster.invocation(home, name), cluster.agent(home)) == (before, agent)
        assert cluster.show(name)["placed_on"] == [home]
        cluster.write_units({drop_in: ""}, [home])
