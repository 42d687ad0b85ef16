# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the requests about locks. The engine decides, and answers through the lock's descriptor."""

import asyncio
import os
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Any, Final

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.member.runtime import RunningMember
from synod.api import methods
from synod.api.parameters import HolderParams, LockParams, NoParams
from synod.api.replies import LockClaim
from synod.base.errors import NotQuorateError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.engine.protocol.events import LockOpened
from synod.host import lock_groups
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
        fields: dict[str, Any] = {key: value for key, value in params.items() if key != "has_group"}
        self._last_id = max(self._last_id + 1, now())
        lock = LocalLock(request=replace(LockRequest(**fields), id=self._last_id))
        if lock.request.problem:  # a request that the log would refuse must not reach the engine
            raise UsageError(lock.request.problem)
        client, _ = call.client, call.member  # raises an error unless this node is a member
        self._files.forget_closed()  # a program may have released this lock just before it asked again
        uid, uids = lock.request.uid, [one.request.uid for one in self._files.open.values()]
        if uid and uids.count(uid) >= USER_LOCKS_MAX:
            client.answer(ExitStatus.REFUSED, f"user {uid} already has {USER_LOCKS_MAX} locks on this node")
        elif len(uids) >= limit_for(uid, NODE_CLAIMS_MAX):
            client.answer(ExitStatus.REFUSED, f"this node already has {len(uids)} locks")
        else:
            await self._open(call, lock, has_group="has_group" in params and params["has_group"])
        return PENDING

    async def _open(self, call: Call, lock: LocalLock, *, has_group: bool) -> None:
        """Pass the descriptor only when the caller is in its control group, so that no child is outside."""
        request = lock.request
        with ExitStack() as stack:
            try:
                group = (
                    lock_groups.group_of(request.pid) / f"{lock_groups.PREFIX}{request.id}"
                    if has_group
                    else None
                )
                descriptor = self._files.create(lock, group)
                stack.callback(os.close, descriptor)
                if group is not None:
                    await asyncio.to_thread(lock_groups.enter, group, request.pid, request.uid)
            except OSError as error:
                raise SynodError(
                    f"cannot create a control group for the lock '{request.name}' of PID {request.pid}: "
                    f"{error.strerror}; try to run the command through systemd-run"
                ) from None
            if request.id in self._files.open:  # an agent that has entered degraded mode has refused it
                call.member.feed(LockOpened(lock=self._files.open[request.id]))
            call.client.answer_with_descriptor(descriptor)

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
