# SPDX-License-Identifier: LGPL-2.1-or-later
"""Events, recovery inhibitors and hooks on real nodes, through kill -9 and power loss (synod-events(7))."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from harness.cluster import Cluster
from tests.nodes.applications.conftest import ALICE, APPS, BOB
from tests.nodes.labs import needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, APPS, needs(in_order=True)]

RECOVERY = ("org.synod1", "/org/synod1", "org.synod1.Recovery")
STORE = "[X-Synod]\nPrefer=node3:10 node1:5\n[Service]\nExecStart=/bin/sleep infinity\n"
EXAMPLE = "/usr/local/bin/recover-node"
LOCKD = f"""[Service]
ExecStart=synodctl lock --shared lockd -- {EXAMPLE} true
Restart=always
RestartSec=2
StateDirectory=lockd
WorkingDirectory=/var/lib/lockd
StandardOutput=append:/run/lockd.out
[Install]
WantedBy=multi-user.target
"""
HOLDER = """
import asyncio
from synod.client import Client

async def main():
    async with Client() as client, client.inhibit("python", "test", 60) as inhibitor:
        async for event in client.events(inhibitor.cursor):
            print(event.kind, event.node, flush=True)
            await inhibitor.acknowledge(event)

asyncio.run(main())
"""
BAD_CALLS = """
from contextlib import ExitStack
from synod.client import BlockingClient, errors

with BlockingClient() as client, ExitStack() as stack:
    def hold(who="a", seconds=1):
        return stack.enter_context(client.inhibit(who, "test", seconds))

    hold().acknowledge(next(client.events("oldest")))
    for attempt in (
        lambda: client.read_events("nonsense"),
        lambda: hold(who="two\\nlines"),
        lambda: hold(seconds=7200),
        lambda: client.call("org.synod1.Recovery", "AcknowledgeFencing", "st", "none", 1),
        lambda: [hold() for _ in range(8)],
    ):
        try:
            attempt()
        except errors.SynodError as error:
            print(type(error).__name__)
"""
HOOKS = {
    "synod-event@node-lost.service.d/test.conf": "[Service]\nTimeoutStartSec=1\nExecStart=/bin/sleep 1000\n",
    "synod-event@node-fenced.service.d/test.conf": "[Service]\nExecStart=/bin/false\n",
    "synod-event@.service.d/all.conf": "[Service]\nStandardOutput=append:/run/hooks.out\n"
    "ExecStart=/bin/echo ${SYNOD_EVENT_KIND} ${SYNOD_EVENT_NODE} ${SYNOD_LOCAL_NODE} ${SYNOD_EVENT_TEXT}\n",
}
TAKEOVER = [
    "node-lost node3",
    "node-fenced node3",
    "unit-stopped node3",
    "unit-moved node1",
    "unit-started node1",
]


@contextmanager
def running(apps: Cluster, node: str, name: str, user: str, *command: str) -> Iterator[None]:
    """Run a program as a service that is restarted, with its output in /run/NAME.out."""
    settings = f"User={user}", "WorkingDirectory=~", "Restart=always", "RestartSec=1"
    options = [f"--property={one}" for one in (*settings, f"StandardOutput=append:/run/{name}.out")]
    apps.ok(node, "systemd-run", "--collect", f"--unit={name}", *options, *command)
    try:
        yield
    finally:
        print(name, lines(apps, node, name))
        apps.systemctl(node, "stop", name)


def lines(apps: Cluster, node: str, name: str) -> list[str]:
    path = apps.path(node, f"/run/{name}.out")
    return path.read_text().splitlines() if path.exists() else []


def seen(apps: Cluster, node: str, name: str) -> list[str]:
    """Return the kind and the node of the printed events, except those of the quorum and the leader."""
    printed = lines(apps, node, name)
    texts = ["{kind} {node}".format(**json.loads(one)) if one[0] == "{" else one for one in printed]
    return [" ".join(one.split()[:2]) for one in texts if one.startswith(("node-", "unit-", "gap"))]


def inhibitors(apps: Cluster) -> dict[str, list[str]] | None:
    status = apps.status("node1")
    return {one["who"]: one["delaying"] for one in status["inhibitors"]} if status.get("quorate") else None


def kill(apps: Cluster, node: str, *units: str) -> None:
    apps.ok(node, "kill", "-9", *(apps.property(node, unit, "MainPID") for unit in units))


def install_example(apps: Cluster, node: str) -> None:
    source = ROOT / "examples/recovery/recover-node.c"
    compiler = "cc", "-Wall", "-Wextra", "-Werror", "-o", apps.path(node, EXAMPLE), source, "-lsystemd"
    subprocess.run(compiler, check=True, timeout=120)
    apps.path(node, EXAMPLE).chmod(0o755)


def test_a_takeover_is_reported_once_and_waits_for_the_holders(apps: Cluster) -> None:
    install_example(apps, "node2")
    apps.place({"store.service": STORE})
    apps.write_units(HOOKS, ["node1"])
    apps.ok("node1", "synodctl", "set-property", "InhibitMaxSec=2min")
    apps.ok("node3", "systemctl", "start", "store.service")
    assert apps.property("node1", "synod-hooks.service", "UnitFileState") == "disabled"
    apps.ok("node1", "systemctl", "start", "synod-hooks.service")
    readers = ("node2", "example"), ("node1", "holder"), ("node1", "monitor"), ("node1", "hooks")
    with (
        running(apps, "node2", "example", "alice", EXAMPLE, "until [ -e /run/done ]; do sleep 0.2; done"),
        running(apps, "node1", "holder", "alice", "python3", "-c", HOLDER),
        running(apps, "node1", "monitor", "bob", "synodctl", "monitor", "--json", "--cursor-file=cursor"),
    ):
        apps.wait(lambda: inhibitors(apps) == {"recover-node": [], "python": []}, "both inhibitors", 60)
        for path in ("/home/bob/cursor", "/run/synod-hooks/cursor"):
            apps.wait(apps.path("node1", path).exists, path)
        kill(apps, "node1", "monitor", "synod-hooks", "synod-bus")
        apps.cut_power("node3")
        only_the_example = {"recover-node": ["node3"], "python": []}
        apps.wait(lambda: inhibitors(apps) == only_the_example, "the first acknowledgment", 60)
        assert "recovery inhibitor of recover-node on node2" in apps.ok("node1", "synodctl", "why", "store")
        assert "cleans up after a fenced node" in apps.ok("node1", "synodctl", "status")

        for node in ("node1", "node2"):
            kill(apps, node, "synod", "synod-bus")
        apps.wait(lambda: apps.is_quorate("node2") and inhibitors(apps) == only_the_example, "new agents")
        assert apps.active("store.service") == []
        apps.path("node2", "/run/done").touch()
        for reader in readers:
            apps.wait(lambda: TAKEOVER[-1] in seen(apps, *reader), f"the start, by {reader}")  # noqa: B023
            assert seen(apps, *reader) == TAKEOVER, reader
        assert inhibitors(apps) == {"recover-node": [], "python": []}
        assert not any("no acknowledgment" in apps.journal(node, "-u", "synod") for node in apps.on())

        kill(apps, "node2", "example")
        apps.ok("node1", "systemctl", "stop", "store.service")
        apps.wait(lambda: seen(apps, "node2", "example") == [*TAKEOVER, "unit-stopped node1"], "the stop")
    apps.wait(lambda: inhibitors(apps) == {}, "the inhibitors end with their holders")
    assert "node-lost node3 node1 node3 is lost" in lines(apps, "node1", "hooks")
    assert apps.journal("node1", "-u", "synod-hooks").count("has failed, and is not repeated") == 2
    replayed = apps.run("node1", "timeout", "4", "synodctl", "monitor", "--after-cursor=oldest").stdout
    assert "Z node-fenced     node3 is fenced: its lease has expired\n" in replayed


def test_a_holder_of_a_shared_lock_is_fenced_and_continues_after_its_own_power_loss(apps: Cluster) -> None:
    install_example(apps, "node3")
    apps.write_units({"lockd.service": LOCKD, **HOOKS}, ["node3"])
    apps.ok("node3", "systemctl", "enable", "--now", "lockd.service", "synod-hooks.service")
    apps.wait(apps.path("node3", "/var/lib/lockd/cursor").exists, "the first cursor")
    assert inhibitors(apps) == {"recover-node": []}
    apps.cut_power("node3")
    apps.wait(lambda: apps.states("node1").get("node3") == "fenced", "node3 is fenced")
    assert inhibitors(apps) == {}
    apps.power_on()
    for name, expected in (("lockd", TAKEOVER[:2]), ("hooks", [])):
        apps.wait(lambda: "node-joined node3" in seen(apps, "node3", name), name, 60)  # noqa: B023
        assert seen(apps, "node3", name) == [*expected, "node-joined node3"]
    apps.ok("node3", "systemctl", "disable", "--now", "lockd.service", "synod-hooks.service")


def test_bad_calls_get_named_errors(apps: Cluster) -> None:
    assert apps.ok("node1", *ALICE, "python3", "-c", BAD_CALLS).split() == [
        "UsageError",
        "UsageError",
        "UsageError",
        "NoSuchObjectError",
        "LimitExceededError",
    ]
    gdbus = "gdbus", "call", "-y", "-d", RECOVERY[0], "-o", RECOVERY[1], "-m", f"{RECOVERY[2]}.Inhibit"
    assert "InteractiveAuthorizationRequired" in apps.run("node1", *BOB, *gdbus, "a", "b", "1").stderr
    busctl = "busctl", "call", *RECOVERY, "ReadEvents", "st", "oldest", "0"
    assert "node-joined" in apps.ok("node2", *BOB, *busctl)
    apps.wait(lambda: inhibitors(apps) == {}, "the inhibitors end with their holder")
