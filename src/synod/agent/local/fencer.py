# SPDX-License-Identifier: LGPL-2.1-or-later
"""Executes fence orders through synod-fenced(8), and tells the engine which members this node can fence.

A device is used for a node only if the daemon accepts it, and if it has passed a *check*: it has reported
that node as on while the node was online. The node may then run without a watchdog (docs/safety.md, 3.4 and
3.8). The agent keeps the checks, because only it knows who is online. It saves the digests of the devices
that have passed, because an agent that starts while the node is offline cannot repeat a check.

The daemon's replies contain neither passwords nor the output of fence agents, so every user may read them.
"""

import asyncio
import json
import math
from collections.abc import Callable, Coroutine, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from synod.base.errors import NoAgentError, NotConfiguredError, StorageError, SynodError
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.effects import QUERY_DEVICE, QUERY_POWER, SWITCH_POWER
from synod.engine.protocol.events import DevicesLoaded, Event, FenceReported
from synod.fence.core.results import Action, Outcome
from synod.fence.reports import LevelInfo
from synod.fenced.protocol import ask, boottime
from synod.host.journal import Journal, Priority
from synod.host.paths import Paths
from synod.loop.tasks import spawn
from synod.model.commands import FENCE_TIMEOUT_USEC, SBD_DISK
from synod.net.files import map_of, read_json, write_file

CHECK_SEC: Final = 300.0
"""The interval between checks of a working device. Passwords and cables rarely change."""
RECHECK_SEC: Final = 15.0
"""The interval after a check has failed."""
ABSENCE_SEC: Final = 15.0
"""How long the devices count while the daemon does not answer: its WatchdogSec=, and a restart."""
BEGIN_SEC: Final = 3.0
"""How long a request waits for the daemon, which may be restarting. Later, the target may have returned."""
REVIEW_SEC: Final = 45.0
"""Enough for two loads in which a fence agent hangs."""
UNKNOWN_DEVICE_SEC: Final = 600.0
"""The limit on a request whose duration this agent does not know. The daemon enforces the real one."""
_SAVED_BYTES_MAX: Final = 4 << 20


class Fencer:
    """The agent's client of the fence daemon. It does not start the daemon on a node without devices."""

    def __init__(
        self,
        me: NodeName,
        others: Callable[[], Mapping[NodeName, bool]],
        feed: Callable[[Event], None],
        journal: Journal,
        root: Path = Path("/"),
        *,
        recheck_sec: float = RECHECK_SEC,
        absence_sec: float = ABSENCE_SEC,
        boot: Callable[[NodeName], str] = lambda _: "",
    ) -> None:
        """Load the saved checks. ``others`` maps each other member to whether it is online and connected.

        ``boot`` returns a member's boot in the log. A device that needs the node's help, as a disk does, may
        work for one boot and not for the next.
        """
        self._boot = boot
        self._me = me
        self._others = others
        self._feed = feed
        self._journal = journal
        self._recheck_sec = recheck_sec
        self._absence_sec = absence_sec
        paths = Paths(root=root)
        self._socket, self._configured = paths.fence_socket, paths.fence_configured
        self._file = paths.fence_checks
        self._passed = self._load()
        """For each node, the digests of the devices that have passed their check."""
        self._saved = dict(self._passed)
        self._save_problem = ""
        self._problems: dict[NodeName, dict[str, str]] = {}
        """The results of each node's last check by this agent, by digest; empty if the device passed."""
        self._members: Mapping[NodeName, bool] = {}
        self._levels: dict[NodeName, list[LevelInfo]] = {}
        """The levels that the daemon has accepted, for the members that have any."""
        self._delays: dict[str, int] = {}
        """DelaySec= in microseconds, for the nodes that have one."""
        self._version: list[object] = []
        """The daemon's instance and its number of loads, as of ``_levels``; empty before the first reply."""
        self._has_new_members = False
        self._silent_since = math.inf
        self._absence = ""
        """Why the daemon counts as absent; empty if it does not."""
        self._due: dict[NodeName, float] = {}
        self._first_due = 0.0
        """When _start_checks() may have work."""
        self._reported: DevicesLoaded | None = None
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._background: dict[str, asyncio.Task[None]] = {}
        """The tasks that use no device: the poll of the daemon, and the saving of the checks."""
        self._orders: set[asyncio.Task[None]] = set()
        self._withdrawals: dict[int, asyncio.Future[None]] = {}
        """For each order, a future that withdraws it."""

    @property
    def tasks(self) -> tuple[asyncio.Task[None], ...]:
        """The polls, checks, writes and orders that are in progress."""
        return (*self._background.values(), *self._checks.values(), *self._orders)

    @property
    def warnings(self) -> list[str]:
        """The daemon's absence, or a line for each device that failed its last check of an online member."""
        if self._absence:
            return [f"this node cannot fence: {self._absence}"]
        return [
            f"the fence device for '{name}' does not work from this node: {problem}"
            for name, problems in sorted(self._problems.items())
            for problem in dict.fromkeys(problems.values())
            if problem and self._members.get(name)
        ]

    def _read_members(self) -> None:
        """Do not wait for a log entry: a node that has lost its quorum with a member applies none."""
        members = self._others()
        if members == self._members and self._passed.keys() <= members.keys():
            return
        self._has_new_members |= members.keys() != self._members.keys()
        for name in self._due:
            if members.get(name) and not self._members.get(name):  # it may have booted
                self._due[name] = min(self._due[name], _now() + self._recheck_sec)
        self._members, self._first_due = members, 0
        self._passed = {name: digests for name, digests in self._passed.items() if name in members}
        self._levels = {name: levels for name, levels in self._levels.items() if name in members}
        self._start_saving()

    def tick(self) -> None:
        """Start the work that is due. Call this every few seconds. Without devices, it visits no member."""
        # At a boot, the saved checks show that there are devices before the daemon has found them.
        if self._passed or self._levels or self._absence or self._configured.exists():
            self._read_members()
            _start(self._background, "poll", self._poll)
        else:
            self._report()
        if self._save_problem:
            self._start_saving()

    async def _ask(self, method: str, timeout_sec: float, **params: object) -> Any:
        return await ask(self._socket, method, params, timeout_sec=timeout_sec, greeting_sec=BEGIN_SEC)

    async def _poll(self) -> None:
        begun = _now()
        try:
            if await self._ask("Ping", BEGIN_SEC) != self._version or self._has_new_members:
                await self._review()
        except SynodError as error:
            # A single failure may only mean that this machine was paused.
            if _now() - self._silent_since >= self._absence_sec and not self._absence:
                self._absence = str(error)
                self._log(f"This node cannot fence, so other nodes may need their watchdogs: {error}")
                self._report()
            self._silent_since = min(self._silent_since, begun)
            return
        if self._absence:
            self._log("synod-fenced answers again.", Priority.INFO)
            self._first_due = 0
        self._silent_since, self._absence = math.inf, ""
        if self._first_due <= _now():
            self._start_checks()
            self._report()

    async def _review(self) -> None:
        members = sorted(self._members)
        found = await self._ask("Review", REVIEW_SEC, members=[self._me, *members])
        if found["version"][:1] != self._version[:1]:  # a new daemon may have other credentials
            self._due = {name: at for name, at in self._due.items() if any(self._problems[name].values())}
        self._version, self._first_due = found["version"], 0
        self._delays = found["delays"]
        self._has_new_members = members != sorted(self._members)
        self._levels = {
            name: [LevelInfo(**level) for level in levels]
            for name, levels in found["levels"].items()
            if name in self._members
        }

    def _digests(self, name: NodeName) -> list[str]:
        return [digest for level in self._levels.get(name, ()) for digest in level.digests]

    def _unchecked(self, name: NodeName) -> set[str]:
        return set(self._digests(name)).difference(self._problems.get(name, ()))

    def _start_checks(self) -> None:
        """Check the devices of online members: an offline node cannot show that "on" is reported."""
        for name in (self._passed.keys() | self._problems.keys()) - self._levels.keys():
            if self._members.get(name, True):  # an offline node keeps its checks while a file is broken
                for table in (self._passed, self._problems, self._due):
                    table.pop(name, None)
        self._start_saving()
        online = (name for name in self._levels if self._members[name])
        due = {name: 0 if self._unchecked(name) else self._due.get(name, 0) for name in online}
        self._first_due = min(due.values(), default=math.inf)
        for name, moment in due.items():
            if moment <= _now():
                _start(self._checks, name, partial(self._check, name))

    async def _check(self, name: NodeName) -> None:
        try:
            reply = await self._ask("Check", UNKNOWN_DEVICE_SEC, node=name, boot=self._boot(name))
            problems: dict[str, str] = dict(reply)
        except NoAgentError:
            return  # the next poll repeats the check, or finds the daemon absent
        except SynodError as error:
            problems = dict.fromkeys(self._digests(name), str(error))
        if not self._members.get(name):
            return
        passed = [digest for digest, problem in problems.items() if self._judge(name, digest, problem)]
        self._passed[name], self._problems[name] = passed, problems
        self._due[name] = _now() + (self._recheck_sec if any(problems.values()) else CHECK_SEC)
        self._report()
        self._start_saving()

    def _judge(self, name: NodeName, digest: str, problem: str) -> bool:
        """Return whether a device counts after a check, and log a failure."""
        if not problem:
            return True
        previous, had_passed = self._problems.get(name, {}).get(digest), digest in self._passed.get(name, ())
        # A node that loses its power during the check makes it fail, and needs the device just then. So a
        # device that has passed is dropped only if it fails again, while the node is still online.
        if had_passed and not previous:
            self._log(f"The check of a fence device for '{name}' failed: {problem}", Priority.INFO)
            return True
        if had_passed or problem != previous:
            self._log(f"This node cannot use a fence device, so '{name}' may need its watchdog: {problem}")
        return False

    def _usable(self, name: NodeName) -> list[LevelInfo]:
        passed = set(self._passed.get(name, ()))
        return [level for level in self._levels.get(name, ()) if passed.issuperset(level.digests)]

    def _report(self) -> None:
        """Tell the engine which members can be fenced. A report is a log entry, so it awaits new checks."""
        names = [] if self._absence else sorted(self._levels)
        online = (name for name in names if self._members[name])
        awaited = {name for name in online if self._unchecked(name).difference(self._passed.get(name, ()))}
        usable = {name: levels for name in names if (levels := self._usable(name))}
        is_auxiliary = {name: all(level.is_auxiliary for level in usable[name]) for name in usable}
        loaded = DevicesLoaded(
            targets=tuple(name for name in usable if not is_auxiliary[name]),
            auxiliary=tuple(name for name in usable if is_auxiliary[name]),
            timeout_usec=max(map(_timeout, usable.values()), default=FENCE_TIMEOUT_USEC),
            delays=tuple((name, self._delays[name]) for name in usable if name in self._delays),
            disks=tuple((name, disk) for name in usable if (disk := _only_disk(usable[name]))),
        )
        # A member that has lost its device needs its watchdog now. The other checks may take minutes.
        promised = self._reported.targets if self._reported else ()
        if awaited and awaited.union(loaded.targets).issuperset(promised):
            return
        if loaded != self._reported:
            self._reported = loaded
            self._feed(loaded)

    def fence(self, order: int, target: NodeName, action: str = "") -> None:
        """Switch a node off, or query it; ``action`` is that of the effect Fence. FenceReported follows."""
        if (check := self._checks.get(target)) is not None:
            check.cancel()  # it would find the node off
        self._withdrawals[order] = asyncio.get_running_loop().create_future()
        expires_at = boottime() + BEGIN_SEC
        task = spawn(self._fence(order, target, self._boot(target), action or Action.FENCE, expires_at))
        self._orders.add(task)
        task.add_done_callback(self._orders.discard)

    def withdraw(self, order: int) -> None:
        """Let an order switch nothing that it has not begun to switch. FenceReported still follows."""
        if (withdrawn := self._withdrawals.get(order)) is not None and not withdrawn.done():
            withdrawn.set_result(None)

    async def _fence(self, order: int, target: NodeName, boot: str, action: str, expires_at: float) -> None:
        # An order may come before the first poll, because the log has the report of the previous agent.
        seconds = _timeout(self._usable(target)) / USEC_PER_SEC or UNKNOWN_DEVICE_SEC
        passed, levels = self._passed.get(target, []), self._levels.get(target, [])
        if action == SWITCH_POWER:
            action = Action.FENCE
            passed = [one for level in self._usable(target) if not level.disk for one in level.digests]
            if not passed:
                del self._withdrawals[order]
                self._feed(
                    FenceReported(order=order, is_confirmed=False, text="no device switches its power")
                )
                return
        params = {
            "node": target,
            "boot": boot,
            "action": action,
            "expires_at": expires_at,
            "is_quick": action == QUERY_DEVICE,
            "passed": passed,
            "members": [self._me, *sorted({target, *self._members, *self._passed})],
        }
        try:
            record = await ask(
                self._socket,
                "IsOff" if action in (QUERY_POWER, QUERY_DEVICE) else "Fence",
                params,
                timeout_sec=seconds + BEGIN_SEC,
                greeting_sec=BEGIN_SEC,
                withdrawn=self._withdrawals[order],
            )
            outcome, text, silence_usec = record["outcome"], record["text"], record.get("silence_usec", 0)
            used = (level.disk for level in levels if list(level.devices) == list(record.get("devices", ())))
            disk = next(used, SBD_DISK) if silence_usec else ""
        except SynodError as error:
            is_known = error.is_definite and action != QUERY_DEVICE  # only a device can answer that query
            outcome, text, silence_usec = Outcome.FAILED if is_known else Outcome.UNKNOWN, str(error), 0
            disk = ""
        del self._withdrawals[order]
        self._feed(
            FenceReported(
                order=order,
                is_confirmed=outcome == Outcome.CONFIRMED,
                is_unknown=outcome == Outcome.UNKNOWN,
                silence_usec=silence_usec,
                disk=disk,
                text=text,
            )
        )

    def _load(self) -> dict[NodeName, list[str]]:
        try:
            return {NodeName(name): digests.split() for name, digests in read_checks(self._file).items()}
        except NotConfiguredError:
            return {}
        except StorageError as error:
            self._log(f"Cannot use {self._file}, so the fence devices are checked again: {error}")
            return {}

    def _start_saving(self) -> None:
        if self._saved != self._passed:
            _start(self._background, "save", self._save)

    async def _save(self) -> None:
        """Write the passed checks. After an error, tick() tries again."""
        try:
            while self._saved != (passed := dict(self._passed)):
                rows = {name: " ".join(digests) for name, digests in passed.items() if digests}
                await asyncio.to_thread(write_file, self._file, json.dumps(rows, indent=1).encode())
                self._saved, self._save_problem = passed, ""
        except StorageError as error:
            if str(error) != self._save_problem:
                self._log(f"Cannot save the checks of the fence devices, retrying: {error}")
            self._save_problem = str(error)

    def _log(self, text: str, priority: Priority = Priority.WARNING) -> None:
        message_id = MessageId.FENCING_FAILED if priority is Priority.WARNING else None
        self._journal.send(text, priority=priority, message_id=message_id)


def read_checks(path: Path) -> dict[str, str]:
    """Return the saved digests by node. Raises NotConfiguredError without the file, or StorageError."""
    try:
        return read_json(path, _SAVED_BYTES_MAX, lambda value: map_of(str, value))
    except ValueError as error:
        raise StorageError(str(error)) from None


def _only_disk(levels: list[LevelInfo]) -> str:
    """Return the kind of the first level, if all that are not auxiliary are disks; else ""."""
    disks = [level.disk for level in levels if not level.is_auxiliary]
    return disks[0] if disks and all(disks) else ""


def _timeout(levels: list[LevelInfo]) -> Usec:
    return Usec(sum(level.timeout_usec for level in levels))


def _start(
    running: dict[str, asyncio.Task[None]], key: str, work: Callable[[], Coroutine[None, None, None]]
) -> None:
    """Start a task unless one is running under the same key."""
    if key not in running:
        running[key] = spawn(work())
        running[key].add_done_callback(lambda _: running.pop(key))


def _now() -> float:
    return asyncio.get_running_loop().time()
