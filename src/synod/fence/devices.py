# SPDX-License-Identifier: LGPL-2.1-or-later
"""The fence devices of this machine: loads their files, and runs the agents that the scheduler asks for.

Errors of files, agents and devices are returned as findings, problems and results. Nothing is logged here.
"""

import asyncio
import contextlib
import itertools
import os
import secrets
import time
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.config.finding import Finding
from synod.fence import agent
from synod.fence.config import FenceConfig, load_fence
from synod.fence.core import protocol
from synod.fence.core.attempt import never_on
from synod.fence.core.protocol import Answer, Device, Level
from synod.fence.core.results import Action, Outcome, Power, Result
from synod.fence.core.scheduler import Scheduler
from synod.fence.credentials import with_credentials
from synod.fence.metadata import Metadata
from synod.fence.registry import FenceRegistry
from synod.fence.reports import DeviceInfo, NodeInfo, PortReport, Status, Verification
from synod.loop.tasks import spawn

METADATA_WAIT_SEC: Final = 2.0
"""How long a new agent may delay the fencing with other agents. A request of synodd expires after 3 s."""
OTHER_LEVELS_SEC: Final = 0.5
"""How long a level that hangs may delay the answer of another. It may be the only one to report "off"."""
ANSWER_SEC: Final = 10.0
"""How long the answer of a level shows that it works. A cluster repeats its query after half of that."""
_POLL_SEC: Final = 0.1

_Program = tuple[str, Hashable]
"""An agent and its version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """A request in progress. Cancelling a future does not stop the request."""

    proof: asyncio.Future[Result]
    """The result of "off", before a reboot switches the node on. For Action.ON, the same as ``result``."""
    result: asyncio.Future[Result]
    """The result of "on" if that was due (its ``goal`` is ON); otherwise the same as ``proof``."""
    withdraw: Callable[[], None]
    """Ends the delay and skips the levels that have not switched. Both futures still get their results."""


class FenceDevices:
    """Everything that switches. It has no device before the first load().

    A cluster passes ``passed`` to node() and start(): the digests of the devices that have passed check()
    for that node. Only the levels that consist of such devices are then used. It also passes the node's
    ``boot``, for the fence agents that ask for it.
    """

    def __init__(self, root: Path = Path("/"), *, path: str = agent.PATH, credentials: Path | None = None):
        """``path`` is searched for agents. ``credentials`` defaults to $CREDENTIALS_DIRECTORY."""
        inherited = os.environ.get("CREDENTIALS_DIRECTORY")
        self._credentials = credentials or (Path(inherited) if inherited else None)
        self._root = root
        self._path = path
        self._catalog = agent.Catalog(path)
        self._members: tuple[NodeName, ...] = ()
        self._registry = FenceRegistry(FenceConfig(), {}, ())
        self._config = FenceConfig()
        self._metadata: dict[_Program, Metadata | str | None] = {}
        """The last answer of each configured agent; None until its first run has ended."""
        self._readings: dict[_Program, asyncio.Task[None]] = {}
        self._waits_until = 0.0
        self.on_loaded: Callable[[], None] = lambda: None
        """Called when the files were judged with an answer of every agent."""
        self.on_seen_on: Callable[[Device], None] = lambda _: None
        """Called whenever a device reports its node as on."""
        self._scheduler = Scheduler()
        self._numbers = itertools.count(1)
        self._operations: dict[int, Operation] = {}
        self._queries: dict[int, asyncio.Future[Answer]] = {}
        self._runs: dict[int, asyncio.Task[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._answered_at: dict[NodeName, dict[Level, float]] = {}
        """When each level has answered prove_off(), unless it has failed since."""
        self._late: dict[NodeName, set[asyncio.Task[tuple[Outcome, str]]]] = {}
        """The queries for which prove_off() has not waited. They only add to ``_answered_at``."""

    # The configuration

    def begin_load(self, members: Iterable[NodeName] | None = None) -> None:
        """Read the files, and use them for all later requests. It contacts no device.

        ``members`` are the nodes that are known apart from those that the files name, including this
        machine; None keeps those of the last call. An agent that is new, has changed or has failed is asked
        for its metadata, for at most 20 s. Its devices are refused until it has answered.
        """
        if members is not None:
            self._members = tuple(members)
        self._config = with_credentials(load_fence(self._root), self._credentials)
        names = dict.fromkeys(device.agent for device in self._config.devices)
        programs = [(name, self._catalog.version(name)) for name in names]
        if any(program not in self._metadata for program in programs):
            self._waits_until = time.monotonic() + METADATA_WAIT_SEC
        self._metadata = {program: self._metadata.get(program) for program in programs}
        for program, found in self._metadata.items():
            if not isinstance(found, Metadata) and program not in self._readings:
                self._readings[program] = spawn(self._read(program))
        self._judge()

    async def load(self, members: Iterable[NodeName] | None = None) -> list[Finding]:
        """Like begin_load(), but wait for all agents, and return the findings."""
        self.begin_load(members)
        if readings := [task for program, task in self._readings.items() if program in self._metadata]:
            await asyncio.wait(readings)
        return self.findings

    async def ready(self, node: NodeName | None = None, passed: Collection[str] | None = None) -> None:
        """Wait for the first answer of each agent; after METADATA_WAIT_SEC, only for a level of ``node``."""
        while pending := [self._readings[one] for one, found in self._metadata.items() if found is None]:
            if node and self._waits_until <= time.monotonic() and not self.node(node, passed).problem:
                return
            await asyncio.wait(pending, timeout=_POLL_SEC)

    async def _read(self, program: _Program) -> None:
        found = await self._catalog.read(program[0])
        del self._readings[program]
        if program in self._metadata:
            self._metadata[program] = found
            self._judge()

    def _judge(self) -> None:
        metadata = {
            name: found or f"{name} has not given its metadata yet"
            for (name, _), found in self._metadata.items()
        }
        self._registry = FenceRegistry(self._config, metadata, self._members)
        if None not in self._metadata.values():
            self.on_loaded()

    @property
    def findings(self) -> list[Finding]:
        """The errors, warnings and notes of the last load(), by file and line."""
        return self._registry.findings()

    @property
    def lacks_metadata(self) -> bool:
        """Whether an agent has given no metadata, so that another load() may accept its device."""
        return self._registry.lacks_metadata

    def list_agents(self) -> list[str]:
        """Return the sorted names of the installed fence agents. It runs none."""
        return self._catalog.names()

    async def describe(self, name: str) -> Metadata:
        """Return the metadata of one of list_agents(). ``rules.verdict`` tells whether it can be used.

        Raises NoSuchObjectError for any other name, and RefusedError if the agent gives no metadata.
        """
        return await self._catalog.describe(name)

    def devices(self) -> list[DeviceInfo]:
        """List the devices, by name."""
        return self._registry.devices()

    def nodes(self) -> list[NodeInfo]:
        """List the known nodes to which a file applies, by name."""
        return [self.node(name) for name in self._registry.nodes]

    def node(self, name: NodeName, passed: Collection[str] | None = None) -> NodeInfo:
        """Return how any node would be fenced, or why it cannot be."""
        return self._registry.plan(name, passed).info

    # Queries. They switch nothing. A request interrupts them, and they are repeated after it.

    async def check(self, node: NodeName, boot: str = "") -> list[PortReport]:
        """Check each device of the levels of a node that is known to run.

        A device that reports a running node as off would confirm a fencing without switching anything.
        """
        levels = self._registry.plan(node, boot=boot).levels
        return await asyncio.gather(*map(self._check, _devices_of(levels)))

    async def status(self, node: NodeName) -> Status:
        """Ask all devices of a node for its power state."""
        plan = self._registry.plan(node)
        levels = [level for level in plan.levels if level.supports("status")]
        ports = await asyncio.gather(*(self._ask(one, checks_port=True) for one in _devices_of(levels)))
        states = {port.device: port.power for port in ports}
        power, problem = Power.ON, ""
        if any(all(states[device.name] is Power.OFF for device in level.devices) for level in levels):
            power = Power.OFF
        elif Power.ON not in states.values():
            lack = plan.info.problem or f"no fence device of '{node}' can report its power state"
            power, problem = Power.UNKNOWN, next((port.problem for port in ports if port.problem), lack)
        return Status(node=node, power=power, ports=tuple(ports), problem=problem)

    async def prove_off(
        self, node: NodeName, passed: Collection[str], *, is_quick: bool = False, boot: str = ""
    ) -> tuple[Outcome, str]:
        """Ask all levels at once whether a node is off already (docs/safety.md, 3.16 and 3.18).

        Returns CONFIRMED with the proof, FAILED if a level has answered without one, or UNKNOWN with the
        reason why none has answered. Only devices with the digests ``passed`` count. With ``is_quick``, the
        other levels get OTHER_LEVELS_SEC after the first answer. A later answer still counts for the order
        of the levels in start().
        """
        plan = self._registry.plan(node, passed, boot)
        self._end_late_queries(node)
        pending = {spawn(self._note_answer(node, level)) for level in plan.levels}
        texts, loop = {Outcome.UNKNOWN: plan.info.problem}, asyncio.get_running_loop()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None) as limit:
                    while pending and Outcome.CONFIRMED not in texts:
                        done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                        texts.update(task.result() for task in done)
                        if is_quick and Outcome.FAILED in texts and limit.when() is None:
                            limit.reschedule(loop.time() + OTHER_LEVELS_SEC)
            if is_quick:
                self._late.setdefault(node, set()).update(pending)
                pending = set()
        finally:
            for task in pending:
                task.cancel()
        best = next(one for one in (Outcome.CONFIRMED, Outcome.FAILED, Outcome.UNKNOWN) if one in texts)
        return best, texts[best]

    def _end_late_queries(self, node: NodeName) -> None:
        for task in self._late.pop(node, ()):
            task.cancel()

    async def _note_answer(self, node: NodeName, level: Level) -> tuple[Outcome, str]:
        outcome, text = await self._ask_level(level)
        answered_at = self._answered_at.setdefault(node, {})
        answered_at.pop(level, None)
        if outcome is not Outcome.UNKNOWN and level.supports("status"):
            answered_at[level] = time.monotonic()
        return outcome, text

    async def _ask_level(self, level: Level) -> tuple[Outcome, str]:
        """Return the result of prove_off() for a level. One without a status query counts as an answer.

        Several devices are asked twice: their answers are not simultaneous, and somebody may be switching
        one power supply after the other.
        """
        is_off = level.supports("status")
        is_proof = not level.is_auxiliary and not any(device.needs_silence for device in level.devices)
        for _ in level.devices[:2]:
            ports = await asyncio.gather(*map(self._ask, level.devices)) if is_off else []
            if problem := next((port.problem for port in ports if port.problem), ""):
                return Outcome.UNKNOWN, problem
            is_off = is_off and is_proof and all(port.power is Power.OFF for port in ports)
        if not is_off:
            return Outcome.FAILED, "no level of fence devices reports the node as off"
        proofs = (f"{device} reports '{device.node}' as already off" for device in level.devices)
        return Outcome.CONFIRMED, ", and ".join(proofs)

    async def verify(self, is_unseen: Callable[[Device], bool] = lambda _: False) -> Verification:
        """Ask each accepted device about each of its known nodes. ``is_unseen`` is as in start()."""
        registry = self._registry
        reports = await asyncio.gather(*(self._verify(device, is_unseen) for device in registry.ports()))
        return Verification(findings=tuple(registry.findings() + registry.unmatched()), ports=tuple(reports))

    async def _check(self, device: Device) -> PortReport:
        report = await self._ask(device)
        if report.power is not Power.OFF:
            return report
        problem = f"{device} reports '{device.node}' as off although it is running; check {device.mapping}"
        return replace(report, problem=problem)

    async def _verify(self, device: Device, is_unseen: Callable[[Device], bool]) -> PortReport:
        if agent.can_list(device) and (listed := await self._ask(device, "list")).problem:
            return listed
        report = await self._ask(device)
        is_doubtful = report.power is Power.OFF and is_unseen(device)
        return replace(report, problem=never_on(device)) if is_doubtful else report

    async def _ask(self, device: Device, action: str = "", *, checks_port: bool = False) -> PortReport:
        number, action = next(self._numbers), action or device.check_action
        reply = self._queries[number] = asyncio.get_running_loop().create_future()
        self._step(protocol.Queried(number=number, device=device, action=action, checks_port=checks_port))
        try:
            answer: Answer = await reply
        finally:
            if self._queries.pop(number, None) is not None:  # the caller was cancelled
                self._step(protocol.Withdrawn(number=number, node=device.node))
        return PortReport(
            device=device.name,
            node=device.node,
            port=",".join(device.plugs),
            power=answer.power,
            problem=answer.problem,
            realtime_usec=answer.realtime_usec,
            digest=device.digest,
        )

    # Requests

    def start(
        self,
        node: NodeName,
        action: Action,
        *,
        passed: Collection[str] | None = None,
        boot: str = "",
        is_delayed: bool = True,
        is_unseen: Callable[[Device], bool] = lambda _: False,
        failed: Sequence[PortReport] = (),
    ) -> Operation:
        """Begin to switch a node. A node that cannot be fenced gets a failed result at once.

        The node's delays apply unless ``is_delayed`` is false or ``passed`` is given: a cluster applies them
        itself, as the head start of engine/fencing/two_node.py. A device for which ``is_unseen`` is
        true must report the node as on before it may switch it off. The levels of the devices whose queries
        have ``failed`` are skipped. A level that has not answered prove_off() follows those that have.
        """
        loop, number = asyncio.get_running_loop(), next(self._numbers)
        withdraw = partial(self._step, protocol.Withdrawn(number=number, node=node))
        operation = Operation(proof=loop.create_future(), result=loop.create_future(), withdraw=withdraw)
        self._operations[number] = operation
        plan = self._registry.plan(node, passed, boot)
        self._end_late_queries(node)
        since = time.monotonic() - ANSWER_SEC
        answered = [level for level, at in self._answered_at.pop(node, {}).items() if at > since]
        levels = _power_on_order(plan.levels) if action is Action.ON else _off_order(plan.levels, answered)
        skipped = {port.device for port in failed}
        levels = tuple(level for level in levels if skipped.isdisjoint(one.name for one in level.devices))
        if not levels:
            goal = Power.ON if action is Action.ON else Power.OFF
            lack = failed[-1].problem if failed else f"no fence device of '{node}' can switch it on"
            result = Result(node=node, goal=goal, outcome=Outcome.FAILED, reason=plan.info.problem or lack)
            self._execute(protocol.Reported(number=number, result=result, is_final=True))
            return operation
        delay = plan.info.delay_usec + secrets.randbelow(plan.info.randomized_delay_usec + 1)
        request = protocol.Requested(
            number=number,
            node=node,
            action=action,
            levels=levels,
            is_checked=passed is not None,
            delay_usec=delay if is_delayed and passed is None else 0,
            unseen=frozenset(filter(is_unseen, _devices_of(levels))),
        )
        self._step(request)
        return operation

    async def close(self) -> None:
        """Kill all agents, and cancel the futures of open requests. Their outcome is unknown."""
        self._scheduler = Scheduler()
        self._step(protocol.Tick())
        runs = [*self._runs.values(), *self._readings.values(), *itertools.chain(*self._late.values())]
        results = [future for one in self._operations.values() for future in (one.proof, one.result)]
        futures: list[asyncio.Future[Any]] = [*runs, *results, *self._queries.values()]
        for future in futures:
            future.cancel()
        self._operations, self._queries, self._runs = {}, {}, {}
        self._metadata, self._readings, self._late = {}, {}, {}
        await asyncio.gather(*runs, return_exceptions=True)

    def _step(self, event: protocol.Event) -> None:
        now = Usec(int(time.monotonic() * USEC_PER_SEC))
        for effect in self._scheduler.step(event, now):
            self._execute(effect)
        if self._timer is not None:
            self._timer.cancel()
        if self._scheduler.deadline is not None:
            seconds = (self._scheduler.deadline - now) / USEC_PER_SEC
            self._timer = asyncio.get_running_loop().call_later(seconds, self._step, protocol.Tick())

    def _execute(self, effect: protocol.Effect) -> None:
        match effect:
            case protocol.Run():
                self._runs[effect.run] = spawn(self._run(effect))
            case protocol.Kill():
                self._runs.pop(effect.run).cancel()
            case protocol.Replied():
                if not (reply := self._queries.pop(effect.number)).done():
                    reply.set_result(effect.answer)
            case protocol.Reported():
                operation = self._operations[effect.number]
                if not operation.proof.done():
                    operation.proof.set_result(effect.result)
                if effect.is_final and not self._operations.pop(effect.number).result.done():
                    operation.result.set_result(effect.result)

    async def _run(self, run: protocol.Run) -> None:
        answer = await agent.call(run, self._path)
        del self._runs[run.run]
        if answer.power is Power.ON:
            self.on_seen_on(run.device)
        self._step(protocol.Answered(run=run.run, answer=answer))


def _devices_of(levels: Iterable[Level]) -> list[Device]:
    return [device for level in levels for device in level.devices]


def _off_order(levels: Sequence[Level], answered: Collection[Level]) -> tuple[Level, ...]:
    """Put the levels that may hang after the last that has answered. One without a query keeps its place."""
    end = max((place for place, level in enumerate(levels) if level in answered), default=-1) + 1
    first = sorted(levels[:end], key=lambda level: level.supports("status") and level not in answered)
    return (*first, *levels[end:])


def _power_on_order(levels: Iterable[Level]) -> tuple[Level, ...]:
    """Put outlets before management controllers, which do not answer while their machine has no power."""
    able = (level for level in levels if level.supports("on"))
    return tuple(sorted(able, key=lambda level: (not level.devices[0].plugs, -level.number)))
