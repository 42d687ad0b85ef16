# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Job: a request that waits for units. A job outlasts its caller, but not the agent.

A job has no Cancel(), because its request is already in the log.
"""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from synod.api.methods import Method
from synod.api.validation import ParamsT
from synod.api.wire import Reply
from synod.base.errors import SynodError, from_status
from synod.base.exits import ExitStatus
from synod.bus.callers import Call
from synod.bus.changes import authorize
from synod.bus.limits import UserLimit
from synod.bus.server import printable
from synod.bus.service import Interface, Service
from synod.client.connection import ROOT
from synod.loop.tasks import spawn

JOBS_MAX: Final = 256
"""The jobs of a user. Each has a connection to the agent."""
_RESULTS: Final[dict[int, str]] = {
    ExitStatus.SUCCESS: "done",
    ExitStatus.TIMEOUT: "timeout",
    ExitStatus.OUTCOME_UNKNOWN: "unknown",
}


class Job(Interface):
    """The jobs that clients of this node's bus have requested."""

    NAME = "org.synod1.Job"
    IS_ON_ROOT = False
    PROPERTIES = {"Id": "u", "JobType": "s", "Subject": "s", "UID": "u", "Status": "s"}

    def __init__(self, service: Service) -> None:
        super().__init__(service)
        self.announce: Callable[..., None] = lambda *_: None
        """Emits a signal of the manager."""
        self._limit = UserLimit("jobs", JOBS_MAX)
        self._count = 0

    async def enqueue(self, call: Call, method: Method[ParamsT, None], params: ParamsT) -> str:
        """Return the path of a new job once the agent has the request. Raises an immediate refusal."""
        await authorize(self.service, call, method, params)
        self._count += 1
        path, subject = f"{ROOT}/job/{self._count}", params.get("unit") or params["node"]
        values = {
            "Id": self._count,
            "JobType": method.name,
            "Subject": subject,
            "UID": call.uid,
            "Status": "",
        }
        is_received = asyncio.Event()

        def progress(text: str) -> None:
            values["Status"] = text
            is_received.set()
            if path in self.objects:
                self.publish(path, values)

        with ExitStack() as stack:
            stack.enter_context(self._limit.held(call.uid))
            request = spawn(self._request(method, params, call.uid, progress))
            request.add_done_callback(lambda _: is_received.set())
            await is_received.wait()
            if request.done() and (reply := request.result()).status:
                raise from_status(reply.status, reply.text)
            self.publish(path, values)
            self.announce("JobNew", values["Id"], path, subject)
            spawn(self._finish(path, request, stack.pop_all()))  # it begins after the method's reply
        return path

    async def _request(
        self, method: Method[ParamsT, None], params: ParamsT, uid: int, progress: Callable[[str], None]
    ) -> Reply[None]:
        try:  # the agent enforces DependencyTimeoutSec=, and PID 1 ends an agent that hangs
            return await self.service.agent.request(
                method, params, uid=uid, timeout_sec=None, progress=progress
            )
        except SynodError as error:
            return Reply(status=error.exit_status, text=str(error), data=None)

    async def _finish(self, path: str, request: asyncio.Task[Reply[None]], counted: ExitStack) -> None:
        with counted:
            reply = await request
            await self.service.cache.refresh()
        values, result = self.objects.pop(path), _RESULTS.get(reply.status, "failed")
        self.announce("JobRemoved", values["Id"], path, values["Subject"], result, printable(reply.text))
