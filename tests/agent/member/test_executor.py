# SPDX-License-Identifier: LGPL-2.1-or-later
"""No effect is dropped: its failure is answered by an event, or reaches the handler that ends the agent."""

import asyncio
import inspect
from collections.abc import AsyncIterator
from dataclasses import fields
from typing import Any, NoReturn, get_args

import pytest

from synod.agent.local.activation import ActivationFilter
from synod.agent.local.jobs import JobRunner
from synod.agent.member.executor import Executor
from synod.base.ids import UnitName
from synod.engine.protocol.effects import Effect, Prepare, RefreshUnit, RefuseActivation, RunJob
from synod.engine.protocol.events import Event, JobDone
from synod.host.systemd.bus import NotConnectedError
from synod.loop.host import Host

DB = UnitName("db.service")
WAIT_SEC = 60


class DefectError(Exception):
    """An error that no code expects."""


class Failing:
    """A component whose every method raises an error."""

    def __init__(self, error: Exception) -> None:
        self._error = error

    def __getattr__(self, name: str) -> "Failing":
        return self

    def __call__(self, *arguments: object, **keywords: object) -> NoReturn:
        raise self._error


class Echo:
    """A machine whose events are the effects that it returns."""

    deadline = None

    def __init__(self) -> None:
        self.steps = 0

    def step(self, event: tuple[Effect, ...], now: int) -> tuple[Effect, ...]:
        self.steps += 1
        return event


@pytest.fixture
async def errors() -> AsyncIterator[asyncio.Queue[BaseException]]:
    """The errors that reach the loop's exception handler."""
    loop, queue = asyncio.get_running_loop(), asyncio.Queue[BaseException]()
    loop.set_exception_handler(lambda _, context: queue.put_nowait(context["exception"]))
    yield queue
    loop.set_exception_handler(None)


def executor(**components: object) -> Executor:
    failing = dict.fromkeys(inspect.signature(Executor).parameters, Failing(DefectError()))
    return Executor(**failing | components)


def sample(kind: Any) -> Effect:
    return kind(**{field.name: 3 for field in fields(kind)})


@pytest.mark.parametrize("kind", get_args(Effect), ids=lambda kind: kind.__name__)
async def test_an_effect_that_fails_at_once_is_reported_and_is_the_last(
    kind: type, errors: asyncio.Queue[BaseException]
) -> None:
    machine = Echo()
    host = Host(machine, executor().perform, ())
    with pytest.raises(DefectError):
        host.feed((sample(kind),))
    assert isinstance(errors.get_nowait(), DefectError), "a caller that catches the error cannot hide it"
    host.feed(())
    assert machine.steps == 1


@pytest.mark.parametrize(
    "effect",
    [
        RunJob(job=1, verb="start", unit=DB),
        RefreshUnit(refresh_id=1, unit=DB),
        Prepare(unit=DB),
        RefuseActivation(unit=DB, text="it runs elsewhere"),
    ],
    ids=lambda effect: type(effect).__name__,
)
async def test_an_effect_that_fails_in_the_background_is_reported(
    effect: Effect, errors: asyncio.Queue[BaseException]
) -> None:
    pid1 = Failing(DefectError())
    jobs, activation_filter = JobRunner(pid1, pid1), ActivationFilter(pid1, pid1, pid1)
    executor(jobs=jobs, activation_filter=activation_filter).perform(effect)
    assert isinstance(await asyncio.wait_for(errors.get(), WAIT_SEC), DefectError)


async def test_a_job_that_pid_1_never_gets_is_answered(errors: asyncio.Queue[BaseException]) -> None:
    events = asyncio.Queue[Event]()
    jobs = JobRunner(Failing(NotConnectedError("no bus")), events.put_nowait)
    executor(jobs=jobs).perform(RunJob(job=7, verb="stop", unit=DB))
    done = await asyncio.wait_for(events.get(), WAIT_SEC)
    assert isinstance(done, JobDone)
    assert (done.job, done.result, errors.empty()) == (7, "unknown", True)
