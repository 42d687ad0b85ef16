# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's methods for OCF resources (synod-ocf-promoted@.service(8)).

``ocf-report`` commits a runner's Report, and streams a View after each change until the runner disconnects.
``ocf-program`` answers a call of libexec/synod-ocf-program. ``ocf-report-copy`` and ``ocf-mark-copies``
serve synod-drbd(8). The agent keeps nothing that its successor would need.
"""

import asyncio
import contextlib
from collections import defaultdict
from dataclasses import asdict, replace
from typing import Final, Literal

from synod.agent.api.calls import PENDING, Call, Pending, serves
from synod.agent.api.ocf_programs import NOT_PERMITTED, Answer, Caller, run_program
from synod.agent.local.control_socket import Client
from synod.agent.member.runtime import RunningMember, as_error
from synod.api import methods
from synod.api.parameters import (
    OcfCopyParams,
    OcfMarkParams,
    OcfProgramParams,
    OcfReportParams,
    OcfResourceParams,
)
from synod.api.replies import KnownCopies, MarkOutcome
from synod.base.errors import NotQuorateError, UsageError
from synod.base.exits import ExitStatus
from synod.base.ocf import Mark, Report, View, Volume, parse_report
from synod.engine.protocol.requests import Commit
from synod.loop.tasks import spawn
from synod.model.encoding import decode_command, encode_command
from synod.model.ocf import MarkCopies, OcfCommand, ReportCopy, ReportInstance, SetOcfAttribute

POLL_SEC: Final = 1.0
"""How soon a wait notices that its client has gone."""


class OcfService:
    """Serves these methods, and begins anew when this machine joins another cluster."""

    def __init__(self) -> None:
        self._resources: _Resources | None = None

    @serves(methods.OCF_REPORT)
    async def ocf_report(self, call: Call, params: OcfReportParams) -> Pending[dict[str, object]]:
        """Commit a report, and begin the stream of views. Raises UsageError."""
        self._of(call.member).report(call.client, params)
        return PENDING

    @serves(methods.OCF_CLONE_MAX)
    async def ocf_clone_max(self, call: Call, params: OcfResourceParams) -> int:
        """Return how many instances a resource may have; 1 for one that the cluster does not know."""
        return call.member.node.state.resource(params["resource"]).clone_max()

    @serves(methods.OCF_PROGRAM)
    async def ocf_program(self, call: Call, params: OcfProgramParams) -> Pending[Literal["answered"]]:
        """Answer the call of a program. It reads a single line, so no status may be sent."""
        spawn(self._of(call.member).run(call.client, params), call.client.fail)
        return PENDING

    @serves(methods.OCF_REPORT_COPY)
    async def ocf_report_copy(self, call: Call, params: OcfCopyParams) -> KnownCopies:
        """Commit a report if it is new, and return the marks. Raises UsageError or NotQuorateError."""
        return await self._of(call.member).report_copy(params)

    @serves(methods.OCF_MARK_COPIES)
    async def ocf_mark_copies(self, call: Call, params: OcfMarkParams) -> MarkOutcome:
        """Commit a mark. Raises UsageError, NotQuorateError, or IndefiniteError for an unknown outcome."""
        if params["mark"] not in tuple(Mark):
            raise UsageError(f"'{params['mark']:.80}' is not a mark; use {', '.join(Mark)}")
        view, mark = call.member.node.view, Mark(params["mark"])
        command = MarkCopies(
            node=view.me, boot=view.boot, resource=params["resource"], mark=mark, serial=params["serial"]
        )
        return {"refusal": await self._of(call.member).commit_once(command)}

    def _of(self, member: RunningMember) -> "_Resources":
        if self._resources is None or self._resources.member is not member:
            self._resources = _Resources(member)
        return self._resources


class _Resources:
    """Serves the resources of one RunningMember."""

    def __init__(self, member: RunningMember) -> None:
        self.member: Final = member
        self._node = member.node
        self._turns: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        """The commands of a resource are committed one at a time, in the order of their arrival."""
        self._reports: dict[str, Report] = {}
        self._seen = (0, False)
        self._changed = asyncio.Event()
        member.observe(self._notice)

    def report(self, client: Client, params: OcfReportParams) -> None:
        resource, view = params["resource"], self._node.view
        try:
            report = parse_report(params["report"])
            command = ReportInstance(node=view.me, boot=view.boot, resource=resource, report=report)
            decode_command(encode_command(command))  # checks the types of the fields
        except (KeyError, TypeError, ValueError, OverflowError):
            raise UsageError("'report' is not the report of a runner") from None
        self._reports[resource] = report
        spawn(self._stream(client, command), client.fail)

    async def report_copy(self, params: OcfCopyParams) -> KnownCopies:
        resource, me = params["resource"], self._node.view.me
        try:
            volumes = tuple(Volume(**one) for one in params["volumes"])
            report = ReportCopy(
                node=me,
                boot="",
                resource=resource,
                volumes=volumes,
                trouble=params["trouble"],
                is_unconfirmed=params["is_unconfirmed"],
            )
            decode_command(encode_command(report))  # checks the types of the fields
        except (TypeError, ValueError, OverflowError):
            raise UsageError("'volumes' is not a list of volumes") from None
        if report not in self._node.state.resource(resource).resource.copies:
            await self.commit_once(replace(report, boot=self._node.view.boot))
        copies = self._node.state.resource(resource).copies
        return {
            "serial": copies.resource.mark_serial,
            "is_current": me in copies.current,
            "is_peer_current": any(node != me for node in copies.current),
        }

    async def commit_once(self, command: OcfCommand) -> str:
        """Return a refusal or "". The caller looks at its device again before it repeats a command."""
        if self._is_current:
            status, text = await self.member.ask(Commit(command=command))
            if status not in (ExitStatus.SUCCESS, ExitStatus.REFUSED):
                raise as_error(status, text)
            if status == ExitStatus.SUCCESS:
                return ""
            if self._is_current and command.boot == self._node.view.boot:
                return text
        raise NotQuorateError("this node is not online, or has no quorum")

    @property
    def _is_current(self) -> bool:
        return self._node.view.is_current and self._node.log_core.quorate

    def _notice(self) -> None:
        if (seen := (self._node.state.applied, self._is_current)) != self._seen:
            self._seen = seen
            self._wake()

    def _wake(self, _: object = None) -> None:
        self._changed.set()
        self._changed.clear()

    async def _next_change(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(POLL_SEC):
                await self._changed.wait()

    def _submit(self, command: OcfCommand, client: Client | None = None) -> asyncio.Task[str]:
        task = spawn(self._commit(command, client))
        task.add_done_callback(self._wake)
        return task

    async def _commit(self, command: OcfCommand, client: Client | None) -> str:
        """Return a refusal or "". Retry until then, unless ``client`` has gone or a newer report exists."""
        async with self._turns[command.resource]:
            while client is None or client.is_waiting:
                if (
                    isinstance(command, ReportInstance)
                    and command.report is not self._reports[command.resource]
                ):
                    break
                if not self._is_current:
                    await self._next_change()
                    continue
                boot = self._node.view.boot
                status, text = await self.member.ask(Commit(command=replace(command, boot=boot)))
                if status == ExitStatus.SUCCESS:
                    break
                if status == ExitStatus.REFUSED and self._is_current and boot == self._node.view.boot:
                    return text
                await self._next_change()
        return ""

    async def _stream(self, client: Client, command: ReportInstance) -> None:
        node, commit = self._node, self._submit(command)
        sent: View | None = None
        # The end of an incarnation ends its instances in the log. The runner reconnects, and reports again.
        while client.is_waiting and node.view.boot == command.boot:
            view = replace(
                node.state.resource(command.resource).view(command.node), is_current=self._is_current
            )
            if commit.done() and commit.result():
                view = replace(view, serial=command.report.serial, refusal=commit.result())
            if view != sent:
                client.send(asdict(view))
                sent = view
            await self._next_change()
        client.disconnect()

    async def run(self, client: Client, params: OcfProgramParams) -> None:
        """Resource agents read an error as "no such attribute", so wait for the replay and for the quorum.

        A demotion or a stop must not wait: it is what a node without a quorum has to do.
        """
        caller = Caller(node=self._node.view.me, resource=params["resource"], agent=params["agent"])
        argv, is_ending = list(params["argv"]), params["is_ending"]
        while not (is_ending or self._node.view.is_registered) and client.is_waiting:
            await self._next_change()
        has_own_writes = not self._turns[caller.resource].locked()
        result = run_program(
            argv, caller, self._node.state, is_quorate=self._is_current, has_own_writes=has_own_writes
        )
        if isinstance(result, SetOcfAttribute):
            may_defer = is_ending and result.target == caller.node
            commit = self._submit(result, None if may_defer else client)
            while not commit.done() and (self._is_current or not may_defer):
                await self._next_change()
            refusal = commit.result() if commit.done() else ""
            result = Answer(NOT_PERMITTED if refusal else 0, refusal)
        client.answer(result.status, result.text, "answered")  # unlike the refusal of a degraded agent
