# SPDX-License-Identifier: LGPL-2.1-or-later
"""Every log backend keeps the guarantees G1 to G10 of logdriver.ordered; each has a test."""

import asyncio
import contextlib
import itertools

import pytest

from logdriver.ordered import (
    BEGINNING,
    BusyError,
    Entry,
    OrderedLog,
    OutcomeUnknownError,
    Position,
    TooLargeError,
)
from synod.base.errors import NotQuorateError, RefusedError, SynodError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.protocol.dedup import WINDOW
from synod.log.protocol.effects import Install, QuorumLost, ViewChange
from synod.log.protocol.entries import ReqId
from synod.log.protocol.membership import Operation
from synod.log.protocol.timing import PAYLOAD_BYTES_MAX, PENDING_PROPOSALS_MAX
from tests.tools.logdriver.cluster import Cluster, find, take

IMPATIENT = Usec(1)
NOTICE_SEC = 5.0
SOON = Usec(2 * USEC_PER_SEC)


def words(entries: list[Entry]) -> list[str]:
    return [entry.payload.decode() for entry in entries]


async def until_end(log: OrderedLog) -> list[str]:
    """Return the words before the word "end"."""
    seen: list[str] = []
    async for event in log.stream():
        if isinstance(event, Entry):
            seen.append(event.payload.decode())
            if seen[-1] == "end":
                return seen[:-1]
    raise AssertionError(f"the log has ended after {seen}")


async def append_all(log: OrderedLog, names: list[str]) -> list[Position]:
    """Append at once, without waiting for one before the next is asked for."""
    return list(await asyncio.gather(*(log.append(name.encode()) for name in names)))


async def insist(log: OrderedLog, payload: bytes) -> Position:
    """Append until it is known to be there, as a caller does that must not lose it."""
    req: ReqId | None = None
    while True:
        try:
            return await log.append(payload, req=req, timeout_usec=SOON)
        except OutcomeUnknownError as error:
            req = error.req
        except (NotQuorateError, BusyError):
            await asyncio.sleep(0)


async def test_g1_all_members_deliver_one_order(cluster: Cluster) -> None:
    await asyncio.gather(
        *(
            append_all(cluster.log(name), [f"{name} {number}" for number in range(20)])
            for name in cluster.names
        )
    )
    one, two, three = [await take(cluster.log(name), 60) for name in cluster.names]
    assert one == two == three
    assert len(set(words(one))) == 60


async def test_g2_a_stream_resumes_without_gap_and_repetition(cluster: Cluster) -> None:
    name = await cluster.follower()
    await append_all(cluster.log(name), [str(number) for number in range(10)])
    before = await take(cluster.log(name), 10)
    assert words(before) == [str(number) for number in range(10)]
    assert all(one.position < other.position for one, other in itertools.pairwise(before))
    assert await take(cluster.log(name), 6, before[3].position) == before[4:]
    await cluster.crash(name)
    await cluster.start(name)
    await cluster.settled()
    await cluster.log(name).append(b"10")
    after = await take(cluster.log(name), 7, before[3].position)
    assert words(after) == ["4", "5", "6", "7", "8", "9", "10"]
    assert after[:6] == before[4:]


async def test_g3_what_was_acknowledged_survives_a_power_cut_of_all(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    await append_all(log, [str(number) for number in range(30)])
    await asyncio.gather(*map(cluster.crash, cluster.names))
    for name in cluster.names:
        await cluster.start(name)
    await cluster.settled()
    await insist(cluster.log(cluster.names[0]), b"end")
    for name in cluster.names:
        assert await until_end(cluster.log(name)) == [str(number) for number in range(30)]


@pytest.mark.parametrize("is_leader", [True, False])
async def test_g4_a_caller_is_served_in_its_order(cluster: Cluster, is_leader: bool) -> None:
    log = cluster.log(await (cluster.settled() if is_leader else cluster.follower()))
    positions = await append_all(log, [str(number) for number in range(100)])
    assert positions == sorted(positions)
    assert words(await take(log, 100)) == [str(number) for number in range(100)]


async def test_g5_a_retry_takes_effect_once(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    with pytest.raises(OutcomeUnknownError) as unknown:
        await log.append(b"once", timeout_usec=IMPATIENT)
    first = await log.append(b"once", req=unknown.value.req)
    again = await log.append(b"once", req=unknown.value.req)
    assert again >= first
    await log.append(b"end")
    for name in cluster.names:
        assert await until_end(cluster.log(name)) == ["once"]


async def test_g5_what_is_refused_takes_nothing_of_the_log_s_memory(cluster: Cluster) -> None:
    """Callers may try again and again without a quorum; the log tells a retry among the latest 1,024."""
    name = await cluster.settled()
    log, refused = cluster.log(name), 0
    cluster.cut(name)
    while refused < 2 * WINDOW:
        with contextlib.suppress(OutcomeUnknownError):
            with pytest.raises((NotQuorateError, BusyError)):
                await log.append(b"never", timeout_usec=SOON)
            refused += 1
    cluster.heal(name)
    await cluster.settled()
    with pytest.raises(OutcomeUnknownError) as unknown:
        await log.append(b"once", timeout_usec=IMPATIENT)
    assert unknown.value.req.seq < 100  # some were open when the quorum went


async def test_g5_a_retry_that_comes_too_late_is_not_said_to_be_there(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    with pytest.raises(OutcomeUnknownError) as unknown:
        await log.append(b"once", timeout_usec=IMPATIENT)
    for _ in range(WINDOW // 128 + 1):
        await append_all(log, ["more"] * 128)
    with pytest.raises(OutcomeUnknownError, match="is no longer known"):
        await log.append(b"once", req=unknown.value.req)


async def test_g5_nothing_is_lost_or_doubled_when_the_leader_crashes(cluster: Cluster) -> None:
    leader, name = await cluster.settled(), await cluster.follower()
    log, wanted, is_over = cluster.log(name), list[str](), asyncio.Event()

    async def call(caller: int) -> None:
        later = 0
        while later < 5:  # however long the crash takes, some are called for by the next leader
            later += is_over.is_set()
            for _ in range(caller % 7):
                await asyncio.sleep(0)  # else all of them ask at once, and are at the same stage
            wanted.append(f"{caller} {len(wanted)}")
            await insist(log, wanted[-1].encode())

    calling = asyncio.gather(*map(call, range(50)))
    await take(log, 300)  # the crash comes in the middle, when some are at every stage of their way
    await cluster.crash(leader)
    is_over.set()
    await calling
    await cluster.start(leader)
    await cluster.settled()
    await log.append(b"end")
    for member in cluster.names:
        assert sorted(await until_end(cluster.log(member))) == sorted(wanted)


async def test_g6_a_change_of_members_has_its_place(cluster: Cluster) -> None:
    log, newcomer = cluster.log(await cluster.settled()), NodeName("node4")
    if not log.members.voters:
        with pytest.raises(RefusedError, match="the nodes do not vote"):
            await log.change(Operation.ADD_LEARNER, newcomer)
        return
    await log.append(b"before")
    members = await log.change(Operation.ADD_LEARNER, newcomer)
    assert members.learners == (newcomer,) == log.members.learners
    await log.append(b"after")
    with pytest.raises(RefusedError):
        await log.change(Operation.ADD_LEARNER, newcomer)
    for name in cluster.names:
        seen = []
        async for event in cluster.log(name).stream():
            match event:
                case Entry(payload=payload):
                    seen.append(payload.decode())
                case ViewChange(added=added):
                    seen.append(" ".join(added))
            if seen[-1:] == ["after"]:
                break
        assert seen == ["node1 node2 node3", "before", "node4", "after"]


async def test_g7_a_minority_changes_nothing_and_says_so(cluster: Cluster) -> None:
    name = await cluster.follower()
    log = cluster.log(name)
    await log.append(b"before")
    told = asyncio.create_task(_next_loss(log))
    for other in cluster.names:
        if other != name:
            await cluster.crash(other)
    async with asyncio.timeout(NOTICE_SEC):
        await told
    with pytest.raises(SynodError):
        await log.append(b"lost", timeout_usec=SOON)
    with pytest.raises(NotQuorateError):
        await log.barrier(timeout_usec=SOON)
    assert not log.status.is_quorate
    assert words(await take(log, 1)) == ["before"]
    for other in cluster.names:
        if other != name:
            await cluster.start(other)
    await cluster.settled()
    await insist(log, b"after")
    assert words(await take(log, 2))[0] == "before"


async def _next_loss(log: OrderedLog) -> None:
    """Return when the quorum is lost that there is now."""
    stream = log.stream()
    async for event in stream:
        if isinstance(event, Entry):
            break
    async for event in stream:
        if isinstance(event, QuorumLost):
            return


async def test_g7_a_leader_that_is_cut_off_acknowledges_nothing(cluster: Cluster) -> None:
    old = await cluster.settled()
    await cluster.log(old).append(b"before")
    others = [name for name in cluster.names if name != old]
    cluster.cut(old)
    with pytest.raises(SynodError):
        await cluster.log(old).append(b"cut off", timeout_usec=SOON)
    with pytest.raises(NotQuorateError):
        await cluster.log(old).barrier(timeout_usec=SOON)
    await insist(cluster.log(others[0]), b"elsewhere")
    cluster.heal(old)
    await cluster.settled()
    assert words(await take(cluster.log(old), 2)) == ["before", "elsewhere"]


async def test_g8_a_later_leader_has_a_higher_epoch(cluster: Cluster) -> None:
    leader, name = await cluster.settled(), await cluster.follower()
    first = await cluster.log(name).append(b"one")
    await cluster.crash(leader)
    await cluster.settled()
    second = await insist(cluster.log(name), b"two")
    assert second.epoch > first.epoch
    assert [entry.position for entry in await take(cluster.log(name), 2)] == [first, second]
    assert cluster.log(name).status.epoch == second.epoch


async def test_g9_a_flood_is_refused_and_not_queued(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    flood = [str(number) for number in range(PENDING_PROPOSALS_MAX + 500)]
    outcomes = await asyncio.gather(*(log.append(word.encode()) for word in flood), return_exceptions=True)
    refused = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
    assert refused
    assert {type(error) for error in refused} == {BusyError}
    taken = [word for word, outcome in zip(flood, outcomes, strict=True) if isinstance(outcome, Position)]
    assert words(await take(log, len(taken))) == taken


async def test_g9_an_entry_has_a_largest_size(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    with pytest.raises(TooLargeError):
        await log.append(bytes(PAYLOAD_BYTES_MAX + 1))
    largest = bytes(PAYLOAD_BYTES_MAX)
    await log.append(largest)
    for name in cluster.names:
        assert [entry.payload for entry in await take(cluster.log(name), 1)] == [largest]


async def test_g10_a_barrier_sees_what_was_acknowledged_elsewhere(cluster: Cluster) -> None:
    leader, name = await cluster.settled(), await cluster.follower()
    for number in range(50):
        written = await cluster.log(leader).append(str(number).encode())
        assert await cluster.log(name).barrier() >= written
        assert cluster.log(name).status.committed >= written.index


async def test_a_batch_is_one_thing(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    batches = [[f"{number} {slot}" for slot in range(5)] for number in range(10)]
    ends = await asyncio.gather(*(log.append_batch([word.encode() for word in batch]) for batch in batches))
    entries = await take(log, 50)
    assert words(entries) == [word for batch in batches for word in batch]
    assert [entry.position for entry in entries[4::5]] == ends
    assert words(await take(log, 2, entries[2].position)) == ["0 3", "0 4"]


async def test_leadership_goes_where_it_is_sent(cluster: Cluster) -> None:
    leader, name = await cluster.settled(), await cluster.follower()
    await cluster.log(leader).append(b"before")
    await cluster.log(leader).transfer_leadership(name)
    assert await cluster.settled() == name
    with pytest.raises(RefusedError):
        await cluster.log(leader).transfer_leadership(leader)


async def test_a_snapshot_takes_the_place_of_what_it_sums_up(cluster: Cluster) -> None:
    log = cluster.log(await cluster.settled())
    await append_all(log, [str(number) for number in range(10)])
    entries = await take(log, 10)
    log.snapshot(entries[6].position, b"0 to 6")
    base = await find(log, Install)
    assert (base.index, base.state) == (entries[6].position.index, b"0 to 6")
    assert words(await take(log, 3)) == ["7", "8", "9"]
    assert words(await take(log, 1, entries[8].position)) == ["9"]
    with pytest.raises(SynodError):
        log.snapshot(BEGINNING, b"nothing")


async def test_a_member_starts_again_from_its_snapshot(cluster: Cluster) -> None:
    name = await cluster.follower()
    log = cluster.log(name)
    await append_all(log, [str(number) for number in range(10)])
    entries = await take(log, 10)
    for member in cluster.names:
        await take(cluster.log(member), 10)
        cluster.log(member).snapshot(entries[6].position, b"0 to 6")
    await cluster.kept(name)
    await cluster.crash(name)
    await cluster.start(name)
    assert (await find(cluster.log(name), Install)).state == b"0 to 6"
    assert await take(cluster.log(name), 3, entries[6].position) == entries[7:]


async def test_who_was_away_for_long_is_given_a_snapshot(cluster: Cluster) -> None:
    name = await cluster.follower()
    await cluster.log(name).append(b"before")
    await cluster.crash(name)
    await cluster.settled()
    others = cluster.running
    for _ in range(6):  # whoever else keeps the log may have lost its leader with the member
        await insist(cluster.log(others[0]), b"x" * (PAYLOAD_BYTES_MAX // 2))
    await cluster.settled()
    for other in others:
        last = (await take(cluster.log(other), 7))[-1].position
        cluster.log(other).snapshot(last, b"all")  # an etcd takes the leader's for all
    for other in others:
        await cluster.kept(other)
    await cluster.log(others[0]).append(b"after")  # on two disks, hence after both snapshots
    await cluster.start(name)
    base = await find(cluster.log(name), Install)
    assert (base.index, base.state) == (last.index, b"all")
    assert words(await take(cluster.log(name), 1, last)) == ["after"]
