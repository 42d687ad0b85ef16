# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the requests about locks. The engine decides, and answers through the lock's descriptor."""

import asyncio
import os
from contextlib import suppress
from dataclasses import replace
from typing import Final

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.member.runtime import RunningMember
from synod.api import methods
from synod.api.parameters import HolderParams, LockParams, NoParams
from synod.api.replies import LockClaim
from synod.base.errors import NotQuorateError, UsageError
from synod.base.exits import ExitStatus
from synod.engine.protocol.events import LockOpened
from synod.host.lock_files import LockFiles
from synod.loop.clock import now
from synod.model.local_locks import LocalLock
from synod.model.locks import NODE_CLAIMS_MAX, Claim, LockRequest, limit_for, name_problem

USER_LOCKS_MAX: Final = 64
"""The descriptors of a user other than root. The agent counts them, as they outlive the bus service."""
WAIT_SEC: Final = 15.0
"""How long ``lock-holder`` waits for a change; shorter than the timeouts of its callers."""


class LockService:
    """Opens the descriptors of locks, and reports their holders."""

    def __init__(self, files: LockFiles) -> None:
        self._files = files
        self._member: RunningMember | None = None
        self._last_id = 0
        self._seen = (0, False)
        self._observers: dict[asyncio.Event, tuple[str, int]] = {}
        """The waiting calls of ``lock-holder``, each with its lock and the token that it knows."""

    @serves(methods.LIST_LOCKS)
    async def list_locks(self, call: Call, _: NoParams) -> list[LockClaim]:
        """List the holders and the waiting requests."""
        member = call.member
        return [_as_data(member, claim) for claim in member.node.state.applications.locks.claims]

    @serves(methods.LOCK_HOLDER)
    async def lock_holder(self, call: Call, params: HolderParams) -> LockClaim | None:
        """Return the exclusive holder when it is not the known one, or after WAIT_SEC."""
        if problem := name_problem(params["name"]):
            raise UsageError(problem)
        member = call.member
        holder = await self._next_holder(member, params["name"], params["token"])
        return None if holder is None else _as_data(member, holder)

    @serves(methods.LOCK)
    async def lock(self, call: Call, params: LockParams) -> Pending[None]:
        """Pass a descriptor to the client. REFUSED means that a limit is reached."""
        self._last_id = max(self._last_id + 1, now())
        lock = LocalLock(request=replace(LockRequest(**params), id=self._last_id))
        if lock.request.problem:  # a request that the log would refuse must not reach the engine
            raise UsageError(lock.request.problem)
        member, client = call.member, call.client
        self._files.forget_closed()  # a program may have released this lock just before it asked again
        uid, uids = lock.request.uid, [one.request.uid for one in self._files.open.values()]
        if uid and uids.count(uid) >= USER_LOCKS_MAX:
            client.answer(ExitStatus.REFUSED, f"user {uid} already has {USER_LOCKS_MAX} locks on this node")
        elif len(uids) >= limit_for(uid, NODE_CLAIMS_MAX):
            client.answer(ExitStatus.REFUSED, f"this node already has {len(uids)} locks")
        else:
            descriptor = self._files.create(lock)
            try:
                member.feed(LockOpened(lock=lock))
                client.answer_with_descriptor(descriptor)
            finally:
                os.close(descriptor)
        return PENDING

    async def _next_holder(self, member: RunningMember, name: str, token: int) -> Claim | None:
        if member is not self._member:
            self._member = member
            member.observe(lambda: self._wake(member))
        if not _differs(member, name, token):
            changed = asyncio.Event()
            self._observers[changed] = name, token
            with suppress(TimeoutError):
                await asyncio.wait_for(changed.wait(), WAIT_SEC)
            del self._observers[changed]
        if not member.node.view.is_registered or not member.node.log_core.quorate:
            raise NotQuorateError("no quorum: this node cannot know who holds the lock")
        return _holder(member, name)

    def _wake(self, member: RunningMember) -> None:
        before, self._seen = self._seen, (member.node.state.applied, member.node.view.is_registered)
        for changed, (name, token) in self._observers.items() if before != self._seen else ():
            if _differs(member, name, token):
                changed.set()


def _holder(member: RunningMember, name: str) -> Claim | None:
    """Return the exclusive holder of a lock."""
    queue = member.node.state.applications.locks.queues.get(name, {})
    holder = next((claim for claim in queue.values() if claim.token), None)
    return None if holder is None or holder.request.is_shared else holder


def _differs(member: RunningMember, name: str, token: int) -> bool:
    holder = _holder(member, name)
    return member.node.view.is_registered and token != (holder.token if holder else 0)


def _as_data(member: RunningMember, claim: Claim) -> LockClaim:
    request = claim.request
    return {
        "name": request.name,
        "node": claim.node,
        "shared": request.is_shared,
        "advisory": request.is_advisory,
        "token": claim.token,
        "uid": request.uid,
        "pid": request.pid,
        "value": request.value,
        "node_state": member.node.state.nodes[claim.node].state.value,
    }
