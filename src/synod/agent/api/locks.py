# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the requests about locks. The engine decides, and answers through the lock's descriptor."""

import asyncio
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict
from typing import Any, Final

from synod.agent.local.control_socket import Client, Json
from synod.agent.member.runtime import RunningMember
from synod.api.replies import LockClaim
from synod.base.errors import NotQuorateError, UsageError
from synod.base.exits import ExitStatus
from synod.engine.protocol.events import LockOpened
from synod.host.lock_files import LockFiles
from synod.loop.clock import now
from synod.model.local_locks import LocalLock
from synod.model.locks import NODE_CLAIMS_MAX, Claim, LockRequest, limit_for

LOCK_METHODS: Final = ("lock", "list-locks", "lock-holder")
USER_LOCKS_MAX: Final = 64
"""The descriptors of a user other than root. The agent counts them, as they outlive the bus service."""
WAIT_SEC: Final = 15.0
"""How long ``lock-holder`` waits for a change; shorter than the timeouts of its callers."""


class LockService:
    """Handles LOCK_METHODS."""

    def __init__(self, files: LockFiles) -> None:
        self._files = files
        self._member: RunningMember | None = None
        self._last_id = 0
        self._seen = (0, False)
        self._observers: dict[asyncio.Event, tuple[str, Json]] = {}
        """The waiting calls of ``lock-holder``, each with its lock and the token that it knows."""

    async def serve(
        self, member: RunningMember, client: Client, method: str, params: Mapping[str, Json]
    ) -> None:
        """Reply to a request, or raise SynodError."""
        if method == "lock":
            self._open(member, client, params)
        elif method == "list-locks":
            claims = member.node.state.applications.locks.claims
            client.answer(ExitStatus.SUCCESS, data=[_as_data(member, claim) for claim in claims])
        else:
            holder = await self._next_holder(member, str(params.get("name")), params.get("token"))
            client.answer(ExitStatus.SUCCESS, data=None if holder is None else _as_data(member, holder))

    def _open(self, member: RunningMember, client: Client, params: Mapping[str, Json]) -> None:
        """Pass a descriptor to the client. REFUSED means that a limit is reached."""
        self._last_id = max(self._last_id + 1, now())
        lock = LocalLock(request=_request({**params, "id": self._last_id}))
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

    async def _next_holder(self, member: RunningMember, name: str, token: Json) -> Claim | None:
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


def _differs(member: RunningMember, name: str, token: Json) -> bool:
    holder = _holder(member, name)
    return member.node.view.is_registered and token != (holder.token if holder else 0)


def _request(values: dict[str, Any]) -> LockRequest:
    """Build a request from all its fields. One that the log would refuse must not reach the engine."""
    types = {key: type(value) for key, value in asdict(LockRequest(id=0, name="")).items()}
    is_typed = {key: type(value) for key, value in values.items()} == types
    if not is_typed or not all(0 <= values[key] < 1 << 32 for key in ("uid", "pid")):
        raise UsageError("malformed request for a lock")
    request = LockRequest(**values)
    if request.problem:
        raise UsageError(request.problem)
    return request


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
