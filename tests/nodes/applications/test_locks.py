# SPDX-License-Identifier: LGPL-2.1-or-later
"""Locks and elections on real nodes. All nodes share one clock, so their histories can be checked."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster
from simtest.core.lock_history import Holding, check_holdings
from tests.nodes.applications.conftest import ALICE, APPS, BOB
from tests.nodes.labs import BOTH_RELEASES

pytestmark = [pytest.mark.system, APPS]

WORKER = "/usr/share/doc/synod/examples/worker/worker.py"
LOCK = ("synodctl", "lock")

CONTENDER = """
import itertools, json, sys, time
from synod.client import BlockingClient, errors

name, stamps = sys.argv[1], int(sys.argv[2])
with BlockingClient() as client:
    for turn in itertools.count():
        record = dict(name=name, asked_at=time.time_ns(), is_shared=name == "brief" and turn % 2 == 0)
        try:
            with client.lock(name, is_shared=record["is_shared"]) as lock:
                record |= dict(token=lock.token, granted_at=time.time_ns())
                for _ in range(stamps):
                    print(json.dumps(record | dict(ended_at=time.time_ns())), flush=True)
                    time.sleep(0.05)
        except errors.NoAgentError:
            time.sleep(0.2)
"""
"""Takes a lock again and again, ignores its loss, and prints when it was alive."""

BAD_INPUT = """
from synod.client import BlockingClient, errors

def attempt(name, **options):
    try:
        client.lock(name, **options).release()
        print("granted")
    except errors.SynodError as error:
        print(type(error).__name__)

with BlockingClient() as client:
    attempt("a b")
    attempt("x", value="v" * 257)
    with client.campaign("x", "me") as held:
        assert next(client.observe("x")) == client.leader("x")
        assert (client.leader("x").token, held.is_lost) == (held.token, False)
        attempt("x", timeout_sec=0)
        attempt("x", timeout_sec=0.2)
        for _ in range(63):
            client.call("org.synod1.Locks", "RequestLock", "sbbbs", "x", False, False, True, "")
        attempt("y")
    attempt("y")
"""

DAEMON = """
import sys
from subprocess import DEVNULL, Popen
Popen(["sleep", sys.argv[1]], start_new_session=True, stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL)
"""

WITH_DESCRIPTOR = """
import asyncio, os
from synod.host.systemd.shim import Connection, Message

async def main():
    bus = await Connection(None, needs_unix_fds=True).connect()
    call = Message("org.synod1", "/org/synod1", "org.synod1.Locks", "ListLocks", signature="h", body=[0],
                   unix_fds=[os.open(os.devnull, os.O_RDONLY)])
    print((await bus.call(call)).error_name)

asyncio.run(main())
"""


def claims(cluster: Cluster, name: str, node: str) -> list[tuple[str, int]]:
    _, rows = cluster.ask(node, "list-locks")
    return [(row["node"], row["token"]) for row in rows or () if row["name"] == name]


def holder(cluster: Cluster, name: str, node: str) -> str | None:
    return next((where for where, token in claims(cluster, name, node) if token), None)


@contextmanager
def running(cluster: Cluster, node: str, output: Path, *argv: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program, with its output in a file that survives a power loss."""
    script = f'echo $$ >/run/{output.name}.pid; exec "$@"'
    with output.open("w") as file:
        child = cluster.lab.popen(node, ("sh", "-c", script, "sh", *argv), stdout=file)
    try:
        yield child
    finally:
        if child.poll() is None and cluster.lab.is_on(node):
            kill(cluster, node, output.name)
        child.wait(30)


def kill(cluster: Cluster, node: str, name: str) -> None:
    cluster.run(node, "sh", "-c", f"kill -9 $(cat /run/{name}.pid)")


@BOTH_RELEASES
def test_the_command_is_like_flock(apps: Cluster, tmp_path: Path) -> None:
    first = apps.run("node2", *ALICE, *LOCK, "job", "-c", "echo $SYNOD_LOCK_TOKEN; exit 7")
    assert first.returncode == 7, first.stderr
    with running(apps, "node1", tmp_path / "job", *LOCK, "-s", "-o", "job", "--", "sleep", "601"):
        apps.wait(lambda: apps.run("node1", "pgrep", "-fx", "sleep 601").stdout, "the command runs")
        assert apps.armed() == ["node1"]
        listed = apps.ok("node3", "synodctl", "list-locks", "--no-legend").split()
        assert listed[:5] == ["job", "held", "shared", "enforced", "node1"]
        busy = apps.run("node3", *LOCK, "-n", "-E", "9", "job", "true")
        assert (busy.returncode, busy.stderr) == (9, "")
        later = apps.ok("node2", *LOCK, "-snF", "--advisory", "job", "printenv", "SYNOD_LOCK_TOKEN")
        assert int(later) > int(first.stdout)
    assert apps.run("node3", *LOCK, "-w", "20", "job", "/missing").returncode == 69
    assert not apps.run("node1", "pgrep", "-fx", "sleep 601").stdout
    apps.wait(lambda: not apps.armed(), "the watchdogs are disarmed")


def test_bad_input_gets_named_errors(apps: Cluster) -> None:
    denied = apps.run("node1", *BOB, *LOCK, "x", "true")
    assert (denied.returncode, "org.synod1.lock" in denied.stderr) == (4, True)
    apps.ok("node1", *BOB, "busctl", "call", "org.synod1", "/org/synod1", "org.synod1.Locks", "ListLocks")
    assert apps.ok("node1", *ALICE, "python3", "-c", BAD_INPUT).split() == [
        "UsageError",
        "UsageError",
        "LockBusyError",
        "LockBusyError",
        "LimitExceededError",
        "granted",
    ]


def test_the_message_bus_refuses_a_call_with_a_descriptor(apps: Cluster) -> None:
    apps.ok("node1", *BOB, "synodctl", "list-locks")
    assert apps.ok("node1", *BOB, "python3", "-c", WITH_DESCRIPTOR).strip().endswith(".AccessDenied")


def test_holders_never_overlap_through_faults(apps: Cluster, tmp_path: Path) -> None:
    def output(name: str) -> str:
        return (tmp_path / name).read_text()

    def takes_over(node: str) -> None:
        apps.wait(lambda: output(f"long-{node}"), f"{node} gets the lock", 40)
        for text in ("working with", f"the leader is {node}"):
            apps.wait(lambda text=text: text in output(f"worker-{node}"), f"{node} prints '{text}'")

    with ExitStack() as stack:

        def start(name: str, node: str, *argv: str) -> subprocess.Popen[bytes]:
            return stack.enter_context(running(apps, node, tmp_path / f"{name}-{node}", *ALICE, *argv))

        for node in NODES:
            start("long", node, "python3", "-c", CONTENDER, "long", "100000")
            start("brief", node, "python3", "-c", CONTENDER, "brief", "3")
            start("worker", node, "python3", WORKER)
            for name in ("long", "example/worker"):
                apps.wait(lambda n=name, at=node: at in dict(claims(apps, n, at)), "the request is queued")
        start("flood", "node3", "python3", "-c", CONTENDER, "flood", "0")
        command = start("command", "node1", *LOCK, "job", "sleep", "600")
        apps.wait(lambda: holder(apps, "job", "node1"), "the command has its lock")
        takes_over("node1")
        before, init = claims(apps, "long", "node3"), apps.lab.pid("node1")
        apps.kill_agent("node1")
        apps.ok("node1", "systemctl", "kill", "--signal=KILL", "synod-bus.service")
        apps.settle()
        count = len(output("brief-node1"))
        apps.wait(lambda: len(output("brief-node1")) > count + 2000, "the new agent grants locks")
        assert claims(apps, "long", "node3") == before

        with apps.isolated(["node1"]):
            takes_over("node2")
        assert (apps.lab.pid("node1"), command.wait(30)) == (init, 75)
        killed = apps.journal("node1", "-u", "synod-lock-holders.service")
        assert ("'long'" in killed, "worker" in killed) == (True, False)
        apps.settle()

        apps.cut_power("node2")
        takes_over("node3")
        kill(apps, "node3", "worker-node3")
        apps.wait(lambda: holder(apps, "example/worker", "node3") == "node1", "node1 leads again")

    holdings = {
        (file.name, record["asked_at"]): Holding(client=file.name, **record)
        for file in (*tmp_path.glob("long-*"), *tmp_path.glob("brief-*"))
        for record in map(json.loads, file.read_text().splitlines())
    }
    assert len({one.client for one in holdings.values()}) == 2 * len(NODES)
    assert check_holdings(holdings.values()) is None


def test_everything_that_a_command_starts_holds_its_lock(apps: Cluster) -> None:
    def workers(number: int) -> list[str]:
        return [node for node in NODES if apps.run(node, "pgrep", "-fx", f"sleep {number}").stdout]

    def daemon(number: int) -> tuple[str, ...]:
        """Return a command that exits at once, and leaves a daemon without the descriptor."""
        return "python3", "-c", DAEMON, str(number)

    def is_busy(name: str) -> bool:
        return apps.run("node3", *LOCK, "-n", name, "true").returncode == 1

    # A user who is not root, under two locks; a terminal; a user's own group; a caller that is killed.
    apps.ok("node1", *ALICE, *LOCK, "outer", *LOCK, "-o", "inner", *daemon(611))
    apps.ok("node1", "script", "-qec", "synodctl lock tty -c 'read x </dev/tty'", "/dev/null", stdin="x\n")
    apps.ok("node1", "systemd-run", "--wait", "--uid=alice", "-p", "Delegate=yes", *LOCK, "own", "true")
    script = "setsid -f sleep 612; kill -9 $PPID; sleep 60"
    apps.ok("node1", "systemd-run", "-p", "KillMode=process", *LOCK, "-o", "killed", "-c", script)
    apps.wait(lambda: workers(612) and not apps.run("node1", "pgrep", "synodctl").stdout, "synodctl is gone")
    apps.kill_agent("node1")
    apps.settle()
    assert [is_busy(name) for name in ("outer", "inner", "killed")] == [True] * 3
    assert (workers(611), apps.armed()) == (["node1"], ["node1"])

    # The command stays in the calling service, with its limits, and ends with it.
    apps.ok(
        "node2", "systemd-run", "-u", "caller", "-p", "RemainAfterExit=yes", *LOCK, "service", *daemon(613)
    )
    apps.wait(lambda: workers(613), "the service has its lock")
    assert "sleep 613" in apps.ok("node2", "systemctl", "status", "caller")
    apps.ok("node2", "systemctl", "stop", "caller")
    assert not workers(613)
    apps.ok("node3", *LOCK, "-w", "20", "service", "true")

    init = apps.lab.pid("node1")
    with apps.isolated(["node1"]):
        apps.ok("node2", *LOCK, "-w", "30", "outer", "true", timeout=40)
        assert (workers(611), workers(612), apps.lab.pid("node1")) == ([], [], init)
    apps.settle()
    for node in NODES:
        apps.wait(
            lambda n=node: not apps.ok(n, "find", "/sys/fs/cgroup", "-name", "synod-lock-[0-9]*"), "no group"
        )


def test_the_watchdog_resets_a_node_whose_holder_survives(apps: Cluster) -> None:
    apps.ok("node2", "systemctl", "mask", "--runtime", "synod-lock-holders.service")
    apps.ok("node2", "systemd-run", *LOCK, "-F", "job", "sleep", "602")
    apps.wait(lambda: apps.run("node2", "pgrep", "-fx", "sleep 602").stdout, "node2 holds the lock")
    with apps.isolated(["node2"]):
        apps.ok("node1", *LOCK, "-w", "30", "job", "true", timeout=40)
        assert not apps.lab.is_on("node2")


def test_a_shutdown_passes_the_lock_of_a_slow_service_on(apps: Cluster) -> None:
    apps.ok("node3", "systemd-run", "-p", "KillSignal=SIGWINCH", *LOCK, "-F", "job", "sleep", "600")
    apps.wait(lambda: apps.run("node3", "pgrep", "-fx", "sleep 600").stdout, "node3 holds the lock")
    apps.run("node3", "systemctl", "poweroff", "--no-block")
    apps.ok("node1", *LOCK, "-w", "30", "job", "true", timeout=40)
    apps.wait(lambda: not apps.lab.is_on("node3"), "node3 is off")
