# SPDX-License-Identifier: LGPL-2.1-or-later
"""Many jobs are sent to PID 1 in bursts and in order. A small number of jobs is sent without delay."""

import asyncio
from itertools import groupby

import pytest

from synod.base.errors import TimedOutError
from synod.host.systemd import rate_limit
from synod.host.systemd.rate_limit import BURST, RateLimit


@pytest.fixture(autouse=True)
def _long_rest(monkeypatch):
    """A busy machine must not pass for a rest between two calls."""
    monkeypatch.setattr(rate_limit, "REST_SEC", 0.3)


async def admit(count, *, is_answered=True):
    """Return the numbers of the calls as they were let through, and None for each ping between them."""
    heard = []

    async def ping():
        heard.append(None)
        if not is_answered:
            raise TimedOutError("no answer")

    async def call(number):
        await one.admit()
        heard.append(number)

    one = RateLimit(ping)
    await asyncio.gather(*map(call, range(count)))
    return heard


@pytest.mark.parametrize("is_answered", [True, False])
async def test_jobs_go_in_bursts_and_in_order(is_answered):
    heard = await admit(2 * BURST + 1, is_answered=is_answered)
    bursts = [list(calls) for is_ping, calls in groupby(heard, lambda one: one is None) if not is_ping]
    assert bursts == [list(range(BURST)), list(range(BURST, 2 * BURST)), [2 * BURST]]


async def test_after_a_rest_of_their_own_they_wait_for_nothing():
    one = RateLimit(lambda: pytest.fail("PID 1 was asked"))
    for _ in range(2):
        for _ in range(BURST):
            await one.admit()
        await asyncio.sleep(rate_limit.REST_SEC * 1.1)


async def test_no_job_is_enqueued_before_its_turn(manager, systemd, monkeypatch):
    turn = asyncio.Event()
    monkeypatch.setattr(RateLimit, "admit", lambda _: turn.wait())
    systemd.add("db.service")
    stop = asyncio.ensure_future(manager.stop_unit("db.service", urgent=True))
    for _ in range(2):
        await manager.ping()
    assert systemd.count("StopUnit") == 0
    turn.set()
    assert (await stop).is_done
