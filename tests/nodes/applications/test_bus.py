# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1 with busctl, gdbus, synodctl and polkitd, on dbus-daemon (node1) and dbus-broker (node2)."""

import base64
import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from harness.builds import DPKG_INSTALL, copy_packages
from harness.cluster import Cluster
from synod import __version__
from synod.api.access import Access
from synod.api.methods import METHODS
from synod.model.snapshot import decode_state
from tests.nodes.applications.conftest import ALICE, APPS, BOB
from tests.nodes.labs import deb, needs

pytestmark = [pytest.mark.system, APPS, needs(in_order=True)]

MANAGER = ("org.synod1", "/org/synod1", "org.synod1.Manager")
BOTH_BUSES = pytest.mark.parametrize("node", ["node1", "node2"])
WEB = "web.service"
SERVICE = "[X-Synod]\n[Service]\nExecStart=/bin/sleep infinity\nTimeoutStopSec=2\n"
UNITS = {
    WEB: SERVICE,
    "many@.service": SERVICE,
    "slow.service": SERVICE + "Type=notify\n[X-Synod]\nNodes=node1\n",
    "bad.service": "[X-Synod]\nNodes=node3\n[Service]\nType=oneshot\nExecStart=/bin/false\n",
}
RULE = """polkit.addRule(function(action, subject) {
    if (subject.user == "bob" && action.lookup("unit") == "web.service")
        return action.lookup("verb") == "restart" ? polkit.Result.YES : polkit.Result.NO;
});
"""
RUN_JOB = """import sys, synod.client
with synod.client.BlockingClient() as client:
    client.run_job(*sys.argv[1:])
"""


@pytest.fixture(scope="module", autouse=True)
def units(apps_lab: Cluster) -> None:
    apps_lab.everywhere("install", "-m644", "/dev/stdin", "/etc/polkit-1/rules.d/60-bob.rules", stdin=RULE)
    apps_lab.place(UNITS)


def read(apps: Cluster, node: str, name: str, path: str = "") -> Any:
    """Return a property of the manager, or of an object such as /node/node1."""
    where = "org.synod1", f"/org/synod1{path}", f"org.synod1.{(path or '/manager').split('/')[1].title()}"
    return json.loads(apps.ok(node, *BOB, "busctl", "-j", "get-property", *where, name))["data"]


def call(apps: Cluster, node: str, user: tuple[str, ...], member: str, *words: str, path: str = "") -> str:
    """Return what gdbus prints: the results, or the error with its name."""
    where = "--system", "-d", "org.synod1", "-o", f"/org/synod1{path}", "-m", f"org.synod1.{member}"
    done = apps.run(node, *user, "gdbus", "call", *where, *words)
    return (done.stdout + done.stderr).strip()


@contextmanager
def signals(apps: Cluster, node: str) -> Iterator[Callable[[str], str]]:
    """Yield a function that waits for a pattern in the signals that bob receives, and returns them all."""
    file = apps.path(node, "/run/signals")

    def expect(pattern: str) -> str:
        apps.wait(lambda: re.search(pattern, file.read_text()), pattern, 40)
        return file.read_text()

    read(apps, node, "State")
    apps.ok(
        node,
        "systemd-run",
        "-Gu",
        "signals",
        "--uid=bob",
        "-pStandardOutput=truncate:/run/signals",
        "-pType=exec",
        "gdbus",
        "monitor",
        "--system",
        "-d",
        "org.synod1",
    )
    try:
        expect("is owned by")
        yield expect
    finally:
        print(file.read_text())
        apps.ok(node, "systemctl", "stop", "signals")


@BOTH_BUSES
def test_a_call_starts_the_service_without_privileges(apps: Cluster, node: str) -> None:
    apps.ok(node, "systemctl", "stop", "synod-bus.service")
    assert apps.ok(node, *BOB, "busctl", "get-property", *MANAGER, "Version") == f's "{__version__}"'
    assert apps.ok(node, "ps", "-o", "user:20=", apps.property(node, "synod-bus", "MainPID")) == "synod-api"
    assert apps.ok(node, "stat", "-c", "%U %G %a", "/run/synod-api/agent.sock") == "root synod-api 660"


@BOTH_BUSES
def test_every_user_reads_every_object(apps: Cluster, node: str) -> None:
    paths = apps.ok(node, *BOB, "busctl", "tree", "--list", "org.synod1").split()
    assert {"/org/synod1/unit/web_2eservice", "/org/synod1/node/node3"} <= set(paths)
    for path in paths:
        apps.ok(node, *BOB, "busctl", "introspect", "org.synod1", path)
    assert (read(apps, node, "Leader"), read(apps, node, "Members")) == (apps.leader(), list(apps.members))
    assert "('node1', 'online', 'voter', " in call(apps, node, BOB, "Manager.ListNodes")
    assert "('slow.service', 'stopped', 'inactive', " in call(apps, node, BOB, "Manager.ListUnits")
    assert "/org/synod1/node/node3" in call(apps, node, BOB, "Manager.GetNode", "node3")
    assert "Error.NoSuchObject" in call(apps, node, BOB, "Manager.GetUnit", "''")


@BOTH_BUSES
def test_jobs_change_the_properties_before_they_end(apps: Cluster, node: str) -> None:
    path = "/unit/web_2eservice"
    with signals(apps, node) as expect:
        job = call(apps, node, ALICE, "Unit.Start", path=path).split("'")[1]
        expect(f"(?s)JobNew.*'ActiveState': <'active'>.*JobRemoved [^\n]*{job}', '{WEB}', 'done'")
        expect(f"Event .'unit-started', 'node.', '{WEB}'")
        before = read(apps, node, "Nodes", path)
        apps.ok(node, *ALICE, "python3", "-c", RUN_JOB, "MoveUnit", WEB, "")
        assert before != read(apps, node, "Nodes", path) == apps.active(WEB)
        apps.ok(node, *ALICE, "python3", "-c", RUN_JOB, "StopUnit", WEB)
        assert read(apps, node, "ActiveState", path) == "inactive"
        call(apps, node, ALICE, "Manager.StartUnit", "bad.service")
        expect("JobRemoved .*'bad.service', 'failed'")
    apps.stop("bad.service")
    assert call(apps, node, ALICE, "Manager.ResetFailedUnit", "bad.service") == "()"


def test_nodes_tickets_and_the_pause(apps: Cluster) -> None:
    node3 = "/node/node3"
    for member, words, path, name, where, value in (
        ("Node.SetAttribute", ("rack", "a", "false"), node3, "Attributes", node3, {"rack": "a"}),
        ("Manager.GrantTicket", ("site",), "", "State", "/ticket/site", "granted"),
        ("Ticket.Standby", (), "/ticket/site", "State", "/ticket/site", "standby"),
        ("Manager.Pause", (), "", "Paused", "", True),
        ("Manager.Resume", (), "", "Paused", "", False),
    ):
        assert "InteractiveAuthorizationRequired" in call(apps, "node1", BOB, member, *words, path=path)
        assert call(apps, "node1", ALICE, member, *words, path=path) == "()"
        assert read(apps, "node1", name, where) == value
    assert "('site', 'standby', " in call(apps, "node1", BOB, "Manager.ListTickets")
    apps.ok("node1", *ALICE, "python3", "-c", RUN_JOB, "DrainNode", "node3")
    assert read(apps, "node1", "State", node3) == "drained"
    assert call(apps, "node1", ALICE, "Node.Undrain", path=node3) == "()"


@BOTH_BUSES
def test_polkit_sees_the_unit_and_the_verb_and_errors_have_names(apps: Cluster, node: str) -> None:
    for user, member, words, expected in (
        (BOB, "Manager.RestartUnit", [WEB], "/org/synod1/job/"),
        (BOB, "Manager.StopUnit", [WEB], "Error.AccessDenied"),
        (BOB, "Manager.RestartUnit", ["slow.service"], "Error.InteractiveAuthorizationRequired"),
        (ALICE, "Manager.StartUnit", ["none.service"], "Error.NoSuchObject"),
        (ALICE, "Manager.StartUnit", ["web"], "Error.InvalidArgs"),
        (ALICE, "Manager.StartUnit", ["x" * 100000], "Error.LimitExceeded"),
        (ALICE, "Manager.DrainNode", ["node9"], "Error.NoSuchObject"),
        (ALICE, "Manager.MoveUnit", ["bad.service", "node1"], "Error.Refused"),
        (ALICE, "Manager.AcknowledgeAlarm", ["1"], "Error.NoSuchObject"),
        (ALICE, "Control.OpenRequest", ["token", "'{}'"], "Error.AccessDenied"),
    ):
        assert expected in call(apps, node, user, member, *words)


@BOTH_BUSES
def test_synodctl_without_root(apps: Cluster, node: str) -> None:
    apps.ok(node, *ALICE, "synodctl", "start", "--wait", "web")
    for words in (["list-nodes"], ["why", "web"]):
        assert apps.ok(node, *BOB, "synodctl", *words) == apps.ok(node, "synodctl", *words)
    assert WEB in apps.ok(node, *BOB, "synodctl", "status")
    for line, text in (("stop web", "access denied"), ("pause", "authentication"), ("token", "only root")):
        done = apps.run(node, *BOB, "synodctl", *line.split())
        assert (done.returncode, done.stderr.count("\n"), text in done.stderr) == (4, 1, True), done.stderr


TYPIST = """import os, pty, sys
def output(terminal):
    text = os.read(terminal, 4096)
    if b"Password:" in text:
        while pty.tty.tcgetattr(terminal)[3] & pty.tty.ECHO:
            pass
        os.write(terminal, b"opensesame\\n")
    return text
sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:], output)))
"""


def test_synodctl_asks_for_a_password_on_a_terminal(apps: Cluster) -> None:
    apps.ok("node1", "sh", "-c", "useradd -G sudo carol && echo carol:opensesame | chpasswd")
    command = *BOB, "python3", "-c", TYPIST, "synodctl", "set-attribute", "node1", "typed", "yes"
    assert apps.run("node1", *command, "--no-ask-password").returncode == 4
    assert "org.synod1.manage-nodes" in apps.ok("node1", *command, timeout=20)
    assert read(apps, "node1", "Attributes", "/node/node1") == {"typed": "yes"}
    assert apps.run("node1", "pidof", "pkttyagent").stdout == ""


def test_synodctl_over_ssh(apps: Cluster) -> None:
    apps.ok("node1", "ssh-keygen", "-qt", "ed25519", "-N", "", "-f", "/root/.ssh/id_ed25519")
    apps.ok("node1", "sh", "-c", "ssh-keyscan -t ed25519 node2 >/root/.ssh/known_hosts")
    key = apps.ok("node1", "cat", "/root/.ssh/id_ed25519.pub")
    apps.ok("node2", "usermod", "-p", "*", "alice")
    apps.ok("node2", *ALICE, "sh", "-c", "mkdir -m700 ~/.ssh; cat >~/.ssh/authorized_keys", stdin=key)
    remote = "synodctl", "-H", "alice@node2"
    assert json.loads(apps.ok("node1", "synodctl", "status", "--json", *remote[1:]))["node"] == "node2"
    apps.ok("node1", *remote, "set-attribute", "node2", "remote", "yes")
    assert read(apps, "node2", "Attributes", "/node/node2") == {"remote": "yes"}
    assert "'$a; b' is not a node name" in apps.run("node1", *remote, "drain", "$a; b").stderr
    assert apps.run("node1", *remote, "token").returncode == 4
    for verb, status in (("status", 7), ("monitor", 7), ("list-tokens", 7), ("pause", 75)):
        done = apps.run("node1", "synodctl", "-Hnode2:1", verb)
        assert (done.returncode, "may have taken effect" in done.stderr) == (status, verb == "pause")


QUERIES = [name for name, method in METHODS.items() if method.access is Access.ANYONE]
QUERY = """import json, sys, synod.cli.common.client as c, synod.api.methods as m
for name in sys.argv[1:]:
    params = {"unit": "web.service"} if name in ("show", "why") else {}
    print(json.dumps(c.query(m.METHODS[name], params)))
"""


def test_reading_shows_no_secret_and_writes_nothing(apps: Cluster) -> None:
    token = apps.request("node1", "token")["token"].partition(".")[0]
    content = base64.b64encode(b"[Service]\nExecStart=/bin/echo opensesame\n").decode()
    assert apps.ask("node1", "set-files", files={"secret.service": content})[0] == 0
    assert apps.run("node1", *BOB, "synodctl", "show", "many@1").returncode == 5
    said = apps.ok("node1", *BOB, "python3", "-c", QUERY, *QUERIES)
    image = base64.b64decode(json.loads(said.splitlines()[QUERIES.index("why")])["state"])
    assert [one for one in (token, content, "opensesame") if one.encode() in said.encode() + image] == []
    assert "many@1.service" not in decode_state(image).rows


FLOOD = """import asyncio, itertools, sys, time
from synod.client import Client
from synod.host.systemd.shim import Message

async def bus(client):
    await client.call("org.synod1.Manager", "ListUnits")

async def agent(_):
    reader, writer = await asyncio.open_unix_connection("/run/synod-api/agent.sock")
    writer.write(b'{"method": "why", "params": {"unit": "web.service"}}\\n')
    assert b'"exit": 0' in await reader.read()
    writer.close()

async def repeat(client, end):
    for count in itertools.count():
        if time.monotonic() > end:
            return count
        await globals()[sys.argv[1]](client)

async def main():
    async with Client() as client, Client() as deaf:
        transport = deaf.connection.transport
        asyncio.get_running_loop().remove_reader(transport._fd)
        for _ in range(300):
            transport.send(Message("org.synod1", "/org/synod1", None, "Introspect"))
        print(sum(await asyncio.gather(*(repeat(client, time.monotonic() + 7) for _ in range(100)))))

asyncio.run(main())
"""


@BOTH_BUSES
def test_a_flood_costs_no_lease_and_other_users_are_served(apps: Cluster, node: str) -> None:
    """The floods last longer than the lease. Each also has a connection that never reads its replies."""
    apps.ask(node, "start", unit=WEB, wait=True)
    apps.ask(node, "move", unit=WEB, node=node, wait=True)
    before = [node], apps.invocation(node, WEB), apps.agent(node)
    users = {"bus": BOB, "agent": ("runuser", "-u", "synod-api", "--")}
    floods = [apps.begin(node, *user, "python3", "-c", FLOOD, kind) for kind, user in users.items()]

    def has_ended() -> bool:
        assert apps.status(node)["lease"] == "valid"
        assert WEB in call(apps, node, ALICE, "Manager.ListUnits")
        return all(flood.poll() is not None for flood in floods)

    apps.wait(has_ended, "the end of the floods", 60, poll=0.5)
    for status, output in map(apps.finish, floods):
        assert status == 0, output
        assert int(output) >= 100
    assert (apps.active(WEB), apps.invocation(node, WEB), apps.agent(node)) == before


def test_the_service_outlasts_the_agent(apps: Cluster) -> None:
    apps.stop(WEB)
    with signals(apps, "node1") as expect:
        call(apps, "node1", ALICE, "Manager.StartUnit", "slow.service")
        assert "'start', 'slow.service'" in call(apps, "node1", BOB, "Manager.ListJobs")
        apps.kill_agent("node1")
        expect("JobRemoved .*'slow.service', 'unknown'")
        said = expect("(?s)'State': <'no-agent'>.*'Quorate': <true>")
        assert ("UnitRemoved" in said, said.count("is owned by")) == (False, 1)
    apps.settle()
    apps.wait(lambda: "slow" in apps.ok("node1", "systemctl", "list-jobs"), "the start continues")
    apps.ok("node1", "synodctl", "stop", "slow.service")
    apps.ok("node1", "systemctl", "stop", "slow.service")  # the agent would wait for its own start job
    apps.stop("slow.service")


def test_both_sides_of_a_partition_are_told(apps: Cluster) -> None:
    with signals(apps, "node1") as majority, signals(apps, "node2") as minority, apps.isolated(["node2"]):
        minority("'Quorate': <false>")
        assert "Error.NoQuorum" in call(apps, "node2", ALICE, "Manager.StartUnit", WEB)
        assert read(apps, "node2", "ActiveState", "/unit/web_2eservice") == "unknown"
        majority(r"(?s)'Members': <\['node1', 'node3'\]>.*Event .'node-lost', 'node2'")


def test_a_non_member_an_upgrade_a_purge_and_an_installation(apps: Cluster) -> None:
    """This is the last test, because node2 leaves the cluster."""
    node = "node2"
    apps.ok(node, "synodctl", "leave", "--yes")
    apps.wait(lambda: read(apps, node, "State") == "not-member", "the service notices")
    assert "Error.NotMember" in call(apps, node, BOB, "Manager.ListNodes")
    assert apps.run(node, *BOB, "synodctl", "status").returncode == 6
    copy_packages(apps, node, deb())
    before = apps.property(node, "synod-bus.service", "MainPID")
    apps.ok(node, *DPKG_INSTALL)
    assert apps.property(node, "synod-bus.service", "MainPID") not in (before, "0")
    apps.ok(node, "dpkg", "--purge", "synod")
    assert not apps.path(node, "/run/synod-api").exists()
    apps.ok(node, "userdel", "synod-api")  # this fails if the user has a process
    apps.ok(node, *DPKG_INSTALL)
    assert read(apps, node, "State") == "not-member"
