# SPDX-License-Identifier: LGPL-2.1-or-later
"""A member of the embedded log that uses the agent's code path, and its proposers, as a program.

Usage: ``python3 -m bench.log.agent_member DISK NODE=ADDRESS...``; the first node founds the cluster. The
whole engine runs, with the agent's executor, log writer, streams and event loop. A write is the request of
``synodctl token``: the engine proposes it, and replies when it is applied. The node has no units, and no
gossip, which the log does not use. Effects on PID 1, files and fence devices are dropped, because this
program runs on the host.
"""

import asyncio
import gc
import itertools
import uuid
from pathlib import Path
from typing import Final

from bench.log import workload
from synod.agent.member.executor import Executor
from synod.agent.member.log_backend import open_log
from synod.agent.member.membership import Member, Membership, MembershipFiles
from synod.agent.member.runtime import as_error
from synod.agent.member.streams import Streams
from synod.base.errors import SynodError
from synod.base.ids import NodeName
from synod.config.settings import load_settings
from synod.engine.node import Node
from synod.engine.protocol import effects, events
from synod.engine.protocol.requests import Admit, InitRequest, KeepToken, Request
from synod.host.paths import Paths
from synod.log.protocol.effects import Persist
from synod.loop.clock import now
from synod.loop.host import Host
from synod.model.commands import RequestedRole
from synod.model.levels import SUPPORTED_LEVEL
from synod.net.authority import fingerprint
from synod.net.keys import load_identity

PORT: Final = 8470
CLUSTER: Final = "bench"
_PERFORMED: Final = (Persist, effects.Send, effects.Connect, effects.Disconnect, effects.Reply)


class Agent:
    """The parts of the agent's runtime that carry the log."""

    def __init__(self, disk: Path, members: tuple[Member, ...]) -> None:
        identity, files = load_identity(disk / "tls"), MembershipFiles(Paths(root=disk))
        me = next(member for member in members if member.name == identity.node)
        others = tuple(member for member in members if member != me)
        membership = Membership(
            cluster=CLUSTER,
            cluster_id=CLUSTER,
            node=me.name,
            address=me.address,
            port=PORT,
            is_founder=me == members[0],
            members=members,
        )
        is_new, boot = not files.log.exists(), uuid.uuid4().hex
        files.log.parent.mkdir(parents=True, exist_ok=True)
        self.must_found = is_new and membership.is_founder
        self._members = members
        self._numbers = itertools.count()
        self._replies: dict[int, asyncio.Future[tuple[int, str]]] = {}
        self._log = open_log(load_settings(disk).settings, files, membership, self._feed, is_new=is_new)
        self._node = node = Node(
            name=me.name,
            boot=boot,
            agent=now(),
            log_core=self._log.core,
            lease=self._log.lease,
            is_booting=False,
            gates={},
            up_files=(),
        )
        self._streams = Streams(identity, others, None, self._feed, lambda: not node.view.is_registered)
        self._executor = Executor(
            node=me.name,
            boot=boot,
            log=self._log,
            streams=self._streams,
            clients=self,
            jobs=None,
            gate_files=None,
            journal=None,
            activation_filter=None,
            watchdog=None,
            fencer=None,
            gossip=None,
            site_links=None,
            order_disks=None,
            watch_data=None,
            power_off=None,
            left=None,
            log_closed=None,
        )
        self._host = Host(node, self._perform, events.Tick(), events.make_batch())
        self._streams.start(me.address, PORT)
        self._streams.keep_pace(has_devices=False)
        self._feed(events.SpecsLoaded(specs=(), units=()))

    async def found(self) -> None:
        """Found the cluster, and admit the other members."""
        me, *others = self._members
        await self._ask(
            InitRequest(
                cluster=CLUSTER,
                cluster_id=CLUSTER,
                address=me.address,
                port=PORT,
                fingerprint=me.fingerprint,
            )
        )
        for one in others:
            token = {"token": one.name, "secret_hash": b"bench"}
            await self._ask(KeepToken(**token))
            await self._ask(
                Admit(
                    **token,
                    node=one.name,
                    address=one.address,
                    port=PORT,
                    fingerprint=one.fingerprint,
                    role=RequestedRole.AUTOMATIC,
                    level=SUPPORTED_LEVEL,
                )
            )

    async def write(self, payload: bytes) -> None:
        """Commit one entry; each replaces the same token, so the replicated state does not grow."""
        await self._ask(KeepToken(token="bench", secret_hash=payload))

    def leader(self) -> str:
        """Return the leader; empty until all members vote and this one has caught up."""
        is_ready = len(self._log.core.voters) == len(self._members) and self._node.view.is_registered
        return (self._log.core.leader or "") if is_ready else ""

    def answer(self, client: int, status: int, text: str) -> None:
        """Take a reply of the engine; the executor calls this."""
        reply = self._replies.pop(client)
        if not reply.cancelled():
            reply.set_result((status, text))

    async def stop(self) -> None:
        """Close the log and the streams."""
        self._host.close()
        await self._log.close()
        await self._streams.stop()

    async def _ask(self, request: Request) -> None:
        number = next(self._numbers)
        reply = self._replies[number] = asyncio.get_running_loop().create_future()
        self._feed(events.RequestReceived(client=number, request=request))
        status, text = await reply
        if status:
            raise as_error(status, text)

    def _feed(self, event: events.Event) -> None:
        self._host.feed(event)

    def _perform(self, effect: effects.Effect) -> None:
        if isinstance(effect, _PERFORMED):
            self._executor.perform(effect)
        elif isinstance(effect, effects.SetStreams):  # the executor would also pass it to gossip
            self._streams.set_wanted(effect)


async def main(disk: Path, addresses: dict[NodeName, str]) -> None:
    """Take part in the log, and serve the benchmark's requests."""
    agent = Agent(
        disk,
        tuple(
            Member(
                name=name,
                address=address,
                port=PORT,
                fingerprint=fingerprint((disk.parent / name / "certificate.pem").read_bytes()),
            )
            for name, address in addresses.items()
        ),
    )
    if agent.must_found:
        await agent.found()
    await workload.serve(agent.write, agent.leader, (SynodError,))
    await agent.stop()


if __name__ == "__main__":
    gc.freeze()  # as synodd does after its imports
    asyncio.run(main(*workload.arguments()))
