# SPDX-License-Identifier: LGPL-2.1-or-later
"""A coalesced timer expires early if the agent wakes up shortly before it is due, and on time otherwise."""

import asyncio

import pytest

from synod.agent.local import clock
from synod.agent.local.clock import CoalescedTimer


async def test_a_timer_ends_by_itself_again_and_again() -> None:
    one = CoalescedTimer(0.01)
    async with asyncio.timeout(10):
        for _ in range(3):
            await one.take()


@pytest.mark.parametrize("is_nearly_over", [True, False])
async def test_a_wakeup_ends_only_a_timer_that_is_nearly_over(
    monkeypatch: pytest.MonkeyPatch, *, is_nearly_over: bool
) -> None:
    if is_nearly_over:
        monkeypatch.setattr(clock, "EARLY", 0)
    one = CoalescedTimer(3600)
    one.note_wakeup()  # before the timer starts
    taken = asyncio.ensure_future(one.take())
    assert not (await asyncio.wait([taken], timeout=0.01))[0]
    one.note_wakeup()
    assert bool((await asyncio.wait([taken], timeout=0.01))[0]) is is_nearly_over
    taken.cancel()
