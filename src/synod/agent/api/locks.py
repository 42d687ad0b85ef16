# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the requests about locks. The engine decides, and answers through the lock's descriptor."""

import asyncio
import os
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.member.runtime import RunningMember
from synod.api import methods
from synod.api.parameters import HolderParams, HoldersParams, LockParams, NoParams
from synod.api.replies import LockClaim, LockHolders
from synod.base.errors import NotPermittedError, NotQuorateError, SynodError, UsageError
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
        self._changed = asyncio.Event()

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
        member, name = call.member, params["name"]
        await self._wait(call, lambda: params["token"] != _token_of(_holder(member, name)))
        return None if (holder := _holder(member, name)) is None else _as_data(member, holder)

    @serves(methods.LOCK_HOLDERS)
    async def lock_holders(self, call: Call, params: HoldersParams) -> LockHolders:
        """Return the holders of the locks with a prefix once they differ, or after WAIT_SEC."""
        member, prefix = call.member, params["prefix"]
        await self._wait(call, lambda: params["known"] != _fingerprint(_holders(member, prefix)))
        found = _holders(member, prefix)
        return {"fingerprint": _fingerprint(found), "holders": [_as_data(member, one) for one in found]}

    @serves(methods.LOCK)
    async def lock(self, call: Call, params: LockParams) -> Pending[None]:
        """Pass a descriptor to the client. REFUSED means that a limit is reached."""
        fields: dict[str, Any] = {key: value for key, value in params.items() if key != "has_group"}
        self._last_id = max(self._last_id + 1, now())
        lock = LocalLock(request=replace(LockRequest(**fields), id=self._last_id))
        if lock.request.problem:  # a request that the log would refuse must not reach the engine
            raise UsageError(lock.request.problem)
        client, _ = call.client, call.member  # raises an error unless this node is a member
        if lock.request.path:
            lock = replace(lock, inode=_inode_of(call.member, lock.request))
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
                    f"{lock_groups.group_of(request.pid)}/{lock_groups.PREFIX}{request.id}"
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

    async def _wait(self, call: Call, differs: Callable[[], bool]) -> None:
        """Wait until ``differs`` holds, or for WAIT_SEC. Raises NotQuorateError if the state may be old."""
        member = call.member
        if member is not self._member:
            self._member = member
            member.observe(lambda: self._wake(member))
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SEC):
                while not (member.node.view.is_registered and differs()):
                    await self._changed.wait()
                    await call.client.take_turn()
        if not member.node.view.is_registered or not member.node.log_core.quorate:
            raise NotQuorateError("no quorum: this node cannot know who holds the lock")

    def _wake(self, member: RunningMember) -> None:
        before, self._seen = self._seen, (member.node.state.applied, member.node.view.is_registered)
        if before != self._seen:
            self._changed.set()
            self._changed.clear()


def _inode_of(member: RunningMember, request: LockRequest) -> int:
    """Return the inode to which a request is bound. Raises SynodError if it cannot be bound."""
    if request.uid:
        raise NotPermittedError("only root may bind a lock to a path")
    if hint := member.node.view.level_obstacle(request):
        raise SynodError(f"a bound lock {hint}")
    try:
        return os.stat(request.path).st_ino
    except OSError as error:
        raise UsageError(f"cannot bind the lock to '{request.path}': {error.strerror}") from None


def _holder(member: RunningMember, name: str) -> Claim | None:
    """Return the exclusive holder of a lock."""
    queue = member.node.state.applications.locks.queues.get(name, {})
    holder = next((claim for claim in queue.values() if claim.token), None)
    return None if holder is None or holder.request.is_shared else holder


def _token_of(holder: Claim | None) -> int:
    return holder.token if holder is not None else 0


def _holders(member: RunningMember, prefix: str) -> list[Claim]:
    queues = member.node.state.applications.locks.queues
    names = sorted(name for name in queues if name.startswith(prefix))
    return [claim for name in names for claim in queues[name].values() if claim.token]


def _fingerprint(holders: list[Claim]) -> str:
    return sha256(repr([(one.node, one.request.id, one.token) for one in holders]).encode()).hexdigest()


def _as_data(member: RunningMember, claim: Claim) -> LockClaim:
    request = claim.request
    data: LockClaim = {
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
    if request.path:
        data["path"] = request.path
    return data
