# SPDX-License-Identifier: LGPL-2.1-or-later
"""Executes fence orders with the devices that are configured on this node (synod.fence(5)).

A device is used for a node only if fence/rules.py accepts it, and if it has passed a *check*: it has
reported that node as on while the node was online. The node may then run without a watchdog (docs/safety.md,
3.4 and 3.8). A passed check is saved with the digest of the device's file, because an agent that starts
while the node is offline cannot repeat it.

A device's result is reported to the engine first. With Action=reboot, the target is switched on again only
after the engine has received the confirmation that it is off.

A fence agent's output goes only to the journal. It may contain secrets, and every user can read the warnings
and what the engine is told.
"""

import asyncio
import json
import math
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from synod.base.errors import NotConfiguredError, StorageError
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.config.finding import Finding, Severity
from synod.engine.protocol.events import DevicesLoaded, Event, FenceReported
from synod.fence.agent import without_output
from synod.fence.core.results import Action
from synod.fence.devices import FenceDevices
from synod.fence.reports import NodeInfo
from synod.host.journal import Journal, Priority
from synod.host.paths import Paths
from synod.model.commands import FENCE_TIMEOUT_USEC
from synod.net.files import read_file, write_file
from synod.tasks import spawn

CHECK_SEC: Final = 300.0
"""The interval between checks of a working device. Passwords and cables rarely change."""
RECHECK_SEC: Final = 15.0
"""The interval after a check has failed, or after an agent has given no metadata."""
_SAVED_BYTES_MAX: Final = 1 << 20


class Fencer:
    """The node's fence devices."""

    def __init__(
        self,
        me: NodeName,
        feed: Callable[[Event], None],
        journal: Journal,
        root: Path = Path("/"),
        recheck_sec: float = RECHECK_SEC,
    ) -> None:
        """Load the device files and the saved checks. Errors in a file are logged with the first review."""
        self._me = me
        self._feed = feed
        self._journal = journal
        self._recheck_sec = recheck_sec
        self._devices = FenceDevices(root)
        self._file = Paths(root=root).fence_checks
        self._passed = self._load()
        """For each node whose device has passed its check, the digest of that device's file."""
        self._saved = dict(self._passed)
        self._has_save_failed = False
        self._problems: dict[NodeName, str] = {}
        """The result of each node's last check by this agent; empty if the device passed."""
        self._members: Mapping[NodeName, bool] = {}
        self._reviewed: list[NodeName] | None = None
        """The members for which the devices were last judged."""
        self._review_due = 0.0
        self._due: dict[NodeName, float] = {}
        self._first_due = 0.0
        """The earliest time in ``_due`` of a member with a device, as of the last _start_checks()."""
        self._logged: dict[Finding | str, None] = {}
        self._reported: DevicesLoaded | None = None
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._background: dict[str, asyncio.Task[None]] = {}
        """The tasks that use no device: the review, and the saving of the checks."""
        self._orders: set[asyncio.Task[None]] = set()

    @property
    def tasks(self) -> tuple[asyncio.Task[None], ...]:
        """The reviews, checks, writes and orders that are in progress."""
        return (*self._background.values(), *self._checks.values(), *self._orders)

    @property
    def warnings(self) -> list[str]:
        """A line for each online member whose device has failed its last check."""
        return [
            f"the fence device for '{name}' does not work from this node: "
            f"{without_output(problem, self._me)}"
            for name, problem in sorted(self._problems.items())
            if problem and self._members.get(name)
        ]

    @property
    def is_due(self) -> bool:
        """Whether members_are() has work although no member has changed. This visits no member."""
        return self._first_due <= _now() or self._has_save_failed or self._devices.lacks_metadata

    def members_are(self, members: Mapping[NodeName, bool]) -> None:
        """Start the work that is due, and report changes in the members that can be fenced.

        ``members`` maps each other member to whether it is online. Call this after a change of the members,
        and every few seconds while ``is_due``.
        """
        self._members = members
        self._passed = {name: digest for name, digest in self._passed.items() if name in members}
        is_due = self._devices.lacks_metadata and self._review_due <= _now()
        if is_due or self._reviewed != sorted(members):
            _start(self._background, "review", self._review)
        self._start_checks()
        self._report()
        self._start_saving()

    async def _review(self) -> None:
        members = sorted(self._members)
        for found in await self._devices.load([self._me, *members]):
            self._log_once(found, Priority.INFO if found.severity is Severity.INFO else Priority.WARNING)
        self._reviewed, self._review_due = members, _now() + self._recheck_sec
        self._start_checks()
        self._report()

    def _commands(self) -> dict[NodeName, NodeInfo]:
        """Return the device of each member, if the rules accept it."""
        found = {name: self._devices.node(name) for name in self._reviewed or () if name in self._members}
        return {name: command for name, command in found.items() if not command.problem}

    def _has_passed(self, name: NodeName, command: NodeInfo) -> bool:
        return self._passed.get(name) == _digests(command)

    def _start_checks(self) -> None:
        """Check the devices of online members: an offline node cannot show that "on" is reported."""
        commands = self._commands()
        self._first_due = min((self._due.get(name, 0) for name in commands), default=math.inf)
        for name, command in commands.items():
            if self._members[name] and self._due.get(name, 0) <= _now():
                _start(self._checks, name, partial(self._check, name, command))

    async def _check(self, name: NodeName, command: NodeInfo) -> None:
        problem = next((port.problem for port in await self._devices.check(name) if port.problem), "")
        previous = self._problems.get(name)
        if not problem:
            self._passed[name] = _digests(command)
        # A node that loses its power during the check makes it fail, and needs the device just then. So a
        # device that has passed is dropped only if it fails again, while the node is still online.
        elif previous or not self._has_passed(name, command):
            was_passed = self._passed.pop(name, None) is not None
            if was_passed or problem != previous:
                self._log(f"'{name}' cannot be fenced from this node, so it needs its watchdog: {problem}")
        else:
            self._log(f"The check of the fence device for '{name}' failed: {problem}", Priority.INFO)
        self._problems[name] = problem
        self._due[name] = _now() + (self._recheck_sec if problem else CHECK_SEC)
        self._report()
        self._start_saving()

    def _report(self) -> None:
        """Tell the engine which members can be fenced, once every first check has ended."""
        commands = self._commands()
        usable = {name: found for name, found in commands.items() if self._has_passed(name, found)}
        awaited = (name for name in commands if self._members[name] and name not in self._problems)
        if self._reviewed is None or any(name not in usable for name in awaited):
            return
        loaded = DevicesLoaded(
            targets=tuple(name for name, usage in usable.items() if not usage.is_auxiliary),
            auxiliary=tuple(name for name, usage in usable.items() if usage.is_auxiliary),
            timeout_usec=max((usage.timeout_usec for usage in usable.values()), default=FENCE_TIMEOUT_USEC),
        )
        if loaded != self._reported:
            self._reported = loaded
            self._feed(loaded)

    def fence(self, order: int, target: NodeName) -> None:
        """Cancel the checks, which might hang, and switch a node off. FenceReported follows."""
        for check in self._checks.values():
            check.cancel()
        task = spawn(self._fence(order, target))
        self._orders.add(task)
        task.add_done_callback(self._orders.discard)

    async def _fence(self, order: int, target: NodeName) -> None:
        if self._reviewed is None:  # the log still has the report of the previous agent
            await self._devices.load([self._me, target, *self._members, *self._passed])
        operation = self._devices.start(target, Action.FENCE, passed=self._passed.get(target, "").split())
        proof = await operation.proof
        self._report_result(order, proof.reason, is_confirmed=proof.is_confirmed)
        if proof.is_confirmed and not (result := await operation.result).is_confirmed:
            self._log(f"'{target}' was fenced, but powering it on again failed: {result.reason}")

    def _report_result(self, order: int, reason: str, *, is_confirmed: bool) -> None:
        public = without_output(reason, self._me)
        self._feed(FenceReported(order=order, is_confirmed=is_confirmed, text=public))
        if public != reason:
            self._log(f"A fence agent failed: {reason}")

    def _load(self) -> dict[NodeName, str]:
        try:
            saved = json.loads(read_file(self._file, _SAVED_BYTES_MAX))
            return {NodeName(name): str(digest) for name, digest in saved.items()}
        except NotConfiguredError:
            return {}
        except (StorageError, ValueError, AttributeError) as error:
            self._log(f"Cannot use {self._file}, so the fence devices are checked again: {error}")
            return {}

    def _start_saving(self) -> None:
        self._has_save_failed = False
        if self._saved != self._passed:
            _start(self._background, "save", self._save)

    async def _save(self) -> None:
        """Write the passed checks. After an error, members_are() tries again."""
        try:
            while self._saved != (passed := dict(self._passed)):
                await asyncio.to_thread(write_file, self._file, json.dumps(passed, indent=1).encode())
                self._saved = passed
        except StorageError as error:
            self._has_save_failed = True
            self._log_once(f"Cannot save the checks of the fence devices, retrying: {error}")

    def _log_once(self, text: Finding | str, priority: Priority = Priority.WARNING) -> None:
        if text not in self._logged:
            self._logged[text] = None
            self._log(str(text), priority)

    def _log(self, text: str, priority: Priority = Priority.WARNING) -> None:
        message_id = MessageId.FENCING_FAILED if priority is Priority.WARNING else None
        self._journal.send(text, priority=priority, message_id=message_id)


def _start(
    running: dict[str, asyncio.Task[None]], key: str, work: Callable[[], Coroutine[None, None, None]]
) -> None:
    """Start a task unless one is running under the same key."""
    if key not in running:
        running[key] = spawn(work())
        running[key].add_done_callback(lambda _: running.pop(key))


def _digests(info: NodeInfo) -> str:
    return " ".join(digest for level in info.levels for digest in level.digests)


def _now() -> float:
    return asyncio.get_running_loop().time()
