# SPDX-License-Identifier: LGPL-2.1-or-later
import asyncio
import time

import pytest

from synod.base.ids import NodeName
from synod.fence.agent import OUTPUT_BYTES_MAX, REASON_LENGTH_MAX
from synod.fence.core.results import Action
from tests.fence.agents import HONEST, metadata, said, until

NODE1, NODE2 = NodeName("node1"), NodeName("node2")
FAILING = (
    "echo some talk; echo more >&2; echo 'Unable to connect/login to fencing device' >&2; echo >&2; exit 1"
)
WHO = "fence device 'rack' (fence_test)"
NO_STATUS = metadata(actions="on off monitor")
INEXACT = metadata(name="fence_virsh")


async def load(agents, rack, settings="", options="", xml: str = metadata()) -> None:
    (agents.directory / "fence_test.xml").write_text(xml)
    device = "Agent=fence_test\nNodes=node*\nTimeoutSec=10"
    rack.write("rack.fence", f"{device}\n{settings}\n[Options]\n{options}")
    await rack.load()
    for record in ("asked", "told"):
        (agents.directory / f"fence_test.{record}").unlink()


async def fence(agents, rack, *arguments, **keywords):
    await load(agents, rack, *arguments, **keywords)
    return await rack.switch(NODE1)


async def test_an_honest_agent_is_a_proof(agents, rack):
    agents.make(HONEST)
    result = await fence(agents, rack)
    assert said(result) == f"confirmed: {WHO} reports 'node1' as off"
    assert agents.asked() == ["off node1", "status node1"]


async def test_what_an_agent_is_told(agents, rack):
    agents.make(HONEST)
    await fence(agents, rack, "PortMap=node1:rack/7", "ip=192.0.2.7\npasswd=a b=c")
    told = agents.told()
    assert told[:5] == ["action=off", "port=rack/7", "ip=192.0.2.7", "passwd=a b=c", "action=status"]


async def test_a_failure_is_no_proof_and_says_why(agents, rack):
    agents.make(FAILING)
    result = await fence(agents, rack)
    assert said(result) == (
        f"failed: {WHO}: 'off' of 'node1' exited with 1: Unable to connect/login to fencing device"
    )
    assert agents.asked() == ["off node1"]


async def test_the_reason_is_found_among_what_the_agents_library_says(agents, rack):
    log = ("ERROR:root:Failed: Login denied", "2026-11-20 06:52:17,337 ERROR: Failed: Login denied", "")
    advice = "2026-11-20 06:52:17,338 ERROR: Please use '-h' for usage"
    agents.make("cat >&2 <<'END'\n" + "\n".join((*log, advice, "")) + "\nEND\nexit 1")
    result = await fence(agents, rack)
    assert result.reason == f"{WHO}: 'off' of 'node1' exited with 1: Failed: Login denied"


@pytest.mark.parametrize("status", [2, 3, 126, 255])
async def test_no_other_status_is_a_success(agents, rack, status):
    agents.make(f"exit {status}")
    result = await fence(agents, rack)
    assert said(result) == f"failed: {WHO}: 'off' of 'node1' exited with {status}"


async def test_an_agent_that_dies_is_no_proof(agents, rack):
    agents.make("kill -SEGV $$")
    result = await fence(agents, rack)
    assert said(result) == f"failed: {WHO}: 'off' of 'node1' died of signal 11"


async def test_a_lie_is_found_out(agents, rack):
    agents.make("exit 0")
    result = await fence(agents, rack)
    assert result.outcome == "failed"
    assert result.reason.startswith(f"{WHO} claims to have switched 'node1' off but reports it as on;")


async def test_a_device_that_cannot_tell_is_no_proof(agents, rack):
    agents.make("[ $action = off ] || { echo 'status: no such action' >&2; exit 1; }")
    result = await fence(agents, rack)
    reason = f"{WHO}: 'status' of 'node1' exited with 1: status: no such action"
    assert said(result) == f"failed: {reason}"


async def test_without_verification_the_result_of_the_agent_counts(agents, rack):
    agents.make("[ $action = off ]")
    result = await fence(agents, rack, "Verify=no", xml=NO_STATUS)
    assert said(result) == f"confirmed: {WHO} switched 'node1' off (Verify=no)"


@pytest.mark.parametrize("action", ["off", "status"])
async def test_what_hangs_is_unknown_and_never_a_proof(agents, rack, action):
    agents.make(f"[ $action = {action} ] && {{ trap '' TERM; sleep 987; }}; exit 0")
    result = await fence(agents, rack, "TimeoutSec=500ms")
    how = "did not end within 500ms and was killed; check that the device is reachable"
    assert said(result) == f"unknown: {WHO}: '{action}' of 'node1' {how}"


@pytest.mark.real_clock
async def test_one_time_is_for_all_of_it(agents, rack):
    """Either action alone would end in time."""
    agents.make("[ $action = off ] && sleep 2 && exit 0; sleep 2; exit 2")
    assert (await fence(agents, rack, "TimeoutSec=2500ms")).outcome == "unknown"


async def test_endless_talk_is_no_proof(agents, rack):
    agents.make("exec yes talk >&2")
    assert (await fence(agents, rack, "TimeoutSec=300ms")).outcome == "unknown"


async def test_reasons_are_short_and_printable(agents, rack):
    agents.make("printf 'bad\\007%01000d' 7 >&2; exit 1")
    result = await fence(agents, rack)
    assert result.reason.isprintable()
    assert len(result.reason) < REASON_LENGTH_MAX + 100
    assert ": bad?000" in result.reason


async def test_a_missing_agent_is_named(agents, rack):
    agents.make(HONEST)
    await load(agents, rack)
    (agents.directory / "fence_test").unlink()
    reason = f"{WHO}: cannot find the program 'fence_test'; try: apt install fence-agents"
    assert said(await rack.switch(NODE1)) == f"failed: {reason}"
    error, _ = await rack.load("Agent=/nowhere/fence\nNodes=other")
    assert error.message.endswith("cannot find the program '/nowhere/fence'; is it executable?")


async def test_a_script_without_interpreter_is_named(agents, rack):
    agents.make(HONEST)
    await load(agents, rack)
    path = agents.directory / "fence_test"
    path.write_text("#!/nowhere/interpreter\n")
    result = await rack.switch(NODE1)
    assert result.reason.endswith(f"'{path}' cannot be started: No such file or directory")


async def test_reboot_is_off_with_a_proof_and_then_on(agents, rack):
    agents.make(HONEST)
    await load(agents, rack, "Action=reboot")
    began = time.time()
    operation = rack.devices.start(NODE1, Action.FENCE)
    proof = await operation.proof
    assert (proof.outcome, proof.goal, proof.level, proof.devices) == ("confirmed", "off", 1, ("rack",))
    assert began < proof.realtime_usec / 1e6 <= time.time()
    assert agents.asked() == ["off node1", "status node1"]
    assert said(await operation.result) == f"confirmed: {WHO} reports 'node1' as on"
    assert agents.asked()[2:] == ["on node1", "status node1"]


async def test_a_node_that_cannot_be_switched_on_again_was_off_all_the_same(agents, rack):
    agents.make(HONEST.replace("[ $action = on ]", "[ $action = on ] && echo broken >&2 && exit 1"))
    await load(agents, rack)
    operation = rack.devices.start(NODE1, Action.REBOOT)
    assert (await operation.proof).is_confirmed
    assert said(await operation.result) == f"failed: {WHO}: 'on' of 'node1' exited with 1: broken"


@pytest.mark.parametrize(("setting", "action"), [("Action=off", Action.FENCE), ("", Action.OFF)])
async def test_off_stays_off(agents, rack, setting, action):
    agents.make(HONEST)
    await load(agents, rack, setting)
    assert (await rack.switch(NODE1, action)).goal == "off"
    assert agents.asked() == ["off node1", "status node1"]


async def test_an_agent_without_status_is_monitored_and_its_own_reboot_is_never_used(agents, rack):
    agents.make("[ $action != status ]")
    await load(agents, rack, "Verify=no", xml=NO_STATUS)
    assert await rack.problem(NODE1) == ""
    assert (await rack.switch(NODE1, Action.FENCE)).is_confirmed
    assert agents.asked() == ["monitor node1", "off node1", "on node1"]


async def test_a_device_is_asked_for_one_node_after_the_other(agents, rack):
    agents.make("mkdir $0.busy || exit 9; sleep 0.1; rmdir $0.busy; [ $action = off ] || exit 2")
    await load(agents, rack)
    results = await asyncio.gather(rack.switch(NODE1), rack.switch(NODE2))
    assert [result.is_confirmed for result in results] == [True, True]
    assert agents.asked() == ["off node1", "status node1", "off node2", "status node2"]


async def test_a_check_that_hangs_yields_to_a_request_and_is_repeated(agents, rack):
    agents.make(f"[ $port = node1 ] && [ ! -e $0.node2.off ] && sleep 987\n{HONEST}")
    await load(agents, rack)
    check = asyncio.create_task(rack.problem(NODE1))
    await until(agents.asked)
    assert (await rack.switch(NODE2)).is_confirmed
    assert await check == ""
    assert agents.asked() == ["status node1", "off node2", "status node2", "status node1"]


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        ("exit 0", ""),
        (
            "exit 2",
            "reports 'node1' as off although it is running; check PortMap= in {}/rack.fence",
        ),
        ("echo wrong password >&2; exit 1", "'status' of 'node1' exited with 1: wrong password"),
    ],
)
async def test_a_device_can_be_tried_without_harm(agents, rack, body, reason):
    agents.make(body)
    await load(agents, rack)
    found = await rack.problem(NODE1)
    assert bool(found) is bool(reason)
    assert reason.format(rack.directory) in found
    assert agents.asked() == ["status node1"]


async def test_the_wait_for_a_busy_device_counts_towards_the_timeout(agents, rack):
    agents.make("sleep 987")
    await load(agents, rack, "TimeoutSec=600")
    rack.devices.start(NODE1, Action.OFF)
    rack.write("rack.fence", "Agent=fence_test\nNodes=node*\nTimeoutSec=300ms")
    await rack.load()
    result = await rack.switch(NODE2)
    assert said(result) == f"failed: {WHO} was busy with other requests"


async def test_a_node_that_was_off_already_is_confirmed_as_such(agents, rack):
    agents.make("[ $action = status ] && exit 2; echo 'Success: Already OFF'")
    result = await fence(agents, rack)
    assert said(result) == f"confirmed: {WHO} reports 'node1' as already off"


async def test_an_auxiliary_device_confirms_only_what_it_has_switched_off(agents, rack):
    agents.make(HONEST)
    await load(agents, rack, xml=INEXACT)
    assert (await rack.switch(NODE1)).outcome == "confirmed"
    assert agents.asked() == ["status node1", "off node1", "status node1"]
    result = await rack.switch(NODE1)
    assert result.outcome == "failed"
    assert "found 'node1' off already" in result.reason


async def test_an_auxiliary_device_that_switched_nothing_after_all_is_no_proof(agents, rack):
    agents.make(f"[ $action = off ] && echo 'Success: Already OFF'\n{HONEST}")
    assert (await fence(agents, rack, xml=INEXACT)).outcome == "failed"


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
async def test_secrets_are_blanked(agents, rack, option, printed, stream):
    agents.make(f"cat >&{stream} <<'END'\nlogin of synod with {printed} failed\nEND\nexit 1")
    await load(agents, rack, "Action=reboot", f"username=synod\n{option}")
    results = [await rack.switch(NODE1, action) for action in (Action.OFF, Action.ON)]
    for text in (*(result.reason for result in results), await rack.problem(NODE1)):
        assert text.endswith("exited with 1: login of synod with *** failed")
    assert "Xy" not in repr((results, rack.devices.devices(), rack.devices.nodes()))


@pytest.mark.parametrize(("before", "after"), [(REASON_LENGTH_MAX - 6, 9), (1, OUTPUT_BYTES_MAX - 6)])
async def test_no_part_of_a_secret_is_left_where_the_output_is_cut(agents, rack, before, after):
    agents.make(f"printf '%0{before}dXYXYXYXYXYXY%0{after}d' 0 0 >&2; exit 1")
    result = await fence(agents, rack, "", "password=XYXYXYXYXYXY")
    assert "XY" not in result.reason
