# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Locks. The service only passes a descriptor on, so its restart affects no lock.

An advisory lock needs polkit's consent too, or any user could block root's lock. Users have no names of
their own for locks, because uids differ between nodes.
"""

from dataclasses import asdict
from typing import Any, Final

from synod.api import methods
from synod.api.parameters import HolderParams, HoldersParams, NoParams
from synod.base.errors import RefusedError, UsageError
from synod.bus.callers import Call
from synod.bus.changes import authorize
from synod.bus.declarations import method
from synod.bus.limits import UserLimit
from synod.bus.service import Interface, Service
from synod.client.errors import LimitExceededError
from synod.model.locks import LockRequest, name_problem

CALLS_MAX: Final = 64
"""The calls of a user that wait for the agent."""
_COLUMNS: Final = ("name", "node", "shared", "advisory", "token", "uid", "pid", "value")


class Locks(Interface):
    """Locks and elections; see synod-lock(7)."""

    NAME = "org.synod1.Locks"

    def __init__(self, service: Service) -> None:
        super().__init__(service)
        self._calls = UserLimit("unanswered calls about locks", CALLS_MAX)

    @method("s name, b shared, b advisory, b wait, s value", "h descriptor")
    async def request_lock(
        self, call: Call, name: str, is_shared: bool, is_advisory: bool, may_wait: bool, value: str
    ) -> int:
        """Queue a request, and return the descriptor on which its result arrives."""
        request = LockRequest(
            id=0, name=name, is_shared=is_shared, is_advisory=is_advisory, may_wait=may_wait, value=value
        )
        return await self._request(call, request, {})

    @method("s name, b shared, b wait", "h descriptor")
    async def request_process_lock(self, call: Call, name: str, is_shared: bool, may_wait: bool) -> int:
        """Like RequestLock, for an enforced lock that the caller and all its descendants hold."""
        request = LockRequest(id=0, name=name, is_shared=is_shared, may_wait=may_wait)
        return await self._request(call, request, {"has_group": True})

    @method("s name, b shared, b wait, s value, s path", "h descriptor")
    async def request_bound_lock(
        self, call: Call, name: str, is_shared: bool, may_wait: bool, value: str, path: str
    ) -> int:
        """Like RequestLock, for an enforced lock that is held for as long as a kernel object exists."""
        if not path:
            raise UsageError("the path is empty; use RequestLock for a lock that is not bound")
        request = LockRequest(
            id=0, name=name, is_shared=is_shared, may_wait=may_wait, value=value, path=path
        )
        return await self._request(call, request, {})

    async def _request(self, call: Call, request: LockRequest, options: dict[str, bool]) -> int:
        if request.problem:
            raise UsageError(request.problem)
        given = asdict(request) | options | {"uid": call.uid, "pid": call.pid}
        params = await authorize(self.service, call, methods.LOCK, given)
        with self._calls.held(call.uid):
            try:
                return await self.service.agent.descriptor(methods.LOCK, params)
            except RefusedError as error:
                raise LimitExceededError(str(error)) from None

    @method("", "a(ssbbtuus) claims")
    async def list_locks(self, call: Call) -> list[list[Any]]:
        """List the holders and the waiting requests."""
        with self._calls.held(call.uid):
            return [
                [row[key] for key in _COLUMNS]
                for row in await self.service.agent.ask(methods.LIST_LOCKS, NoParams())
            ]

    @method("s name, t known", "t token, s node, s value")
    async def wait_for_holder(self, call: Call, name: str, known: int) -> tuple[int, str, str]:
        """Return the exclusive holder when its token differs from ``known``, or after a timeout."""
        if problem := name_problem(name):
            raise UsageError(problem)
        with self._calls.held(call.uid):
            row = await self.service.agent.ask(methods.LOCK_HOLDER, HolderParams(name=name, token=known))
        return (row["token"], row["node"], row["value"]) if row else (0, "", "")

    @method("s prefix, s known", "s fingerprint, a(sstuss) holders")
    async def wait_for_holders(self, call: Call, prefix: str, known: str) -> tuple[str, list[list[Any]]]:
        """Return the holders of the locks with a prefix when they have changed, or after a timeout."""
        params = HoldersParams(prefix=prefix, known=known)
        with self._calls.held(call.uid):
            reply = await self.service.agent.ask(methods.LOCK_HOLDERS, params)
        return reply["fingerprint"], [
            [row["name"], row["node"], row["token"], row["uid"], row["value"], row.get("path", "")]
            for row in reply["holders"]
        ]
