# SPDX-License-Identifier: LGPL-2.1-or-later
"""Optional work outlasts its defects."""

import asyncio

import pytest

from synod.loop.tasks import RETRY_SEC, defects, keep_trying


async def test_optional_work_is_repeated_and_reported_once(caplog: pytest.LogCaptureFixture) -> None:
    loop, attempts = asyncio.get_running_loop(), []

    async def work() -> None:
        attempts.append(loop.time())
        if len(attempts) < 3:
            raise KeyError("defect")

    task = asyncio.create_task(keep_trying("the test", work))
    for count in 1, 2, 3:
        for _ in range(5):
            await asyncio.sleep(0)
        assert len(attempts) == count
        loop.clock.advance(RETRY_SEC)
    await task
    assert "(KeyError('defect')) has interrupted the test" in defects.pop("the test")
    assert [record.exc_info[0] for record in caplog.records] == [KeyError]
