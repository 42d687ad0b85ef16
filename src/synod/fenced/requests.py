# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the requests that switch a node, and writes their results to the history and to the journal."""

import asyncio
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from typing import Any, Final

from synod.base.errors import RefusedError
from synod.base.ids import NodeName
from synod.fence.agent import without_output
from synod.fence.core.results import Action, Outcome, Power, Result
from synod.fence.devices import FenceDevices, Operation
from synod.fence.reports import PortReport
from synod.fenced.history import RUNNING, History, Record
from synod.fenced.seen_on import SeenOn
from synod.host.journal import Journal, Priority
from synod.loop.tasks import spawn

RETRY_SEC: Final = 5.0
"""The pause after a failure, for a request that waits for a proof. A cluster's leader makes the same."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Caller:
    """The process that has sent a request."""

    program: str
    uid: int
    pid: int
    gone: asyncio.Future[None]
    """Done when it has closed its connection."""

    def __str__(self) -> str:
        return f"{self.program or 'process'}[{self.pid}] of user {self.uid}"


class Requests:
    """The open requests. ``host`` returns the name of this machine."""

    def __init__(
        self,
        devices: FenceDevices,
        history: History,
        seen_on: SeenOn,
        journal: Journal,
        host: Callable[[], NodeName],
    ) -> None:
        self._devices = devices
        self._history = history
        self._seen_on = seen_on
        self._journal = journal
        self._host = host
        self._waiting: dict[asyncio.Future[Result], NodeName] = {}
        """For each request that an administrator's confirmation would end, its node."""
        self.switching: set[asyncio.Future[Result]] = set()
        """The results for which devices are working."""

    async def fence(
        self, caller: Caller, node: NodeName, action: Action, passed: Collection[str], boot: str
    ) -> Record:
        """Fence for the cluster. Return at the proof, before a reboot has switched the node on."""
        record = self._open(caller, node, action)
        operation = self._follow(self._devices.start(node, action, passed=passed, boot=boot))
        await _first(operation.proof, caller.gone)
        operation.withdraw()
        self._close(record, await operation.proof, operation)
        return record

    async def switch(
        self, caller: Caller, node: NodeName, action: Action, *, is_delayed: bool, retries: bool
    ) -> Record:
        """Switch a node for any other caller. With ``retries``, try until there is a proof."""
        record = self._open(caller, node, action)
        confirmed: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        if action is not Action.ON:
            self._waiting[confirmed] = node
        retries = retries and not self._devices.node(node).problem  # a misspelled name must not wait
        must_query = retries and is_delayed and action is not Action.ON
        while True:
            failed = await self._query_before_delay(node, confirmed, caller.gone) if must_query else []
            operation = self._devices.start(
                node, action, is_delayed=is_delayed, is_unseen=self._seen_on.lacks, failed=failed
            )
            await _first(self._follow(operation).proof, confirmed, caller.gone)
            operation.withdraw()
            await _first(operation.proof, confirmed)
            if confirmed.done():
                break
            result = operation.proof.result()
            result = replace(result, failures=(*(port.problem for port in failed), *result.failures))
            if not retries or result.is_confirmed:
                break
            self._note_failures(record, result)
            await _first(confirmed, caller.gone, seconds=RETRY_SEC)
            if confirmed.done() or caller.gone.done():
                break
        self._waiting.pop(confirmed, None)
        if confirmed.done():
            self._close(record, confirmed.result())
        else:
            self._close(record, result, operation)
            await operation.result
        return record

    async def _query_before_delay(self, node: NodeName, *ends: asyncio.Future[Any]) -> list[PortReport]:
        """Return the failed queries of a node that has a delay; none if one of ``ends`` comes first.

        A delay gives the other machine time to fence this one. It cannot use a time in which the devices
        are down, so a device must answer before the delay begins.
        """
        info = self._devices.node(node)
        if not info.delay_usec and not info.randomized_delay_usec:
            return []
        failed: list[PortReport] = []

        async def query() -> None:
            failed.extend(port for port in (await self._devices.status(node)).ports if port.problem)

        task = spawn(query())
        await _first(task, *ends)
        task.cancel()
        return failed

    def confirm(self, caller: Caller, node: NodeName) -> Record:
        """End the waiting requests of switch() with an administrator's statement that the node is off.

        Raises RefusedError for a name that is probably misspelled.
        """
        if node not in self._waiting.values() and not (info := self._devices.node(node)).levels:
            raise RefusedError(f"nothing was confirmed: no request waits for '{node}', and {info.problem}")
        result = Result(
            node=node,
            goal=Power.OFF,
            outcome=Outcome.CONFIRMED,
            realtime_usec=time.time_ns() // 1000,
            reason=f"user {caller.uid} has confirmed that '{node}' is off",
        )
        for confirmed, wanted in self._waiting.items():
            if wanted == node and not confirmed.done():
                confirmed.set_result(result)
        record = self._open(caller, node, "confirm")
        self._close(record, result)
        return record

    def _follow(self, operation: Operation) -> Operation:
        self.switching.add(operation.result)
        operation.result.add_done_callback(self.switching.discard)
        return operation

    def _open(self, caller: Caller, node: NodeName, action: str) -> Record:
        record = Record(
            node=node,
            action=action,
            program=caller.program,
            uid=caller.uid,
            pid=caller.pid,
            requested_usec=time.time_ns() // 1000,
        )
        self._history.add(record)
        self._log(record, f"requested by {caller}", Priority.NOTICE)
        return record

    def _close(self, record: Record, result: Result, operation: Operation | None = None) -> None:
        self._note_failures(record, result)
        record.outcome = result.outcome
        if not result.is_confirmed:
            return
        record.proved, record.proved_usec = result.goal, result.realtime_usec
        record.proved_by = "administrator" if operation is None else "device"
        record.silence_usec = result.silence_usec
        record.level, record.devices = result.level, list(result.devices)
        self._log(record, result.reason, Priority.NOTICE)
        if operation is None:
            return
        if not operation.result.done():
            record.power_on = RUNNING
            operation.result.add_done_callback(lambda done: self._powered_on(record, done.result()))
        elif operation.result.result().goal is not result.goal:
            self._powered_on(record, operation.result.result())

    def _note_failures(self, record: Record, result: Result) -> None:
        record.text = without_output(result.reason, self._host())
        record.failures = [without_output(line, self._host()) for line in result.failures]
        self._history.changed()
        for line in dict.fromkeys((*result.failures, *(() if result.is_confirmed else (result.reason,)))):
            self._log(record, line, Priority.WARNING)

    def _powered_on(self, record: Record, result: Result) -> None:
        record.power_on = result.outcome
        if not result.is_confirmed:
            record.failures.append(without_output(result.reason, self._host()))
        self._history.changed()
        self._log(record, result.reason, Priority.NOTICE if result.is_confirmed else Priority.WARNING)

    def _log(self, record: Record, text: str, priority: Priority) -> None:
        line = f"{record.action} {record.node}: {text}"
        self._journal.send(line, priority=priority, SYNOD_NODE=record.node)


async def _first(*futures: asyncio.Future[Any], seconds: float | None = None) -> None:
    await asyncio.wait(futures, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
