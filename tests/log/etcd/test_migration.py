# SPDX-License-Identifier: LGPL-2.1-or-later
"""Migration of the log from the disks to a real etcd and back: the steps of a node, and its settings."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from synod.agent.member.log_backend import Log, contradiction, open_log
from synod.agent.member.log_migration import Migration
from synod.agent.member.membership import Membership, MembershipFiles
from synod.base.errors import RefusedError
from synod.base.ids import Index, NodeName, Term
from synod.config.schema import EMBEDDED, ETCD, Settings
from synod.config.settings import load_settings
from synod.engine.protocol import events
from synod.engine.protocol.effects import LogClosed
from synod.host.paths import Paths
from synod.log.protocol.effects import Ask, Effect, Install, Persist, Role
from synod.log.protocol.events import Persisted, Tick
from synod.loop.clock import now
from tests.log.etcd.servers import Servers

pytestmark = pytest.mark.real_clock

NAMES = tuple(map(NodeName, "abc"))
CLOSED = LogClosed(
    successor=ETCD, index=Index(70), term=Term(9), voters=NAMES[:1], state=bytes(600_000) + b"the state"
)
WAIT_SEC = 20.0


class Machine:
    """A member with files of its own."""

    def __init__(self, directory: Path, name: NodeName, servers: Servers, *, log: str = ETCD) -> None:
        url = " ".join(f"http://{host}:{port}" for host, port in servers.endpoints)
        self.settings: Settings = replace(load_settings(directory).settings, log=log, endpoints=url)
        self.files = MembershipFiles(Paths(root=directory / name))
        self.membership = Membership(
            cluster="demo",
            cluster_id=directory.name,
            node=name,
            address="",
            port=1,
            is_founder=name == "a",
            members=(),
            log=EMBEDDED if log == ETCD else ETCD,
        )
        self.moved: asyncio.Queue[Membership] = asyncio.Queue()
        self.migration = self.migrate(self.membership)

    def migrate(self, membership: Membership) -> Migration:
        return Migration(self.settings, self.files, membership, self.moved.put_nowait)


async def first_install(machine: Machine, membership: Membership, role: Role) -> Install:
    """Open the log that a membership names, and return the state with which it begins."""
    told: list[Effect] = []
    log: Log = open_log(machine.settings, machine.files, membership, lambda event: feed(event), is_new=False)

    def feed(event: object) -> None:
        if isinstance(event, events.Persisted):
            event = Persisted(seq=event.seq)
        for effect in log.core.step(event, now()):  # type: ignore[arg-type]
            if isinstance(effect, Persist | Ask):
                log.perform(effect)
            told.append(effect)

    async with asyncio.timeout(WAIT_SEC):
        while log.core.role is not role:
            feed(Tick())
            await asyncio.sleep(0.01)
    assert log.core.term > CLOSED.term
    await log.close()
    return next(effect for effect in told if isinstance(effect, Install))


async def moved(machine: Machine) -> Membership:
    async with asyncio.timeout(WAIT_SEC):
        await machine.migration.run()
    return machine.moved.get_nowait()


async def test_the_first_node_writes_the_state_and_the_others_follow(etcd: Servers, tmp_path: Path) -> None:
    one, other, late = (Machine(tmp_path, name, etcd) for name in NAMES)
    following = asyncio.create_task(moved(late))
    one.migration.closed(CLOSED)
    other.migration.closed(replace(CLOSED, state=b"the same, in other bytes"))
    for membership in await asyncio.gather(moved(one), moved(other), following):
        assert (membership.log, membership.moves, membership.is_founder) == (ETCD, 1, False)
    installed = await first_install(one, await moved(late), Role.LEADER)
    assert (installed.index, installed.term) == (CLOSED.index, CLOSED.term)
    assert installed.state in (CLOSED.state, b"the same, in other bytes")


async def test_back_on_the_disks_the_voters_begin_with_it(etcd: Servers, tmp_path: Path) -> None:
    machine = Machine(tmp_path, NAMES[0], etcd, log=EMBEDDED)
    machine.files.log.mkdir(parents=True)
    (machine.files.log / "wal").write_text("of an earlier stay")
    machine.migration.closed(replace(CLOSED, successor=EMBEDDED))
    membership = await moved(machine)
    assert membership.log == EMBEDDED
    installed = await first_install(machine, membership, Role.LEADER)
    assert (installed.index, installed.state) == (CLOSED.index, CLOSED.state)


@pytest.mark.parametrize(
    ("log", "here", "reason"),
    [
        (ETCD, ETCD, "the log is already in etcd, as set in synod.conf; to migrate it, set Log=embedded on"),
        (ETCD, EMBEDDED, "'b' is not ready: set Log=etcd in its synod.conf, copy this node's [Etcd]"),
    ],
)
async def test_nothing_moves_before_all_are_ready(
    etcd: Servers, tmp_path: Path, log: str, here: str, reason: str
) -> None:
    machine = Machine(tmp_path, NAMES[0], etcd, log=log)
    machine.migration = machine.migrate(replace(machine.membership, log=here))
    looking = asyncio.create_task(machine.migration.run())
    with pytest.raises(RefusedError) as refused:
        await machine.migration.require_ready(NAMES[:2])
    assert str(refused.value).startswith(reason)
    if log != here:
        assert await machine.migration.require_ready(NAMES[:1]) == log
    looking.cancel()
    await asyncio.gather(looking, return_exceptions=True)


def test_settings_that_contradict_the_cluster_are_told_in_one_line(etcd: Servers, tmp_path: Path) -> None:
    machine = Machine(tmp_path, NAMES[0], etcd)
    assert contradiction(machine.settings, machine.membership) == (
        "synod.conf has Log=etcd, but the cluster 'demo' keeps its log on its nodes; this node uses "
        "that log until you run 'synodctl cluster-log migrate'"
    )
    assert contradiction(machine.settings, replace(machine.membership, log=ETCD)) == ""
