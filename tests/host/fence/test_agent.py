# SPDX-License-Identifier: LGPL-2.1-or-later
import asyncio
import time

import pytest

from synod.base.ids import NodeName
from synod.host.fence.agent import (
    OUTPUT_BYTES_MAX,
    REASON_LENGTH_MAX,
    Confirmed,
    Failed,
    FenceCommand,
    Unknown,
)
from synod.host.fence.metadata import parse_metadata
from synod.host.fence.rules import judge
from tests.host.fence.agents import HONEST, metadata

NODE1, NODE2 = NodeName("node1"), NodeName("node2")
FAILING = (
    "echo some talk; echo more >&2; echo 'Unable to connect/login to fencing device' >&2; echo >&2; exit 1"
)
WHO = "fence device 'rack' (fence_test)"
NO_STATUS = metadata(actions="on off monitor")
INEXACT = metadata(name="fence_virsh")


def command(agents, device, *arguments, xml: str = metadata(), **keywords) -> FenceCommand:
    return FenceCommand(judge(device(*arguments, **keywords), parse_metadata(xml)), path=agents.path)


async def test_an_honest_agent_is_a_proof(agents, device):
    agents.make(HONEST)
    result = await command(agents, device).fence(NODE1)
    assert result == Confirmed(node=NODE1, reason=f"{WHO} reports 'node1' as off")
    assert agents.asked() == ["off node1", "status node1"]


async def test_what_an_agent_is_told(agents, device):
    agents.make(HONEST)
    await command(agents, device, "PortMap=node1:rack/7", "ip=192.0.2.7\npasswd=a b=c").fence(NODE1)
    told = agents.told()
    assert told[:5] == ["action=off", "port=rack/7", "ip=192.0.2.7", "passwd=a b=c", "action=status"]


async def test_a_failure_is_no_proof_and_says_why(agents, device):
    agents.make(FAILING)
    result = await command(agents, device).fence(NODE1)
    assert result == Failed(
        node=NODE1,
        reason=f"{WHO}: 'off' of 'node1' exited with 1: Unable to connect/login to fencing device",
    )
    assert agents.asked() == ["off node1"]


async def test_the_reason_is_found_among_what_the_agents_library_says(agents, device):
    log = ("ERROR:root:Failed: Login denied", "2026-11-20 06:52:17,337 ERROR: Failed: Login denied", "")
    advice = "2026-11-20 06:52:17,338 ERROR: Please use '-h' for usage"
    agents.make("cat >&2 <<'END'\n" + "\n".join((*log, advice, "")) + "\nEND\nexit 1")
    result = await command(agents, device).fence(NODE1)
    assert result.reason == f"{WHO}: 'off' of 'node1' exited with 1: Failed: Login denied"


@pytest.mark.parametrize("status", [2, 3, 126, 255])
async def test_no_other_status_is_a_success(agents, device, status):
    agents.make(f"exit {status}")
    result = await command(agents, device).fence(NODE1)
    assert result == Failed(node=NODE1, reason=f"{WHO}: 'off' of 'node1' exited with {status}")


async def test_an_agent_that_dies_is_no_proof(agents, device):
    agents.make("kill -SEGV $$")
    result = await command(agents, device).fence(NODE1)
    assert result == Failed(node=NODE1, reason=f"{WHO}: 'off' of 'node1' died of signal 11")


async def test_a_lie_is_found_out(agents, device):
    agents.make("exit 0")
    result = await command(agents, device).fence(NODE1)
    assert isinstance(result, Failed)
    assert result.reason.startswith(f"{WHO} claims to have switched 'node1' off but reports it as on;")


async def test_a_device_that_cannot_tell_is_no_proof(agents, device):
    agents.make("[ $action = off ] || { echo 'status: no such action' >&2; exit 1; }")
    result = await command(agents, device).fence(NODE1)
    reason = f"{WHO}: 'status' of 'node1' exited with 1: status: no such action"
    assert result == Failed(node=NODE1, reason=reason)


async def test_without_verification_the_result_of_the_agent_counts(agents, device):
    agents.make("[ $action = off ]")
    result = await command(agents, device, "Verify=no", xml=NO_STATUS).fence(NODE1)
    assert result == Confirmed(node=NODE1, reason=f"{WHO} switched 'node1' off (Verify=no)")


@pytest.mark.parametrize("action", ["off", "status"])
async def test_what_hangs_is_unknown_and_never_a_proof(agents, device, action):
    agents.make(f"[ $action = {action} ] && {{ trap '' TERM; sleep 987; }}; exit 0")
    start = time.monotonic()
    result = await command(agents, device, "TimeoutSec=500ms").fence(NODE1)
    how = "did not end within 500ms and was killed; check that the device is reachable"
    assert result == Unknown(node=NODE1, reason=f"{WHO}: '{action}' of 'node1' {how}")
    assert time.monotonic() - start < 5


async def test_one_time_is_for_all_of_it(agents, device):
    agents.make("[ $action = off ] && sleep 0.4 && exit 0; sleep 987")
    start = time.monotonic()
    assert isinstance(await command(agents, device, "TimeoutSec=600ms").fence(NODE1), Unknown)
    assert time.monotonic() - start < 5


async def test_endless_talk_is_no_proof(agents, device):
    agents.make("exec yes talk >&2")
    assert isinstance(await command(agents, device, "TimeoutSec=300ms").fence(NODE1), Unknown)


async def test_reasons_are_short_and_printable(agents, device):
    agents.make("printf 'bad\\007%01000d' 7 >&2; exit 1")
    result = await command(agents, device).fence(NODE1)
    assert result.reason.isprintable()
    assert len(result.reason) < REASON_LENGTH_MAX + 100
    assert ": bad?000" in result.reason


async def test_a_missing_agent_is_named(agents, device):
    result = await command(agents, device).fence(NODE1)
    reason = f"{WHO}: cannot find the program 'fence_test'; try: apt install fence-agents"
    assert result == Failed(node=NODE1, reason=reason)
    result = await command(agents, device, agent="/nowhere/fence").fence(NODE1)
    assert result.reason.endswith("cannot find the program '/nowhere/fence'; is it executable?")


async def test_a_script_without_interpreter_is_named(agents, device):
    agents.make(HONEST)
    path = agents.directory / "fence_test"
    path.write_text("#!/nowhere/interpreter\n")
    result = await command(agents, device).fence(NODE1)
    assert result.reason.endswith(f"'{path}' cannot be started: No such file or directory")


async def test_reboot_is_off_with_a_proof_and_then_on(agents, device):
    agents.make(HONEST)
    rack = command(agents, device, "Action=reboot")
    assert isinstance(await rack.fence(NODE1), Confirmed)
    assert agents.asked() == ["off node1", "status node1"]
    assert await rack.restore(NODE1) == ""
    assert agents.asked()[2:] == ["on node1"]


async def test_a_node_that_cannot_be_switched_on_again_was_off_all_the_same(agents, device):
    agents.make(HONEST.replace("[ $action = on ]", "[ $action = on ] && echo broken >&2 && exit 1"))
    rack = command(agents, device, "Action=reboot")
    assert isinstance(await rack.fence(NODE1), Confirmed)
    assert await rack.restore(NODE1) == f"{WHO}: 'on' of 'node1' exited with 1: broken"


async def test_off_stays_off(agents, device):
    agents.make(HONEST)
    assert await command(agents, device).restore(NODE1) == ""
    assert agents.asked() == []


async def test_an_agent_without_status_is_monitored_and_its_own_reboot_is_never_used(agents, device):
    agents.make("[ $action != status ]")
    rack = command(agents, device, "Action=reboot\nVerify=no", xml=NO_STATUS)
    assert await rack.problem(NODE1) == ""
    assert isinstance(await rack.fence(NODE1), Confirmed)
    assert await rack.restore(NODE1) == ""
    assert agents.asked() == ["monitor node1", "off node1", "on node1"]


async def test_a_device_is_asked_for_one_node_after_the_other(agents, device):
    agents.make("mkdir $0.busy || exit 9; sleep 0.1; rmdir $0.busy; [ $action = off ] || exit 2")
    rack = command(agents, device)
    results = await asyncio.gather(rack.fence(NODE1), rack.fence(NODE2))
    assert [type(result) for result in results] == [Confirmed, Confirmed]


async def test_a_cancelled_request_leaves_the_device_free(agents, device):
    agents.make("[ $port = node1 ] && sleep 987; [ $action = off ] || exit 2")
    rack = command(agents, device)
    first = asyncio.create_task(rack.fence(NODE1))
    second = asyncio.create_task(rack.fence(NODE2))
    while not agents.asked():
        await asyncio.wait([first], timeout=0.01)
    first.cancel()
    assert isinstance(await asyncio.wait_for(second, 10), Confirmed)


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("exit 0", ""),
        (
            "exit 2",
            "reports 'node1' as off although it is running; check PortMap= in /etc/synod/fence.d/rack.fence",
        ),
        ("echo wrong password >&2; exit 1", "'status' of 'node1' exited with 1: wrong password"),
    ],
)
async def test_a_device_can_be_tried_without_harm(agents, device, body, reason):
    agents.make(body)
    found = await command(agents, device).problem(NODE1)
    assert bool(found) is bool(reason)
    assert reason in found
    assert agents.asked() == ["status node1"]


async def test_the_wait_for_a_busy_device_counts_towards_the_timeout(agents, device):
    agents.make("sleep 987")
    rack = command(agents, device, "TimeoutSec=300ms")
    *_, result = await asyncio.gather(rack.problem(NODE1), rack.problem(NODE1), rack.fence(NODE2))
    assert result == Failed(node=NODE2, reason=f"{WHO} was busy with other requests")


async def test_a_node_that_was_off_already_is_confirmed_as_such(agents, device):
    agents.make("[ $action = status ] && exit 2; echo 'Success: Already OFF'")
    result = await command(agents, device).fence(NODE1)
    assert result == Confirmed(node=NODE1, reason=f"{WHO} reports 'node1' as already off")


async def test_an_auxiliary_device_confirms_only_what_it_has_switched_off(agents, device):
    agents.make(HONEST)
    rack = command(agents, device, xml=INEXACT)
    assert isinstance(await rack.fence(NODE1), Confirmed)
    assert agents.asked() == ["status node1", "off node1", "status node1"]
    result = await rack.fence(NODE1)
    assert isinstance(result, Failed)
    assert "found 'node1' off already" in result.reason


async def test_an_auxiliary_device_that_switched_nothing_after_all_is_no_proof(agents, device):
    agents.make(f"[ $action = off ] && echo 'Success: Already OFF'\n{HONEST}")
    assert isinstance(await command(agents, device, xml=INEXACT).fence(NODE1), Failed)


@pytest.mark.parametrize(
    ("option", "printed"),
    [
        ("password=Xy 'z&/1", "Xy 'z&/1"),
        ("password=Xy 'z&/1", "'Xy '\"'\"'z&/1'"),
        ("password=Xy 'z&/1", "Xy%20%27z%26%2F1"),
        ("password=Xy 'z&/1", "Xy &#x27;z&amp;/1"),
        ('passwd="Xy1"', "Xy1"),
        ("community=Xy1", "Xy1"),
        ("secret-key=Xy1", "Xy1"),
        ("community=Xy\npassword=Xy12", "Xy12"),
    ],
)
@pytest.mark.parametrize("stream", [1, 2])
async def test_secrets_are_blanked(agents, device, option, printed, stream):
    agents.make(f"cat >&{stream} <<'END'\nlogin of synod with {printed} failed\nEND\nexit 1")
    rack = command(agents, device, "Action=reboot", f"username=synod\n{option}")
    for text in ((await rack.fence(NODE1)).reason, await rack.problem(NODE1), await rack.restore(NODE1)):
        assert text.endswith("exited with 1: login of synod with *** failed")
    assert "Xy" not in repr(rack.usage)


@pytest.mark.parametrize(("before", "after"), [(REASON_LENGTH_MAX - 6, 9), (1, OUTPUT_BYTES_MAX - 6)])
async def test_no_part_of_a_secret_is_left_where_the_output_is_cut(agents, device, before, after):
    agents.make(f"printf '%0{before}dXYXYXYXYXYXY%0{after}d' 0 0 >&2; exit 1")
    result = await command(agents, device, "", "password=XYXYXYXYXYXY").fence(NODE1)
    assert "XY" not in result.reason
