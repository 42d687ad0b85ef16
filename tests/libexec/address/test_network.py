# SPDX-License-Identifier: LGPL-2.1-or-later
"""libexec/synod-address in two network namespaces that are connected by a single link."""

import contextlib
import os
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from synod.early.address.watch import CORRECTIONS_MAX
from tests.monitor.processes import MonitorProcess, program_of, wait
from tests.paths import SRC

pytestmark = pytest.mark.root

V4, V6 = "192.0.2.10-24", "2001:db8::10-64"
MACS = {"left": "02:00:00:00:00:01", "right": "02:00:00:00:00:02"}
SETUP = """
link set lo up
link set eth0 up
addr add 192.0.2.{host}/24 dev eth0
addr add 2001:db8::{host}/64 dev eth0 nodad
link add spare0 type bridge
"""
# Prints who is told, and by what, as soon as it is heard.
OVERHEAR = """import socket
ear = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
ear.bind(("eth0", 3))
ear.settimeout(10)
print("listening", flush=True)
for _ in range(10000):
    frame = ear.recv(2048)
    if frame[12:14] == b"\\x08\\x06" and frame[28:32] == frame[38:42]:
        print("arp", frame[21], socket.inet_ntoa(frame[28:32]), flush=True)
    if frame[12:14] == b"\\x86\\xdd" and frame[20] == 58 and frame[54] == 136:
        host = socket.inet_ntop(socket.AF_INET6, frame[62:78])
        print("advertisement", frame[58] >> 5 & 1, host, flush=True)
"""

Done = subprocess.CompletedProcess[str]


@dataclass(frozen=True)
class Cable:
    """Two machines; the program is run on one of them."""

    program: Path
    roots: Path

    def environment(self, side: str) -> dict[str, str]:
        return os.environ | {"SYNOD_ROOT": str(self.roots / side)}

    def name(self, side: str) -> str:
        return f"synod-address-{os.getpid()}-{side}"

    def remove(self) -> None:
        for side in MACS:
            argv = ("ip", "netns", "del", self.name(side))
            subprocess.run(argv, capture_output=True, timeout=30, check=False)

    def ip(self, side: str, *arguments: str, check: bool = True) -> str:
        argv = ("ip", "-n", self.name(side), *arguments)
        done = subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 0 or not check, done.stderr
        return done.stdout

    def run(self, side: str, verb: str, instance: str, **environment: str) -> Done:
        return subprocess.run(
            ("ip", "netns", "exec", self.name(side), self.program, verb, instance),
            env=self.environment(side) | environment,
            capture_output=True,
            text=True,
            timeout=30,
            check=False,
        )

    def ok(self, side: str, verb: str, instance: str, **environment: str) -> str:
        done = self.run(side, verb, instance, **environment)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout.strip()

    def refused(self, side: str, instance: str, **environment: str) -> str:
        done = self.run(side, "start", instance, **environment)
        assert done.returncode in (1, 6)
        assert done.stderr.count("\n") == 1
        return done.stderr.strip()

    @contextlib.contextmanager
    def overhearing(self, side: str) -> Iterator[Iterator[str]]:
        argv = ("ip", "netns", "exec", self.name(side), "/usr/bin/python3", "-c", OVERHEAR)
        quiet = subprocess.DEVNULL
        with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=quiet, text=True) as listener:
            assert listener.stdout is not None
            assert listener.stdout.readline() == "listening\n"
            try:
                yield map(str.strip, listener.stdout)
            finally:
                listener.kill()


@pytest.fixture
def cable(program: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cable]:
    made = Cable(program, tmp_path_factory.mktemp("cable"))  # the path of a socket has at most 107 bytes
    made.remove()  # what a run that was killed has left
    try:
        for side in MACS:
            (made.roots / side / "run").mkdir(parents=True)
            subprocess.run(("ip", "netns", "add", made.name(side)), check=True, timeout=30)
        ends = [("netns", made.name(side), "address", mac) for side, mac in MACS.items()]
        pair = ("eth0", *ends[0], "type", "veth", "peer", "name", "eth0", *ends[1])
        subprocess.run(("ip", "link", "add", *pair), check=True, timeout=30)
        for host, side in enumerate(MACS, 1):
            for line in SETUP.format(host=host).strip().splitlines():
                made.ip(side, *line.split())
        yield made
    finally:
        made.remove()


@pytest.mark.parametrize("instance", [V4, V6])
def test_a_life_of_an_address(cable, instance):
    shown = instance.replace("-", "/")
    absent = cable.run("left", "status", instance)
    assert (absent.returncode, absent.stdout) == (3, f"{shown} is not on this node\n")
    cable.ok("left", "start", instance)
    assert cable.ok("left", "status", instance) == f"{shown} is on eth0"
    assert shown in cable.ip("left", "addr")
    # Again, as after a start that was cut short.
    cable.ok("left", "start", instance)
    cable.ok("left", "announce", instance)
    cable.ok("left", "stop", instance)
    assert shown not in cable.ip("left", "addr")
    cable.ok("left", "stop", instance)
    assert cable.run("left", "announce", instance).returncode == 1


@pytest.mark.parametrize("instance", [V4, V6])
def test_what_is_on_the_network_is_refused_until_it_is_free(cable, instance):
    host = instance.partition("-")[0]
    cable.ok("left", "start", instance)
    complaint = cable.refused("right", instance)
    taken = f"{host} is already in use on the network: {MACS['left']} answers for it on eth0;"
    assert complaint.startswith(taken)
    assert host not in cable.ip("right", "addr")
    # The old holder is dead: nobody answers.
    cable.ip("left", "link", "set", "eth0", "down")
    assert "has no carrier" in cable.refused("right", instance)
    cable.ip("left", "addr", "flush", "dev", "eth0")
    cable.ip("left", "link", "set", "eth0", "up")
    cable.ok("right", "start", instance)


def test_the_probe_can_be_left_out(cable):
    cable.ok("left", "start", V4)
    cable.ok("right", "start", V4, SYNOD_PROBE_MSEC="0")


@pytest.mark.parametrize(
    ("instance", "expected"),
    [(V4, ["arp 1 192.0.2.10", "arp 2 192.0.2.10"]), (V6, ["advertisement 1 2001:db8::10"])],
)
def test_neighbours_are_told_and_learn_it(cable, instance, expected):
    host = instance.partition("-")[0]
    cable.ip("right", "neigh", "add", host, "lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "stale")
    with cable.overhearing("right") as heard:
        cable.ok("left", "start", instance)
        assert [next(heard) for _ in expected] == expected
    assert MACS["left"] in cable.ip("right", "neigh", "show", host)


@contextlib.contextmanager
def watching(cable, tmp_path, instance, timeout="infinity", monitor_side="left", **variables):
    """Run the program as systemd does, beside a monitor.

    Yield the program, a function that waits for a status with some text, and the monitor.
    """
    argv = ("ip", "netns", "exec", cable.name("left"), cable.program, "start", instance)
    environment = {"NOTIFY_SOCKET": str(tmp_path / "notify"), "SYNOD_LINK_TIMEOUT_SEC": timeout, **variables}
    monitor = MonitorProcess(cable.roots / "left", ("ip", "netns", "exec", cable.name(monitor_side)))
    with monitor, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        (tmp_path / "notify").unlink(missing_ok=True)
        manager.bind(environment["NOTIFY_SOCKET"])
        manager.settimeout(30)

        def says(text):
            assert any(text in manager.recv(1000).decode() for _ in range(20))

        with subprocess.Popen(argv, env=cable.environment("left") | environment) as process:
            try:
                says(f"READY=1\nSTATUS={instance.replace('-', '/')} is on eth0")
                yield process, says, monitor
            finally:
                process.kill()


def test_a_stop_needs_no_second_process(cable, tmp_path):
    """During an upgrade, ExecStopPost= may be unable to import its modules."""
    with watching(cable, tmp_path, V4) as (process, _, _):
        process.terminate()
        assert process.wait(30) == -signal.SIGTERM
    assert V4.replace("-", "/") not in cable.ip("left", "addr")


def rests(process):
    wait(lambda: program_of(process.pid) == "sh")


def test_the_monitor_removes_the_address_of_a_stub(cable, tmp_path):
    with watching(cable, tmp_path, V4) as (process, _, _):
        rests(process)
        process.terminate()
        assert process.wait(30) == -signal.SIGTERM
        wait(lambda: "192.0.2.10" not in cable.ip("left", "addr"))


@pytest.mark.parametrize("instance", [V4, V6])
def test_a_stub_outlasts_its_monitor_and_the_next_one_sees_a_loss(cable, tmp_path, instance):
    shown = instance.replace("-", "/")
    with watching(cable, tmp_path, instance) as (process, _, monitor):
        for is_seen_at_once in (True, False):
            rests(process)
            if not is_seen_at_once:
                monitor.kill()
            assert shown in cable.ip("left", "addr")
            cable.ip("left", "addr", "del", shown, "dev", "eth0")
            if not is_seen_at_once:
                monitor.start()
            wait(lambda: shown in cable.ip("left", "addr"))
        rests(process)


def test_a_stub_announces_a_new_mac_address_and_reports_a_lost_carrier(cable, tmp_path):
    with watching(cable, tmp_path, V4, timeout="1") as (process, says, _):
        rests(process)
        with cable.overhearing("right") as heard:
            cable.ip("left", "link", "set", "eth0", "address", "02:00:00:00:00:77")
            assert next(heard) == "arp 1 192.0.2.10"
        rests(process)
        cable.ip("right", "link", "set", "eth0", "down")
        says("has no carrier")
        assert process.wait(30) == 1


@pytest.mark.parametrize("is_started_again", [False, True])
def test_a_monitor_that_comes_late_changes_no_address(cable, tmp_path, is_started_again):
    with watching(cable, tmp_path, V4) as (process, _, monitor):
        rests(process)
        with monitor.frozen():
            process.terminate()
            process.wait(30)
            cable.ok("left", "stop", V4)
            if is_started_again:
                cable.ok("left", "start", V4)
        wait(lambda: not monitor.connections())
        assert ("192.0.2.10" in cable.ip("left", "addr")) is is_started_again


def test_an_address_in_another_namespace_than_the_monitor_is_watched(cable, tmp_path):
    with watching(cable, tmp_path, V4, monitor_side="right") as (process, _, _):
        wait(lambda: b"\0watch\0" in Path(f"/proc/{process.pid}/cmdline").read_bytes())
        cable.ip("left", "addr", "del", "192.0.2.10/24", "dev", "eth0")
        wait(lambda: "192.0.2.10" in cable.ip("left", "addr"))


CHANGES = {
    "rewritten": ["addr replace {host}/{prefix} dev eth0"],
    "other prefix": ["addr del {host}/{prefix} dev eth0", "addr add {host} dev eth0"],
    "other interface": ["addr del {host}/{prefix} dev eth0", "addr add {host}/{prefix} dev spare0"],
    "with a peer": ["addr del {host}/{prefix} dev eth0", "addr add {host} peer {host}0 dev spare0"],
    "copied": ["addr add {host} dev lo", "addr add {host}/{prefix} dev spare0"],
}


@pytest.mark.parametrize("instance", [V4, V6])
@pytest.mark.parametrize("change", CHANGES)
def test_a_stop_removes_the_address_whoever_has_touched_it(cable, tmp_path, instance, change):
    host, prefix = instance.split("-")
    before = cable.ip("left", "-o", "addr", "show", "scope", "global")
    with watching(cable, tmp_path, instance) as (_, _, monitor):
        monitor.kill()  # and then the main process
    for line in CHANGES[change]:
        cable.ip("left", *line.format(host=host, prefix=prefix).split())
    cable.ok("left", "stop", instance)
    assert cable.ip("left", "-o", "addr", "show", "scope", "global") == before
    # From now on, the address is not the unit's.
    cable.ip("left", "addr", "add", host, "dev", "eth0")
    assert "Synod did not add it" in cable.refused("left", instance)
    cable.ok("left", "stop", instance)
    assert host in cable.ip("left", "addr")


def test_a_start_recognizes_its_address_without_the_mark(cable):
    cable.ok("left", "start", V4)
    cable.ip("left", "addr", "replace", "192.0.2.10/24", "dev", "eth0")
    cable.ok("left", "start", V4)


def test_a_stop_fails_if_the_address_comes_back(cable, tmp_path):
    """strace pauses the program after its third request, which is the removal."""
    cable.ok("left", "start", V4)
    pause = ("strace", "-o", tmp_path / "trace", "-e", "inject=sendto:signal=STOP:when=3")
    argv = ("ip", "netns", "exec", cable.name("left"), *pause, cable.program, "stop", V4)
    options = {"env": cable.environment("left"), "stderr": subprocess.PIPE, "start_new_session": True}
    with subprocess.Popen(argv, text=True, **options) as process:
        try:
            deadline = time.monotonic() + 30
            while "192.0.2.10" in cable.ip("left", "addr") or "stopped by" not in pause[2].read_text():
                assert time.monotonic() < deadline
            cable.ip("left", "addr", "add", "192.0.2.10/24", "dev", "eth0")
        finally:
            os.killpg(process.pid, signal.SIGCONT)
        assert process.communicate(timeout=30)[1].startswith("192.0.2.10 is on eth0 again")
    assert process.returncode == 1
    cable.ok("left", "stop", V4)
    assert "192.0.2.10" not in cable.ip("left", "addr")


def presence(cable, instance):
    """Return what the agent's check prints in a process without capabilities."""
    code = "import synod.early.address.presence as p, sys; i = sys.argv[1]"
    code += "; print(*p.interfaces_with(i), p.is_foreign(i))"
    argv = ("ip", "netns", "exec", cable.name("left"), "setpriv", "--bounding-set=-all", "/usr/bin/python3")
    environment = cable.environment("left") | {"PYTHONPATH": str(SRC)}
    return subprocess.check_output((*argv, "-Bc", code, instance), env=environment, text=True, timeout=30)


@pytest.mark.parametrize("instance", [V4, V6])
def test_the_check_of_the_agent_sees_every_interface(cable, instance):
    host = instance.partition("-")[0]
    assert presence(cable, instance) == "False\n"
    for name in ("spare0", "lo"):
        cable.ip("left", "addr", "add", host, "dev", name)
    assert presence(cable, instance) == "lo spare0 False\n"
    cable.refused("left", instance)
    assert presence(cable, instance) == "lo spare0 True\n"
    for name in ("spare0", "lo"):
        cable.ip("left", "addr", "flush", "dev", name, "scope", "global")
    cable.ok("left", "start", instance)
    assert presence(cable, instance) == "eth0 False\n"


def test_it_is_ready_first_and_tells_the_neighbours_twice_more(cable, tmp_path):
    with cable.overhearing("right") as heard, watching(cable, tmp_path, V4):
        assert [next(heard) for _ in range(6)].count("arp 1 192.0.2.10") == 3


@pytest.mark.parametrize("instance", [V4, V6])
def test_a_lost_address_is_added_again_when_no_other_host_has_it(cable, tmp_path, instance):
    shown = instance.replace("-", "/")
    with watching(cable, tmp_path, instance) as (_, says, _):
        cable.ok("right", "start", instance, SYNOD_PROBE_MSEC="0")
        cable.ip("left", "addr", "del", shown, "dev", "eth0")
        says("already in use on the network")
        assert shown not in cable.ip("left", "addr")
        cable.ok("right", "stop", instance)
        says("is on eth0")
        assert shown in cable.ip("left", "addr")


@pytest.mark.parametrize(("instance", "own"), [(V4, "192.0.2.1/24"), (V6, "2001:db8::1/64")])
def test_a_link_that_is_created_again_gets_the_address_after_its_own(cable, tmp_path, instance, own):
    with watching(cable, tmp_path, instance) as (_, says, _):
        cable.ip("left", "link", "del", "eth0")
        says("no longer exists")
        cable.ip("left", "link", "add", "eth0", "up", "type", "veth", "peer", "name", "peer0")
        cable.ip("left", "link", "set", "peer0", "up")
        says("no longer has an address")
        cable.ip("left", "addr", "add", own, "dev", "eth0")
        says("is on eth0")
        assert instance.replace("-", "/") in cable.ip("left", "addr", "show", "eth0")


def test_it_fails_when_the_carrier_stays_away(cable, tmp_path):
    with watching(cable, tmp_path, V4, timeout="1") as (process, says, _):
        cable.ip("right", "link", "set", "eth0", "down")
        says("has no carrier")
        assert process.wait(30) == 1


def test_the_stop_of_a_primary_address_leaves_the_secondary_addresses(cable):
    script = "for one in all eth0; do echo 0 >/proc/sys/net/ipv4/conf/$one/promote_secondaries; done"
    subprocess.run(("ip", "netns", "exec", cable.name("left"), "sh", "-ec", script), check=True, timeout=30)
    cable.ok("left", "start", "198.51.100.7-24", SYNOD_INTERFACE="eth0")
    cable.ip("left", "addr", "add", "198.51.100.8/24", "dev", "eth0")
    cable.ok("left", "stop", "198.51.100.7-24")
    assert [host in cable.ip("left", "addr") for host in ("198.51.100.7", "198.51.100.8")] == [False, True]


def test_a_refusal_is_put_to_systemd_as_well(cable, tmp_path):
    cable.ok("left", "start", V4)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(10)
        complaint = cable.refused("right", V4, NOTIFY_SOCKET=str(tmp_path / "notify"))
        assert manager.recv(1000).decode() == f"STATUS={complaint}"


def test_the_nodes_own_address_is_never_touched(cable):
    assert "192.0.2.1 is already on eth0, and Synod did not add it;" in cable.refused("left", "192.0.2.1-24")
    cable.ok("left", "stop", "192.0.2.1-24")
    cable.ok("left", "stop", "2001:db8::1-64")
    addresses = cable.ip("left", "addr")
    assert "192.0.2.1/24" in addresses
    assert "2001:db8::1/64" in addresses


def test_one_address_with_two_prefixes_is_refused(cable):
    cable.ok("left", "start", V4)
    complaint = cable.refused("left", "192.0.2.10-32")
    assert "192.0.2.10 was already added to eth0 by synod-address@192.0.2.10-24.service;" in complaint
    cable.ok("left", "stop", "192.0.2.10-32")
    assert "192.0.2.10/24" in cable.ip("left", "addr")


def test_the_node_does_not_speak_from_it(cable):
    for instance, other in ((V4, "192.0.2.2"), (V6, "2001:db8::2")):
        cable.ok("left", "start", instance)
        assert instance.partition("-")[0] not in cable.ip("left", "route", "get", other)


def test_routes_are_those_of_before(cable):
    before = [cable.ip("left", family, "route") for family in ("-4", "-6")]
    for instance in (V4, V6):
        cable.ok("left", "start", instance)
        cable.ok("left", "stop", instance)
    assert [cable.ip("left", family, "route") for family in ("-4", "-6")] == before


@pytest.mark.parametrize(
    ("instance", "network"), [("198.51.100.7-24", "198.51.100.0/24"), ("fd00::7-64", "fd00::/64")]
)
def test_a_network_of_its_own_needs_a_word_and_gets_a_route(cable, instance, network):
    assert "no interface of this node is in a network with" in cable.refused("left", instance)
    cable.ok("left", "start", instance, SYNOD_INTERFACE="eth0")
    family = "-6" if ":" in network else "-4"
    assert network in cable.ip("left", family, "route")
    cable.ok("left", "stop", instance)
    assert network not in cable.ip("left", family, "route")


def test_an_interface_that_is_down_or_missing_is_named(cable):
    assert "spare0 is down; see: ip link show spare0" in cable.refused("left", V4, SYNOD_INTERFACE="spare0")
    assert "this node has no interface 'eth7'" in cable.refused("left", V4, SYNOD_INTERFACE="eth7")


def test_an_address_stays_where_it_is_until_it_is_stopped(cable):
    cable.ok("left", "start", V4)
    cable.ip("left", "link", "set", "spare0", "up")
    assert "is already on eth0, not on spare0" in cable.refused("left", V4, SYNOD_INTERFACE="spare0")


def test_a_loopback_address_asks_nobody(cable):
    cable.ok("right", "start", V4)
    cable.ok("left", "start", V4, SYNOD_INTERFACE="lo")
    assert "192.0.2.10/24" in cable.ip("left", "addr", "show", "lo")


def test_what_the_kernel_refuses_is_one_line(cable):
    bare = ("setpriv", "--bounding-set=-net_admin,-net_raw", "--inh-caps=-all")
    done = subprocess.run(
        ("nsenter", f"--net=/run/netns/{cable.name('left')}", *bare, cable.program, "start", V4),
        env=cable.environment("left"),
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert done.returncode == 4
    assert done.stderr == "cannot start 192.0.2.10-24: Operation not permitted; run it as root\n"


def sources(cable):
    """Return the source addresses for a neighbour and for a host behind a router."""
    cable.ip("left", "route", "replace", "default", "via", "192.0.2.2")
    routes = (cable.ip("left", "route", "get", host).split() for host in ("192.0.2.2", "203.0.113.1"))
    return {words[words.index("src") + 1] for words in routes}


@pytest.mark.parametrize("own", ["192.0.2.1/24", "192.0.2.1/16"])
def test_an_own_address_that_comes_later_becomes_the_source(cable, tmp_path, own):
    cable.ip("left", "-4", "addr", "flush", "dev", "eth0")
    with watching(cable, tmp_path, V4, SYNOD_INTERFACE="eth0") as (process, _, _):
        rests(process)
        cable.ip("left", "addr", "add", own, "dev", "eth0")
        wait(
            lambda: (
                cable.ip("left", "-4", "-br", "addr", "show", "eth0").split()[2:] == [own, "192.0.2.10/24"]
            )
        )
        assert sources(cable) == {"192.0.2.1"}
        rests(process)


def test_an_address_with_a_longer_prefix_than_the_own_is_no_source(cable):
    cable.ok("left", "start", "192.0.2.10-25")
    assert sources(cable) == {"192.0.2.1"}


@pytest.mark.parametrize("interface", ["", "eth0"])
@pytest.mark.parametrize(("instance", "own"), [(V4, "192.0.2.1/24"), (V6, "2001:db8::1/64")])
def test_it_leaves_an_interface_that_has_lost_its_configuration(cable, tmp_path, instance, own, interface):
    """Another floating address is no configuration, even without its mark."""
    shown, other = instance.replace("-", "/"), instance.replace("10-", "11-")
    cable.ok("left", "start", V4.replace("10-", "12-"))
    cable.ok("left", "stop", V4.replace("10-", "12-"))  # this turns promote_secondaries on
    cable.ok("left", "start", other)
    cable.ip("left", "addr", "replace", other.replace("-", "/"), "dev", "eth0")
    with watching(cable, tmp_path, instance, SYNOD_INTERFACE=interface) as (process, says, _):
        rests(process)
        cable.ip("left", "addr", "del", own, "dev", "eth0")
        says("eth0 no longer has an address")
        assert shown not in cable.ip("left", "addr")
        cable.ip("left", "addr", "add", own, "dev", "eth0")
        says("is on eth0")
        assert shown in cable.ip("left", "addr")


@pytest.mark.parametrize(
    ("instance", "interface", "changes"),
    [
        pytest.param(V4, "", ["add 198.51.100.1/24", "del 192.0.2.1/24"], id="other IPv4 network"),
        pytest.param(V6, "", ["add fd00::1/64 nodad", "del 2001:db8::1/64"], id="other IPv6 network"),
        pytest.param(V4, "eth0", ["add 169.254.7.7/16", "del 192.0.2.1/24"], id="link-local"),
        pytest.param(V6, "eth0", ["add 2001:db8::2/64", "del 2001:db8::1/64"], id="duplicate"),
    ],
)
def test_it_leaves_an_interface_whose_new_address_is_of_no_use(
    cable, tmp_path, instance, interface, changes
):
    cable.ok("left", "start", V4.replace("10-", "12-"))
    cable.ok("left", "stop", V4.replace("10-", "12-"))  # this turns promote_secondaries on
    with watching(cable, tmp_path, instance, SYNOD_INTERFACE=interface) as (process, says, _):
        rests(process)
        for change in changes:
            cable.ip("left", "addr", *change.split(), "dev", "eth0")
        says("eth0 no longer has an address")
        assert instance.replace("-", "/") not in cable.ip("left", "addr")


def test_a_start_waits_until_the_own_address_can_be_the_source(cable):
    cable.ip("left", "addr", "del", "2001:db8::1/64", "dev", "eth0")
    cable.ip("left", "addr", "add", "2001:db8::1/64", "dev", "eth0")
    cable.ok("left", "start", V6)
    assert "src 2001:db8::1 " in cable.ip("left", "route", "get", "2001:db8::99")


def test_a_rewritten_ipv6_address_does_not_stay_the_source(cable, tmp_path):
    with watching(cable, tmp_path, V6) as (process, _, _):
        rests(process)
        cable.ip("left", "addr", "replace", "2001:db8::10/64", "dev", "eth0")
        wait(lambda: "src 2001:db8::1 " in cable.ip("left", "route", "get", "2001:db8::11"))
        assert "2001:db8::10/64" in cable.ip("left", "addr")
        rests(process)


def test_it_yields_to_a_program_that_keeps_making_it_the_source(cable, tmp_path):
    """NetworkManager does that if its profile lists the address first. Each correction loses packets."""

    def addresses():
        return cable.ip("left", "-4", "-br", "addr", "show", "eth0").split()[2:]

    def put_first():
        for verb in ("del", "add"):
            cable.ip("left", "addr", verb, "192.0.2.1/24", "dev", "eth0")

    cable.ok("left", "start", V4.replace("10-", "12-"))
    cable.ok("left", "stop", V4.replace("10-", "12-"))  # this turns promote_secondaries on
    with watching(cable, tmp_path, V4) as (process, says, _):
        rests(process)
        for _ in range(CORRECTIONS_MAX + 1):
            wait(lambda: addresses() == ["192.0.2.1/24", "192.0.2.10/24"])
            process.send_signal(signal.SIGSTOP)
            put_first()
            process.send_signal(signal.SIGCONT)
        says("another program keeps making it a source address")
        assert addresses() == ["192.0.2.10/24", "192.0.2.1/24"]
        cable.ip("left", "addr", "del", "192.0.2.10/24", "dev", "eth0")
        rests(process)
        assert addresses() == ["192.0.2.1/24", "192.0.2.10/24"]


def test_it_does_not_start_again_on_an_interface_that_has_lost_its_configuration(cable):
    cable.ok("left", "start", V4, SYNOD_INTERFACE="eth0")
    cable.ok("left", "stop", V4)
    cable.ip("left", "-4", "addr", "flush", "dev", "eth0")
    complaint = cable.refused("left", V4, SYNOD_INTERFACE="eth0")
    assert "eth0 no longer has an address of its own" in complaint
    assert "192.0.2.10" not in cable.ip("left", "addr")
    Path(complaint.rpartition(" ")[2]).unlink()  # the advice for an interface that is meant to be bare
    cable.ok("left", "start", V4, SYNOD_INTERFACE="eth0")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("instance", "interval", "side", "count"),
    [(V4, "", "left", 1), (V6, "1", "left", 3), (V4, "1", "right", 6)],
)
def test_a_neighbour_that_has_missed_the_move_learns_of_it(cable, tmp_path, instance, interval, side, count):
    host = instance.partition("-")[0]
    with watching(cable, tmp_path, instance, monitor_side=side, SYNOD_ANNOUNCE_SEC=interval) as (
        process,
        *_,
    ):
        if side == "left":
            rests(process)
        for _ in range(count):
            stale = ("lladdr", "02:00:00:00:00:99", "dev", "eth0", "nud", "stale")
            cable.ip("right", "neigh", "replace", host, *stale)
            wait(lambda: MACS["left"] in cable.ip("right", "neigh", "show", host))


def test_a_wrong_interval_fails_the_start(cable):
    done = cable.run("left", "start", V4, SYNOD_ANNOUNCE_SEC="5s")
    assert (done.returncode, done.stderr) == (2, "SYNOD_ANNOUNCE_SEC=5s is not a number from 0 to 86400\n")
    assert "192.0.2.10" not in cable.ip("left", "addr")
