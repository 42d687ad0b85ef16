# SPDX-License-Identifier: LGPL-2.1-or-later
import asyncio

import pytest

from synod.base.errors import IndefiniteError
from synod.host.systemd.jobs import JobResult, Jobs


def result(number, outcome="done"):
    return JobResult(job_id=number, unit="db.service", result=outcome)


async def settle():
    """Let every task run until it waits for something that only the test can bring."""
    for _ in range(10):
        await asyncio.sleep(0)


def asking(path, reply=None):
    async def enqueue():
        if reply is not None:
            await reply.wait()
        return path

    return enqueue


def run(jobs, number, reply=None, *, is_urgent=False):
    """Ask for a job, whose path tells which way it went."""
    ways = (asking(f"/{way}/{number}", reply) for way in ("job", "aside"))
    return asyncio.ensure_future(jobs.run(*ways, is_urgent=is_urgent))


async def end(jobs, runs, *paths):
    """End the jobs of these paths, which have to be those that are waited for."""
    await settle()
    for number, path in enumerate(paths):
        jobs.removed(path, result(number))
    await settle()
    assert [job.result().job_id for job in runs] == list(range(len(paths)))


async def test_a_removal_after_the_reply():
    jobs = Jobs()
    job = run(jobs, 1)
    await settle()
    assert jobs.waiting == 1
    jobs.removed("/job/1", result(1))
    assert await job == result(1)
    assert jobs.waiting == 0


async def test_a_removal_before_the_reply():
    jobs, reply = Jobs(), asyncio.Event()
    job = run(jobs, 1, reply)
    await settle()
    jobs.removed("/job/1", result(1, "failed"))
    reply.set()
    assert (await job).result == "failed"


async def test_removals_are_not_remembered_while_nobody_asks():
    jobs = Jobs()
    jobs.removed("/job/1", result(1))
    job = run(jobs, 1)
    await settle()
    assert not job.done()  # numbers come again after a wrap-around: that one is history
    jobs.removed("/job/1", result(1, "failed"))
    assert (await job).result == "failed"


async def test_an_urgent_job_passes_those_that_wait_for_their_turn():
    jobs, reply = Jobs(outstanding_max=1), asyncio.Event()
    runs = [run(jobs, 1), run(jobs, 2, reply), run(jobs, 3, is_urgent=True)]
    await settle()
    jobs.removed("/job/3", result(3))
    await settle()
    assert [job.done() for job in runs] == [False, False, True]
    reply.set()
    await end(jobs, runs[:2], "/job/1", "/aside/2")


@pytest.mark.parametrize("is_urgent", [False, True])
async def test_jobs_go_aside_of_their_full_lane_and_keep_their_order(is_urgent):
    jobs, reply = Jobs(outstanding_max=1), asyncio.Event()
    runs = [run(jobs, 1, is_urgent=is_urgent), run(jobs, 2, reply, is_urgent=is_urgent)]
    await end(jobs, runs[:1], "/job/1")
    runs.append(run(jobs, 3, is_urgent=is_urgent))
    await settle()
    assert jobs.waiting == 0, "the lane is free, but the third job comes after the second"
    reply.set()
    await settle()
    runs.append(run(jobs, 4, is_urgent=is_urgent))
    await end(jobs, runs[1:], "/aside/2", "/aside/3", "/job/4")


async def test_no_job_goes_aside_before_the_calls_of_its_lane_are_answered():
    """The bus keeps no order between two connections."""
    jobs, reply = Jobs(1), asyncio.Event()
    runs = [run(jobs, 1, reply), run(jobs, 2)]
    await settle()
    assert jobs.waiting == 0
    reply.set()
    await end(jobs, runs, "/job/1", "/aside/2")


async def test_a_caller_that_gives_up_keeps_its_place_until_the_job_is_gone():
    jobs = Jobs(outstanding_max=1)
    first = run(jobs, 1)
    await settle()
    first.cancel()
    await settle()
    second = run(jobs, 2)
    await end(jobs, [second], "/aside/2")  # PID 1 still has job 1
    jobs.removed("/job/1", result(1))
    await settle()
    await end(jobs, [run(jobs, 3)], "/job/3")


@pytest.mark.parametrize("is_full", [False, True])
async def test_a_refused_call_leaves_no_trace(is_full):
    async def refuse():
        raise IndefiniteError("no")

    jobs = Jobs(outstanding_max=1)
    runs = [run(jobs, 1)] if is_full else []
    await settle()
    with pytest.raises(IndefiniteError, match="no"):
        await jobs.run(refuse, refuse)
    await end(jobs, runs, *["/job/1"] * is_full)
    await end(jobs, [run(jobs, 2)], "/job/2")


async def test_jobs_that_vanished_are_unknown():
    jobs = Jobs()
    kept, gone = (run(jobs, number) for number in (1, 2))
    await settle()
    jobs.keep_only({"/job/1"}, "missed")
    with pytest.raises(IndefiniteError, match="missed"):
        await gone
    assert not kept.done()
    jobs.removed("/job/1", result(1))
    assert (await kept).is_done


async def test_merged_jobs_free_both_places():
    jobs = Jobs(outstanding_max=2)
    pair = [run(jobs, 1) for _ in range(2)]
    await settle()
    jobs.removed("/job/1", result(1))
    assert [(await job).job_id for job in pair] == [1, 1]
    await end(jobs, [run(jobs, number) for number in (2, 3)], "/job/2", "/job/3")


async def test_a_merged_job_that_ends_between_two_replies_ends_for_both():
    """Seen on real nodes: the second reply and JobRemoved were read in one go, and the caller hung."""
    jobs, reply = Jobs(), asyncio.Event()
    first = run(jobs, 1)
    second = run(jobs, 1, reply)
    await settle()
    reply.set()
    jobs.removed("/job/1", result(1))
    async with asyncio.timeout(5):
        assert await first == await second == result(1)
    assert jobs.waiting == 0
