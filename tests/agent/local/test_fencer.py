# SPDX-License-Identifier: LGPL-2.1-or-later
"""An agent uses a fence device for a node only after the device has reported that node as on."""

import asyncio
import contextlib
import signal
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Self

import pytest

from harness.fence_daemon import FenceDaemon
from synod.agent.local.fencer import Fencer
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.effects import QUERY_DEVICE, QUERY_POWER
from synod.engine.protocol.events import DevicesLoaded, Event, FenceReported
from synod.fenced.protocol import ask
from synod.host.journal import Journal
from synod.host.paths import Paths
from tests.fence.agents import ALWAYS_OFF, HONEST, Agents, metadata, until
from tests.host.test_journal import decode

pytestmark = pytest.mark.real_clock

A, B, ME = NodeName("a"), NodeName("b"), NodeName("me")
NONE = DevicesLoaded(targets=())


class Bench:
    """An agent's devices, and what it was told of them. A failed check is repeated at the next look."""

    def __init__(self, root: Path, device: str = "") -> None:
        self.root = root
        self.agents = Agents(root)
        self.agents.make(HONEST)
        self.logged: list[str] = []
        self.boots: dict[NodeName, str] = {}
        self._journal = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._journal.bind(str(root / "journal"))
        self._file = root / "etc/synod/fence.d/x.fence"
        self.daemon = FenceDaemon(root)
        self.restart(device or f"Agent={root}/fence_test\nNodes=a b")

    def __enter__(self) -> Self:
        self.daemon.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._journal.close()
        self.daemon.__exit__()

    def restart(self, device: str = "", added: str = "", absence_sec: float = 600) -> None:
        """Start a new agent, with a new file or with more lines in the old file."""
        text = f"[Device]\n{device}\n" if device else self._file.read_text()
        self.daemon.write(self._file.name, text + added)
        self.told: list[Event] = []
        self.members: dict[NodeName, bool] = {}
        journal = Journal(self.root / "journal")
        self.fencer = Fencer(
            ME,
            lambda: self.members,
            self.told.append,
            journal,
            self.root,
            recheck_sec=0,
            absence_sec=absence_sec,
            boot=lambda name: self.boots.get(name, ""),
        )

    async def look(self, members: dict[NodeName, bool]) -> None:
        if self.daemon.process.poll() is None:
            await ask(self.daemon.paths.fence_socket, "List", {})  # it has loaded the files
        self.members = members
        self.fencer.tick()
        await self._settle()

    async def fence(self, node: NodeName, action: str = "") -> FenceReported:
        self.fencer.fence(1, node, action)
        await self._settle()
        reported = self.told.pop()
        assert isinstance(reported, FenceReported)
        return reported

    async def _settle(self) -> None:
        while self.fencer.tasks:
            await asyncio.gather(*self.fencer.tasks)
            await asyncio.sleep(0)
        with contextlib.suppress(BlockingIOError):
            while True:
                self.logged.append(decode(self._journal.recv(65536))["MESSAGE"])


@pytest.fixture
def bench(tmp_path: Path) -> Iterator[Bench]:
    with Bench(tmp_path) as made:
        yield made


async def test_a_device_counts_once_it_has_answered(bench: Bench) -> None:
    await bench.look({A: True, B: True})
    assert (bench.told, bench.logged) == ([DevicesLoaded(targets=(A, B))], [])
    assert (await bench.fence(A)).is_confirmed


async def test_an_agent_that_asks_for_the_boot_gets_it_and_is_checked_after_each_return(
    bench: Bench,
) -> None:
    own = "".join(f'<parameter name="{name}"/>' for name in ("synod_boot", "synod_timeout"))
    bench.agents.make(HONEST, xml=metadata().replace("<parameters>", f"<parameters>{own}"))
    assert bench.daemon.fencectl("verify").returncode == 0
    before = len(bench.agents.told())
    for boot, is_online in (("first", True), ("first", False), ("second", True)):
        bench.boots[A] = boot
        await bench.look({A: is_online})
    bench.boots[A] = "third"
    await bench.fence(A, QUERY_DEVICE)
    bench.boots[A] = "fourth"
    await bench.fence(A)
    told = dict.fromkeys(line for line in bench.agents.told()[before:] if line.startswith("synod_"))
    assert [line.partition("=")[2] for line in told] == ["first", "20", "second", "third", "fourth"]


async def test_no_work_is_due_once_all_devices_have_passed(bench: Bench) -> None:
    for is_online in (False, True):
        for _ in range(2):
            await bench.look({A: True, B: is_online})
        assert bench.agents.asked() == ["metadata", "status a", *["status b"] * is_online]


async def test_a_program_that_is_missing_is_no_device_until_it_is_installed(bench: Bench) -> None:
    (bench.root / "fence_test").unlink()
    for _ in range(2):
        await bench.look({A: True, B: True})
    assert bench.told == [NONE]
    assert bench.daemon.log.read_text().count("cannot find the program") == 1
    bench.agents.make(HONEST)
    assert bench.daemon.fencectl("verify").returncode == 0  # or wait for 15 s
    await bench.look({A: True, B: True})
    assert bench.told == [NONE, DevicesLoaded(targets=(A, B))]


async def test_a_device_that_takes_a_node_for_off_that_is_on_does_not_count(bench: Bench) -> None:
    bench.agents.make(ALWAYS_OFF)
    await bench.look({A: True})
    assert bench.told == [NONE]
    assert not (await bench.fence(A)).is_confirmed


async def test_a_device_without_a_passed_check_does_not_count_for_a_node_that_is_away(bench: Bench) -> None:
    bench.agents.make(ALWAYS_OFF)
    await bench.look({A: False})
    assert bench.told == [NONE]
    reported = await bench.fence(A)
    assert not reported.is_confirmed
    assert reported.text.endswith("x.fence has not passed a check while 'a' was online")
    assert bench.agents.asked() == ["metadata"]


async def test_a_passed_check_survives_a_restart(bench: Bench) -> None:
    await bench.look({A: True, B: False})
    bench.restart()
    assert (await bench.fence(A)).is_confirmed
    await bench.look({A: False, B: False})
    assert bench.told == [DevicesLoaded(targets=(A,))]


@pytest.mark.parametrize("change", ["the file", "the agent", "the member", "the saved checks"])
async def test_a_saved_check_is_void_after_a_change(bench: Bench, change: str) -> None:
    await bench.look({A: True})
    if change == "the agent":
        bench.agents.make(HONEST, xml=metadata().replace('name="on"', 'name="on" automatic="1"'))
    elif change == "the member":
        await bench.look({})
    elif change == "the saved checks":
        Paths(root=bench.root).fence_checks.write_text("[")
    bench.restart(added="PortMap=a:7\n" if change == "the file" else "")
    assert not (await bench.fence(A)).is_confirmed
    await bench.look({A: False})
    assert bench.told == [NONE]
    assert not [line for line in bench.agents.asked() if line.startswith("off")]


@pytest.mark.parametrize("is_online", [False, True])
async def test_a_device_is_dropped_only_if_its_node_outlives_a_failed_check(bench: Bench, is_online) -> None:
    """Otherwise a node that loses its power during a check could not be fenced."""
    await bench.look({A: True})
    bench.agents.make(ALWAYS_OFF)
    bench.restart()
    await bench.look({A: True})
    assert bench.told == [DevicesLoaded(targets=(A,))]
    await bench.look({A: is_online})
    assert bench.told[1:] == ([NONE] if is_online else [])
    assert ["for 'a' does not work" in line for line in bench.fencer.warnings] == [True] * is_online
    bench.restart()
    assert (await bench.fence(A)).is_confirmed is not is_online


async def test_a_device_counts_although_its_check_cannot_be_saved(bench: Bench) -> None:
    (bench.root / "var").touch()
    for _ in range(2):
        await bench.look({A: True})
    assert bench.told == [DevicesLoaded(targets=(A,))]
    assert ["Cannot save" in line for line in bench.logged] == [True]
    (bench.root / "var").unlink()
    await bench.look({A: True})
    assert Paths(root=bench.root).fence_checks.exists()


async def test_the_engine_learns_the_kind_and_the_timeout_of_a_device(bench: Bench) -> None:
    bench.agents.make(HONEST, xml=metadata(name="fence_virsh"))
    bench.restart(added="TimeoutSec=90\n")
    await bench.look({A: True})
    assert bench.told == [DevicesLoaded(targets=(), auxiliary=(A,), timeout_usec=Usec(90 * USEC_PER_SEC))]


async def test_a_node_is_not_fenced_through_the_port_of_this_node(bench: Bench) -> None:
    bench.restart(added="Nodes=m*\nPortMap=a:me\n")
    await bench.look({A: True, B: True})
    assert bench.told == [DevicesLoaded(targets=(B,))]


@pytest.mark.parametrize("end", ["exit 1", "kill -9 $$"])
async def test_only_the_daemon_logs_the_output_of_a_fence_agent(bench: Bench, end: str) -> None:
    await bench.look({A: True})
    bench.agents.make(f"echo 'opensesame exited with 3: opensesame' >&2; {end}")
    bench.restart()
    await bench.look({A: True})
    public = [*bench.fencer.warnings, (await bench.fence(A)).text]
    assert ["opensesame" in line for line in bench.logged] == [False]
    assert sum("opensesame" in line for line in bench.daemon.log.read_text().splitlines()) == 2
    (bench.root / "fence_test").write_text(f"#!/bin/sh\necho opensesame; {end}\n")  # "metadata" fails too
    bench.restart()
    public.append((await bench.fence(A)).text)
    assert [text.endswith("in the journal of 'me'") for text in public] == [True] * 3
    assert "opensesame" not in str(public)


async def test_a_node_without_devices_does_not_contact_the_daemon(tmp_path: Path) -> None:
    told: list[Event] = []
    fencer = Fencer(ME, lambda: {A: True}, told.append, Journal(tmp_path / "journal"), tmp_path)
    fencer.tick()
    assert (told, fencer.tasks) == ([NONE], ())


async def test_files_are_taken_up_without_a_restart(bench: Bench) -> None:
    file = bench.root / "etc/synod/fence.d/x.fence"
    text = file.read_text()
    file.unlink()
    await bench.look({A: True})
    for added in ("", "PortMap=a:7\n"):
        bench.daemon.write(file.name, text + added)
        await bench.look({A: True})
        assert bench.told == [NONE, DevicesLoaded(targets=(A,))]
    assert bench.agents.asked()[-2:] == ["status a", "status 7"]
    file.unlink()
    await bench.look({A: True})
    bench.fencer.tick()
    assert (bench.told[2:], bench.fencer.tasks) == ([NONE], ())


async def test_a_level_counts_although_another_fails_its_check(bench: Bench) -> None:
    bench.agents.make(ALWAYS_OFF, "fence_liar")
    bench.daemon.write("liar.fence", f"[Device]\nAgent={bench.root}/fence_liar\nPortMap=a:9\n")
    bench.daemon.write("a.topology", "[Topology]\nNodes=a\nLevel=liar\nLevel=x\n")
    await bench.look({A: True})
    assert bench.told == [DevicesLoaded(targets=(A,))]
    assert (await bench.fence(A, "reboot")).is_confirmed
    await until(lambda: "on a" in bench.agents.asked())
    assert "off 9" not in bench.agents.asked("fence_liar")


@pytest.mark.slow
@pytest.mark.parametrize("is_long", [False, True])
async def test_only_a_long_absence_of_the_daemon_withdraws_the_devices(bench: Bench, is_long: bool) -> None:
    bench.restart(absence_sec=0 if is_long else 600)
    await bench.look({A: True})
    bench.daemon.kill()
    for _ in range(2):
        await bench.look({A: True})
    assert ["cannot fence" in line for line in bench.fencer.warnings] == [True] * is_long
    bench.daemon.start()
    await bench.look({A: False})
    loaded = DevicesLoaded(targets=(A,))
    assert (bench.told, bench.fencer.warnings) == ([loaded, NONE, loaded] if is_long else [loaded], [])
    assert (await bench.fence(A)).is_confirmed


@pytest.mark.slow
async def test_a_daemon_that_hung_does_not_run_the_order_later(bench: Bench) -> None:
    await bench.look({A: True, B: True})
    bench.daemon.process.send_signal(signal.SIGSTOP)
    reported = await bench.fence(A)
    assert (reported.is_confirmed, reported.is_unknown) == (False, False)
    bench.daemon.process.send_signal(signal.SIGCONT)
    assert (await bench.fence(B)).is_confirmed
    assert "off a" not in bench.agents.asked()


async def test_a_daemon_that_crashes_proves_nothing(bench: Bench) -> None:
    await bench.look({A: True})
    bench.agents.make("[ $action = off ] && kill -9 $PPID; exit 0")
    reported = await bench.fence(A)
    assert (reported.is_confirmed, reported.is_unknown) == (False, True)


async def test_a_device_that_fails_with_its_node_can_fence_it_later(bench: Bench) -> None:
    await bench.look({A: True})
    bench.agents.make("exit 1")
    bench.restart()
    for is_connected in (True, False, False):
        await bench.look({A: is_connected})
    bench.agents.make(HONEST)
    assert (await bench.fence(A)).is_confirmed


@pytest.mark.parametrize(
    ("is_withdrawn", "status", "is_proved", "is_next_used"),
    [(True, 1, False, False), (True, 0, True, False), (False, 1, True, True)],
)
async def test_no_level_begins_after_a_withdrawal(
    bench: Bench, is_withdrawn: bool, status: int, is_proved: bool, is_next_used: bool
) -> None:
    held = "for _ in $(seq 600); do [ -e $0.go ] && break; sleep 0.05; done"
    bench.agents.make(f"[ $action = off ] && {held} && [ {status} = 1 ] && exit 1\n{HONEST}", "fence_slow")
    bench.daemon.write("slow.fence", f"[Device]\nAgent={bench.root}/fence_slow\nPortMap=a:9\n")
    bench.daemon.write("a.topology", "[Topology]\nNodes=a\nLevel=slow\nLevel=x\n")
    await bench.look({A: True})
    order = asyncio.ensure_future(bench.fence(A))
    await until(lambda: "off 9" in bench.agents.asked("fence_slow"))
    if is_withdrawn:
        bench.fencer.withdraw(1)
    await ask(bench.daemon.paths.fence_socket, "List", {})  # it has seen the withdrawal
    (bench.root / "fence_slow.go").touch()
    assert ((await order).is_confirmed, "off a" in bench.agents.asked()) == (is_proved, is_next_used)


async def test_a_check_that_hangs_does_not_hide_the_loss_of_a_device(bench: Bench) -> None:
    await bench.look({A: True, B: True})
    bench.agents.make("[ $port = b ] && for _ in $(seq 600); do [ -e $0.go ] || sleep 0.1; done; exit 1")
    device = f"[Device]\nAgent={bench.root}/fence_test\nNodes=a b\nTimeoutSec=90\nParallelActions=2\n"
    bench.daemon.write("x.fence", device)
    looking = asyncio.ensure_future(bench.look({A: True, B: True}))
    await until(lambda: bench.told[-1] == NONE)
    (bench.root / "fence_test.go").touch()
    await looking


async def test_a_level_that_hangs_does_not_delay_the_answer_of_another(bench: Bench) -> None:
    held = "[ -e $0.held ] && for _ in $(seq 600); do [ -e $0.held ] && sleep 0.1; done && touch $0.ended"
    bench.agents.make(f"{held}\n{HONEST}", "fence_slow")
    device = f"[Device]\nAgent={bench.root}/fence_slow\nPortMap=a:9\nTimeoutSec=90\n[Options]\nip=other\n"
    bench.daemon.write("slow.fence", device)
    bench.daemon.write("a.topology", "[Topology]\nNodes=a\nLevel=slow\nLevel=x\n")
    await bench.look({A: True})
    (bench.root / "fence_slow.held").touch()
    reported = await bench.fence(A, QUERY_DEVICE)
    assert (reported.is_confirmed, reported.is_unknown) == (False, False)
    assert not (bench.root / "fence_slow.ended").exists()


@pytest.mark.parametrize(("state", "port"), [("held", "a"), ("slow", "9")])
async def test_a_level_that_has_not_answered_is_tried_last(bench: Bench, state: str, port: str) -> None:
    held = "[ -e $0.held ] && for _ in $(seq 600); do [ -e $0.held ] && sleep 0.1; done"
    bench.agents.make(f"{held}\n{HONEST}", "fence_first")
    device = f"[Device]\nAgent={bench.root}/fence_first\nPortMap=a:9\nTimeoutSec=10\n[Options]\nip=other\n"
    bench.daemon.write("first.fence", device)
    bench.daemon.write("a.topology", "[Topology]\nNodes=a\nLevel=first\nLevel=x\n")
    await bench.look({A: True})
    (bench.root / "fence_first.held").touch()
    await bench.fence(A, QUERY_DEVICE)
    if state == "slow":
        (bench.root / "fence_first.held").unlink()
        # The queries of a device run one after another, so the earlier one has then been answered.
        await ask(Paths(root=bench.root).fence_socket, "Status", {"node": A})
    assert (await bench.fence(A)).is_confirmed
    asked = [*bench.agents.asked("fence_first"), *bench.agents.asked()]
    assert [line for line in asked if line.startswith("off")] == [f"off {port}"]


async def test_a_query_that_no_device_answers_has_an_unknown_result(bench: Bench) -> None:
    await bench.look({A: True})
    bench.agents.make("exit 1")
    assert (await bench.fence(A, QUERY_DEVICE)).is_unknown


async def test_the_delays_are_reported(bench: Bench) -> None:
    bench.daemon.write("a.topology", "[Topology]\nNodes=a\nDelaySec=15s\n")
    await bench.look({A: True, B: True})
    assert bench.told[-1] == DevicesLoaded(targets=(A, B), delays=((A, 15 * USEC_PER_SEC),))


async def test_a_query_switches_nothing_and_confirms_only_off(bench: Bench) -> None:
    await bench.look({A: True})
    assert not (await bench.fence(A, QUERY_POWER)).is_confirmed
    (bench.root / "fence_test.a.off").touch()
    assert (await bench.fence(A, QUERY_POWER)).is_confirmed
    assert set(bench.agents.asked()) == {"metadata", "status a"}


@pytest.mark.parametrize("flaw", ["auxiliary", "unchecked", "second supply"])
async def test_a_doubtful_off_is_no_proof(bench: Bench, flaw: str) -> None:
    if flaw == "auxiliary":
        bench.agents.make(HONEST, xml=metadata(name="fence_virsh"))
    elif flaw == "second supply":
        bench.agents.make(HONEST, name="fence_other", xml=metadata(name="fence_other"))
        bench.daemon.write("y.fence", f"[Device]\nAgent={bench.root}/fence_other\nNodes=a b\nRequires=x\n")
    bench.restart(added="Requires=y\n" if flaw == "second supply" else "")
    await bench.look({A: flaw != "unchecked"})
    (bench.root / "fence_test.a.off").touch()
    assert not (await bench.fence(A, QUERY_POWER)).is_confirmed
    if flaw == "second supply":
        (bench.root / "fence_other.a.off").touch()
        assert (await bench.fence(A, QUERY_POWER)).is_confirmed
