# SPDX-License-Identifier: LGPL-2.1-or-later
"""Only a reply of PID 1 shows that a unit is down, or that its job has failed (docs/safety.md, 2.2)."""

import asyncio

import pytest

from synod.agent.local.jobs import JobRunner
from synod.agent.local.manager_monitor import ManagerMonitor
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.protocol.effects import RunJob
from synod.host.systemd.shim import Message

ERROR = "org.freedesktop.DBus.Error."
REPLIES_MAX = 128
"""dbus-daemon refuses the calls of a connection that waits for so many replies."""


@pytest.fixture
def events():
    return asyncio.Queue()


@pytest.fixture
def runner(manager, systemd, events):
    systemd.add("db.service", active="active", sub="running")
    return JobRunner(manager, events.put_nowait)


@pytest.mark.parametrize("name", ["LimitsExceeded", "AccessDenied", "NoMemory", "Failed", "NoReply"])
async def test_a_refused_read_proves_nothing_and_is_repeated(runner, manager, systemd, recorder, name):
    systemd.errors = dict.fromkeys(("GetAll", "ListUnitsByNames"), ERROR + name)
    assert not (await runner.read("db.service")).is_gone
    manager.watch("db.service")
    assert not (await runner.read("db.service")).is_gone
    await asyncio.gather(manager.fresh_state("db.service"), return_exceptions=True)  # the last queued read
    systemd.errors.clear()
    await recorder.saw("unit", "db.service", "active", "running")


@pytest.mark.parametrize("name", ["UnknownObject", "InvalidArgs"])
async def test_a_name_that_pid_1_rejects_is_down(runner, systemd, name):
    systemd.errors["GetAll"] = ERROR + name
    assert (await runner.read("db@.service")).is_gone


async def test_an_error_of_the_bus_is_no_failure_of_a_job(runner, systemd, recorder, events):
    systemd.leave()  # as during a daemon-reexec
    await recorder.saw("disconnected")
    runner.run(RunJob(job=1, verb="stop", unit="db.service"))
    done = await events.get()
    assert (done.result, done.unit.is_gone) == ("unknown", False)


async def test_a_refused_search_for_parts_is_repeated(runner, systemd, events):
    runner.parts.load({"db@.service": ("db.service",)}, ())
    systemd.errors["ListUnitsByPatterns"] = ERROR + "NoMemory"
    assert (await runner.read("db.service")).is_unclear
    systemd.errors.clear()
    assert (await asyncio.wait_for(events.get(), 10)).unit.is_up


async def test_calls_that_have_timed_out_do_not_exhaust_the_limit_of_the_bus(runner, manager, systemd):
    systemd.silent.add("ListUnitsByNames")
    for _ in range(2 * REPLIES_MAX):
        with pytest.raises(SynodError):
            await manager.ping(Usec(2 * USEC_PER_MSEC))
    assert 0 < len(systemd.unanswered) < REPLIES_MAX
    systemd.silent.clear()
    read = asyncio.ensure_future(runner.read("db.service"))
    for message in systemd.unanswered:
        systemd.connection.send(Message.new_method_return(message, "a(ssssssouso)", [[]]))
    assert (await read).is_up


async def test_a_unit_is_not_down_before_its_parts_have_been_read(runner, manager, systemd, events):
    systemd.add("all.service")
    runner.parts.load({"db.service": ("all.service",)}, ())
    systemd.errors["GetAll"] = ERROR + "NoMemory"
    assert (await runner.read("all.service")).is_unclear
    systemd.errors.clear()
    runner.seen(await manager.unit_state("all.service"))
    while (unit := (await asyncio.wait_for(events.get(), 10)).unit).is_unclear:
        pass
    assert not unit.is_gone


async def test_a_failed_read_that_is_reported_late_is_repeated_again(runner, systemd, events):
    systemd.errors["GetAll"] = ERROR + "NoMemory"
    early = await runner.read("db.service")
    systemd.errors.clear()
    assert (await asyncio.wait_for(events.get(), 10)).unit.is_up
    assert runner.latest(early).is_unclear
    assert (await asyncio.wait_for(events.get(), 10)).unit.is_up


@pytest.mark.slow
async def test_a_pid_1_that_refuses_all_but_ping_does_not_count_as_answering(manager, systemd, events):
    checks = asyncio.create_task(ManagerMonitor(manager._bus, manager, events.put_nowait)._keep_checked())
    try:
        assert (await events.get()).is_answering
        systemd.answers_only_ping = True
        assert not (await events.get()).is_answering
    finally:
        checks.cancel()
