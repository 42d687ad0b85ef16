# SPDX-License-Identifier: LGPL-2.1-or-later
"""The daemon's requests and its history, with callers, disks and daemons that fail."""

import asyncio
import json
import os
import re
import signal
import socket
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness.fence_daemon import FenceDaemon
from synod.api.wire import encode
from synod.base.errors import IndefiniteError, RefusedError
from synod.fenced.history import RECORDS_MAX, History, Record
from synod.fenced.protocol import ask, boottime
from tests.fence.agents import ALWAYS_OFF, HONEST, Agents, until

pytestmark = pytest.mark.real_clock

HELD = f"""[ $action = off ] && for _ in $(seq 400); do [ -e $0.go ] && break; sleep 0.05; done\n{HONEST}"""
DELAYED = "[Topology]\nNodes=a\nDelaySec=60\n"


def call(daemon: FenceDaemon, method: str, **params: object) -> asyncio.Future[Any]:
    return asyncio.ensure_future(ask(daemon.paths.fence_socket, method, params, timeout_sec=30))


async def saved(daemon: FenceDaemon, *outcomes: str) -> None:
    file = daemon.paths.fence_history
    await until(file.is_file)
    await until(lambda: tuple(row["outcome"] for row in json.loads(file.read_text())) == outcomes)


async def test_an_interrupted_request_is_unknown(daemon: FenceDaemon, agents: Agents) -> None:
    first = await call(daemon, "Switch", node="b", action="reboot")
    daemon.write("a.topology", DELAYED)
    request = call(daemon, "Switch", node="a", action="off")
    await saved(daemon, "confirmed", "running")
    daemon.kill()
    with pytest.raises(IndefiniteError):
        await request
    daemon.start()
    kept, interrupted = await call(daemon, "History")
    assert (kept, kept["power_on"], kept["pid"]) == (first, "confirmed", os.getpid())
    assert (interrupted["outcome"], interrupted["proved"]) == ("unknown", "")


async def test_a_stop_lets_a_reboot_finish(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make(f"[ $action = off ] && kill $PPID\n{HONEST}")
    assert (await call(daemon, "Switch", node="a", action="reboot"))["power_on"] == "confirmed"
    assert daemon.process.wait(30) == 0


async def test_a_caller_that_disconnects_withdraws_its_request(daemon: FenceDaemon, agents: Agents) -> None:
    daemon.write("a.topology", DELAYED)
    request = call(daemon, "Switch", node="a", action="off", wait=True)
    await saved(daemon, "running")
    await until(lambda: "status a" in agents.asked())
    request.cancel()
    await saved(daemon, "failed")
    assert agents.asked() == ["metadata", "status a"]


async def test_stale_requests_are_not_begun(daemon: FenceDaemon, agents: Agents) -> None:
    ((digest, _),) = await call(daemon, "Check", node="a", boot="")
    order = {"node": "a", "boot": "", "action": "off", "passed": [digest], "members": ["b", "a"]}
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(daemon.paths.fence_socket))
        client.recv(100)
        daemon.process.send_signal(signal.SIGSTOP)
        client.sendall(encode({"method": "Switch", "params": order}))
    daemon.process.send_signal(signal.SIGCONT)
    with pytest.raises(RefusedError, match="expired"):
        await call(daemon, "Fence", expires_at=boottime(), **order)
    assert (await call(daemon, "History"), agents.asked()) == ([], ["metadata", "status a"])


async def test_a_confirmation_ends_only_waiting_requests(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make("exit 1")
    ours, other = (call(daemon, "Switch", node=node, action="off", wait=True) for node in "ab")
    await until(lambda: daemon.log.read_text().count("exited with 1") >= 2)
    await call(daemon, "Confirm", node="a")
    assert [(await ours)[key] for key in ("outcome", "proved_by")] == ["confirmed", "administrator"]
    assert (await call(daemon, "Switch", node="a", action="off"))["outcome"] == "failed"
    assert [row["action"] for row in await call(daemon, "History", node="a")] == ["off", "confirm", "off"]
    agents.make(HONEST)
    assert (await other)["proved_by"] == "device"


async def test_a_confirmation_is_no_proof_for_a_cluster(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make(HELD)
    ((digest, _),) = await call(daemon, "Check", node="a", boot="")
    order = {"node": "a", "boot": "", "action": "off", "passed": [digest], "members": ["b", "a"]}
    request = call(daemon, "Fence", expires_at=boottime() + 30, **order)
    await saved(daemon, "running")
    await call(daemon, "Confirm", node="a")
    (agents.directory / "fence_test.go").touch()
    assert (await request)["proved_by"] == "device"
    (daemon.paths.configuration / "member").touch()
    with pytest.raises(RefusedError, match="synodctl confirm-off a"):
        await call(daemon, "Confirm", node="a")


@pytest.mark.parametrize("fault", ["hangs", "fails", "is damaged"])
async def test_fencing_does_not_need_the_history_file(daemon: FenceDaemon, fault: str) -> None:
    daemon.kill()
    file = daemon.paths.fence_history
    file.parent.mkdir(parents=True)
    damage = partial(Path.write_text, data='[{"outcome": ')
    {"hangs": os.mkfifo, "fails": Path.mkdir, "is damaged": damage}[fault](file)
    daemon.start()
    assert (await call(daemon, "Switch", node="a", action="off"))["outcome"] == "confirmed"
    if fault == "hangs":
        file.write_text("[]")
    elif fault == "fails":
        await until(lambda: "Cannot save the history" in daemon.log.read_text())
        file.rmdir()
    else:
        await until(lambda: "confirmed" in file.read_text())
    await saved(daemon, "confirmed")


async def test_repeated_failures_do_not_displace_a_proof(tmp_path: Path) -> None:
    history = History(tmp_path / "history")
    for pid, outcome in enumerate(["confirmed", *["failed"] * RECORDS_MAX]):
        history.add(
            Record(node="a", action="off", program="", uid=0, pid=pid, requested_usec=0, outcome=outcome)
        )
    await history.flush()
    kept = await History(tmp_path / "history").records()
    assert [record.pid for record in kept] == [0, *range(2, RECORDS_MAX + 1)]


def test_an_invalid_request_gets_an_error(daemon: FenceDaemon) -> None:
    wrong = ({}, {"node": "a,b", "action": "off"}, {"node": "a", "action": []})
    for line in (b"\xff\n", b"[]\n", *(encode({"method": "Switch", "params": one}) for one in wrong)):
        with socket.socket(socket.AF_UNIX) as client, client.makefile() as lines:
            client.settimeout(30)
            client.connect(str(daemon.paths.fence_socket))
            client.sendall(line)
            assert json.loads(lines.readlines()[1])["status"] == 2


async def test_an_abandoned_query_frees_its_device(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make(f"[ $port = a ] && sleep 15 && touch $0.ended\n{HONEST}")
    query = call(daemon, "Status", node="a")
    await until(lambda: "status a" in agents.asked())
    query.cancel()
    assert (await call(daemon, "Status", node="b"))["power"] == "on"
    assert not (agents.directory / "fence_test.ended").exists()


@pytest.mark.slow
async def test_a_stop_lets_a_later_request_finish(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make(f"case $action$port in offa) kill $PPID ;; offb) sleep 2 ;; esac\n{HELD}")
    first = call(daemon, "Switch", node="a", action="off")
    await until(lambda: "off a" in agents.asked())
    await call(daemon, "List")
    second = call(daemon, "Switch", node="b", action="reboot")
    await saved(daemon, "running", "running")
    (agents.directory / "fence_test.go").touch()
    assert ((await first)["outcome"], (await second)["power_on"]) == ("confirmed", "confirmed")


async def test_a_reload_is_harmless_during_the_start(daemon: FenceDaemon, agents: Agents) -> None:
    unit = Path(__file__).parents[2] / "units/synod-fenced.service"
    (name,) = re.findall(r"ExecReload=/bin/kill -(\w+)", unit.read_text())
    daemon.process.send_signal(signal.Signals[f"SIG{name}"])
    await call(daemon, "List")
    agents.make(HONEST)
    daemon.process.send_signal(signal.Signals[f"SIG{name}"])
    await until(lambda: agents.asked() == ["metadata"] * 2)


def test_the_watchdog_is_pinged_repeatedly(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(30)
        with FenceDaemon(tmp_path):
            assert [manager.recv(100), manager.recv(100)] == [b"WATCHDOG=1"] * 2


async def test_metadata_that_hangs_blocks_only_its_own_level(daemon: FenceDaemon, agents: Agents) -> None:
    ((digest, _),) = await call(daemon, "Check", node="a", boot="")
    daemon.kill()
    agents.make(HONEST, "fence_slow")
    slow = agents.directory / "fence_slow"
    held = "for _ in $(seq 300); do [ -e $0.go ] && break; sleep 0.1; done"
    slow.write_text(slow.read_text().replace("\n", f"\n{held}\n", 1))
    daemon.write("slow.fence", f"[Device]\nAgent={slow}\nPortMap=a:8 c:9\n")
    daemon.write("a.topology", "[Topology]\nNodes=a\nLevel=slow\nLevel=pdu\n")
    daemon.start()
    waiting = call(daemon, "Switch", node="c", action="off")
    order = {"node": "a", "boot": "", "action": "off", "passed": [digest], "members": ["b", "a"]}
    assert (await call(daemon, "Fence", expires_at=boottime() + 30, **order))["level"] == 2
    assert (await call(daemon, "Switch", node="b", action="off"))["outcome"] == "confirmed"
    slow.with_suffix(".go").touch()
    assert (await waiting)["outcome"] == "confirmed"


async def test_an_agent_that_always_says_off_proves_nothing(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make(ALWAYS_OFF)
    assert not (await call(daemon, "Verify"))["is_ok"]
    for action in ("off", "reboot"):
        record = await call(daemon, "Switch", node="a", action=action)
        assert (record["outcome"], "has never reported it as on" in record["text"]) == ("failed", True)
    assert {line.split()[0] for line in agents.asked()} == {"metadata", "status"}


@pytest.mark.parametrize("change", ["nothing", "the device", "the saved reports"])
async def test_a_report_of_on_counts_for_its_node_and_file(daemon: FenceDaemon, agents: Agents, change):
    (agents.directory / "fence_test.b.off").touch()
    await call(daemon, "Verify")
    daemon.kill()
    (agents.directory / "fence_test.a.off").touch()
    if change == "the device":
        daemon.write("pdu.fence", f"[Device]\nAgent={agents.directory}/fence_test\nNodes=a b\n")
    elif change == "the saved reports":
        daemon.paths.fence_seen_on.write_text("[1]")
    daemon.start()
    outcomes = [(await call(daemon, "Switch", node=node, action="off"))["outcome"] for node in "ab"]
    assert outcomes == ["confirmed" if change == "nothing" else "failed", "failed"]


async def test_a_first_use_can_be_retried_after_it_has_switched(daemon: FenceDaemon, agents: Agents) -> None:
    agents.make(f"[ -e $0.a.off ] && mkdir $0.failed && exit 1\n{HONEST}")
    daemon.write("pdu.fence", f"[Device]\nAgent={agents.directory}/fence_test\nNodes=a\nRetries=1\n")
    assert (await call(daemon, "Switch", node="a", action="off"))["outcome"] == "confirmed"
    assert agents.asked()[1:] == ["status a", *["off a", "status a"] * 2]


@pytest.mark.slow
async def test_the_delay_of_a_retry_begins_when_the_device_answers(daemon: FenceDaemon, agents: Agents):
    """Otherwise it could end just when the devices of both machines come back."""
    await call(daemon, "Verify")
    agents.make(f"mkdir $0.failed && exit 1\ndate +%s%6N >>$0.times\n{HONEST}")
    daemon.write("a.topology", "[Topology]\nNodes=a\nDelaySec=1\n")
    assert (await call(daemon, "Switch", node="a", action="off", wait=True))["outcome"] == "confirmed"
    assert agents.asked()[-4:] == ["status a", "status a", "off a", "status a"]
    answered, switched, _ = map(int, (agents.directory / "fence_test.times").read_text().split())
    assert switched - answered >= 1_000_000


async def test_a_level_that_was_down_before_the_delay_is_skipped(daemon: FenceDaemon, agents: Agents):
    agents.make(f"mkdir $0.failed && exit 1\n{HONEST}", "fence_late")
    daemon.write("late.fence", f"[Device]\nAgent={agents.directory}/fence_late\nPortMap=a:9\n")
    daemon.write("a.topology", "[Topology]\nNodes=a\nLevel=late\nLevel=pdu\nDelaySec=100ms\n")
    await call(daemon, "List")
    record = await call(daemon, "Switch", node="a", action="off", wait=True)
    assert (record["level"], len(record["failures"]), agents.asked("fence_late")[1:]) == (2, 1, ["status 9"])
