# SPDX-License-Identifier: LGPL-2.1-or-later
"""Process groups on real nodes: synodctl, bad input, the example, and histories under faults."""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster
from synod.base.exits import ExitStatus
from tests.groups.histories import History, check_histories
from tests.nodes.applications.conftest import ALICE, APPS, BOB
from tests.nodes.labs import needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, APPS]

MEMBER = Path(__file__).with_name("group_member.py").read_text()
FLOOD = (ROOT / "tools/bench/groups/client.py").read_text()
COUNTER = "/usr/share/doc/synod/examples/counter/counter.py"
TOO_MANY = """
import contextlib, signal
from synod.client import BlockingClient, errors
with BlockingClient() as client, contextlib.ExitStack() as stack:
    try:
        for number in range(100):
            stack.enter_context(client.join_group(f"group{number}"))
    except errors.LimitExceededError:
        print("limit", number, flush=True)
        signal.pause()
"""
CLOSE_PORT = """table inet groups { chain input { type filter hook input priority 0;
tcp dport 8471 drop; tcp sport 8471 drop; }; }"""


class Program:
    """A program on a node, whose output goes to a file of the host."""

    def __init__(self, cluster: Cluster, path: Path, node: str, argv: tuple[str, ...]) -> None:
        self.cluster, self.node, self._path = cluster, node, path
        with path.open("w") as file:
            argv = ("sh", "-c", 'echo $$; exec "$@"', "sh", *argv)
            self.process = cluster.lab.popen(node, argv, stdin=subprocess.DEVNULL, stdout=file)

    @property
    def lines(self) -> list[str]:
        return self._path.read_text().split("\n")[1:-1]

    def expect(self, pattern: str, after: int = 0) -> None:
        self.cluster.wait(lambda: re.search(pattern, "\n".join(self.lines[after:]), re.M), pattern, 40)

    def kill(self, signal: str = "-KILL") -> None:
        if self.process.poll() is None:
            self.cluster.run(self.node, "kill", signal, self._path.read_text().split()[0])

    def history(self) -> History:
        (_, name, _), *records = map(json.loads, self.lines)
        history = History(name, "history")
        for method, *arguments in records:
            if method != "silent":
                getattr(history, method)(*arguments)
        return history

    def expect_own_message(self) -> None:
        self.expect('"name"')
        history = self.history()
        self.expect(f'"{history.name}/{len(history.calls) + 5}"')


class Programs(list[Program]):
    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def start(self, cluster: Cluster, node: str, *argv: str) -> Program:
        self.append(Program(cluster, self._directory / str(len(self)), node, argv))
        return self[-1]

    def member(self, cluster: Cluster, node: str) -> Program:
        self.start(cluster, node, "python3", "-c", MEMBER, "history").expect_own_message()
        return self[-1]

    def check(self, cluster: Cluster, survivors: list[Program]) -> None:
        def is_at_rest() -> bool:
            found = [one.history() for one in survivors]
            is_answered = all(list(one.calls.values())[-1].ended for one in found)
            return is_answered and len({one.events[-1] for one in found}) == 1

        for one in survivors:
            one.expect_own_message()
            one.kill("-USR1")
            one.expect('"silent"')
        cluster.wait(is_at_rest, "all messages are delivered")
        histories = {one: one.history() for one in self}
        check_histories(list(histories.values()), [histories[one] for one in survivors])


@pytest.fixture
def programs(tmp_path: Path) -> Iterator[Programs]:
    yield (started := Programs(tmp_path))
    for program in started:
        with suppress(IndexError):
            program.kill()
        program.process.wait(10)


def test_synodctl_and_bad_input(apps: Cluster, programs: Programs) -> None:
    send, listen = ("synodctl", "group", "send"), ("synodctl", "group", "listen", "chat")
    events = programs.start(apps, "node1", *listen, "--json")
    events.expect("joined")
    plain = programs.start(apps, "node2", *ALICE, *listen)
    events.expect("node2")
    apps.ok("node3", *ALICE, *send, "chat", stdin="one\n\ntwo")
    events.expect('"left"')
    for argv, text, status, message in (
        ((*send, "chat"), f"three\n{'x' * (2**20 + 1)}\n", ExitStatus.REFUSED, "line 2 has more than"),
        ((*send, "a b"), "", ExitStatus.USAGE, "not a group name"),
        ((*BOB, *send, "chat"), "no\n", ExitStatus.NO_PRIVILEGE, "org.synod1.join-group"),
    ):
        done = apps.run("node3", *argv, stdin=text)
        assert (done.returncode, done.stderr.count("\n"), message in done.stderr) == (status, 1, True), done
    programs.start(apps, "node3", *ALICE, "python3", "-c", TOO_MANY).expect("limit 32")
    apps.ok("node3", *send, "chat", stdin="four\n")
    plain.expect("four")
    assert plain.lines == ["one", "", "two", "three", "four"]
    apps.ok("node2", "systemctl", "stop", "synod-groups.service")
    assert plain.process.wait(10) == ExitStatus.FAILURE
    events.expect("node-lost")


ASK_AGENT = """import json, socket, sys
for method in sys.argv[1:]:
    with socket.socket(socket.AF_UNIX) as agent:
        agent.connect("/run/synod-api/agent.sock")
        agent.sendall(json.dumps({"method": method}).encode() + b"\\n")
        print(json.loads(agent.makefile().readline())["exit"])
"""


def test_the_daemon_may_call_only_the_methods_for_groups(apps: Cluster) -> None:
    apps.ok("node1", "synodctl", "group", "send", "chat", stdin="one\n")
    user = apps.ok("node1", "ps", "-o", "user:20=", apps.property("node1", "synod-groups", "MainPID"))
    assert user == "synod-groups"
    command = "setpriv", f"--reuid={user}", f"--regid={user}", "--groups=synod-api", "python3", "-c"
    said = apps.ok("node1", *command, ASK_AGENT, "group-commit", "status", "stop", "pause", "lock")
    assert list(map(int, said.split())) == [ExitStatus.USAGE] + [ExitStatus.NO_PRIVILEGE] * 4


def test_the_counter_survives_kill_and_power_loss(apps: Cluster, programs: Programs) -> None:
    first = programs.start(apps, "node1", "python3", COUNTER, "10")
    first.expect("^10$")
    second = programs.start(apps, "node2", *ALICE, "python3", COUNTER, "10")
    second.expect("^20$")
    first.kill()
    third = programs.start(apps, "node3", "python3", COUNTER, "50")
    third.expect("^[2-7].$")
    apps.cut_power("node2")
    late = programs.start(apps, "node1", "python3", COUNTER, "5")
    for copy in (third, late):
        copy.expect("^75$")
        assert copy.lines[-1] == "75"
    assert int(late.lines[0]) >= int(second.lines[-1])


def test_histories_under_faults(apps: Cluster, programs: Programs) -> None:
    members = {node: programs.member(apps, node) for node in NODES}

    def expect_gone(node: str, reason: str = "node-lost") -> None:
        for other in set(NODES) - {node}:
            members[other].expect(f'"{members[node].history().name}", "{reason}"')
            members[other].expect_own_message()

    def replace(node: str) -> None:
        assert members[node].process.wait(30) != 0
        apps.repair()
        members[node] = programs.member(apps, node)

    apps.ok("node2", "systemctl", "restart", "synod.service", "synod-bus.service")
    members["node2"].expect_own_message()
    members["node3"].kill()
    expect_gone("node3", "process-ended")
    replace("node3")

    apps.ok("node1", "systemctl", "kill", "--signal=KILL", "synod-groups.service")
    expect_gone("node1")
    replace("node1")

    apps.ok("node2", "systemctl", "kill", "--signal=STOP", "synod-groups.service")
    expect_gone("node2")
    apps.ok("node2", "systemctl", "kill", "--signal=CONT", "synod-groups.service")
    replace("node2")

    apps.ok("node3", "nft", "-f", "-", stdin=CLOSE_PORT)
    expect_gone("node3")
    refused = apps.run("node3", "synodctl", "group", "send", "history")
    apps.ok("node3", "nft", "delete", "table", "inet", "groups")
    assert "check TCP port 8471" in refused.stderr
    replace("node3")

    with apps.isolated(["node1"]):
        expect_gone("node1")
        assert apps.run("node1", "synodctl", "group", "send", "other").returncode == ExitStatus.NOT_QUORATE
    replace("node1")

    apps.cut_power("node2")  # it has the oldest daemon by now, which is the sequencer
    expect_gone("node2")
    programs.check(apps, [members["node1"], members["node3"]])


def test_full_speed_costs_no_lease_no_failover_and_no_log_entry(apps: Cluster, programs: Programs) -> None:
    unit = "[X-Synod]\nPrefer={}:10\n[Service]\nExecStart=/bin/sleep infinity\n"
    units = {f"on-{node}.service": unit.format(node) for node in NODES}
    victim, kept = (node for node in NODES if node != apps.leader())
    moved = f"on-{victim}.service"
    with apps.units(units):
        apps.ok("node1", "systemctl", "start", *units)
        before = {node: apps.invocation(node, f"on-{node}.service") for node in NODES}
        floods = {node: programs.start(apps, node, "python3", "-c", FLOOD, "send", "1024") for node in NODES}
        floods[kept].expect("^rate")
        index, cursors = apps.status()["applied_index"], {node: apps.cursor(node) for node in NODES}
        floods[kept].expect(r"(rate [1-9].*\n){11}")  # two leases
        assert apps.status()["applied_index"] == index
        assert [apps.since(node, cursors[node]) for node in NODES] == ["", "", ""]
        (bound,) = (row["lease_usec"] for row in apps.request(kept, "bounds") if row["unit"] == moved)
        apps.cut_power(victim)
        del before[victim]
        seconds = apps.wait(
            lambda: any(grant["node"] != victim for grant in apps.show(moved, kept)["grants"]), "a new grant"
        )
        apps.wait(lambda: apps.active(moved), "the unit runs again")
        floods[kept].expect("^rate [1-9]", after=len(floods[kept].lines))
        for flood in floods.values():
            flood.kill()
        print(f"takeover after {seconds:.2f} s, bound {bound / 1e6:.2f} s;", *floods[kept].lines)
        assert seconds < bound / 1e6
        assert before == {node: apps.invocation(node, f"on-{node}.service") for node in before}


@needs(nodes=2, networks=2, image="plain", has_broker=False, has_fast_lease=False)
def test_a_satellite_takes_part_and_a_lost_link_ends_no_membership(
    programs: Programs, new_lab: Cluster
) -> None:
    cluster = new_lab
    for node in cluster.members:
        addresses = " ".join(cluster.lab.state.address(node, link) for link in (0, 1))
        cluster.lab.write(node, "/etc/synod/synod.conf", f"[Cluster]\nAddress={addresses}\n")
    cluster.everywhere("systemctl", "restart", "synod.service")
    assert cluster.run("node1", "synodctl", "group", "send", "g").returncode == ExitStatus.NOT_CONFIGURED
    cluster.ok("node1", "synodctl", "init", "--name", "test")
    token = cluster.ok("node1", "synodctl", "token", "--role", "satellite")
    cluster.ok("node2", "synodctl", "join", "node1", "--token", token)
    members = [programs.member(cluster, node) for node in cluster.members]
    for link in (0, 1):
        cluster.lab.heal()
        cluster.wait(lambda: cluster.ask("node2", "status")[0] == 0, "a quorum")
        cluster.lab.cut("node1", "node2", only=link)
        members[1].expect_own_message()
    programs.check(cluster, members)
    cluster.lab.heal()
    cluster.ok("node2", "synodctl", "leave", "--yes")
    assert members[1].process.wait(20) == 1
    members[0].expect("node-lost")
    members[0].kill()
    members[0].process.wait(10)
    cluster.wait(lambda: not cluster.active("synod-groups.service"), "idle daemons exit", 75, poll=2)
