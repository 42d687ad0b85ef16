# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the fence daemon's socket (protocol.py). Ping, Review, Check and Fence are synodd's methods.

No reply has the value of an option. A fence agent's output is removed unless the request has
``shows_output``, which only fencectl sets, for root. Only synodd's methods return digests.
"""

import asyncio
import contextlib
import os
import select
import socket
import struct
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any, Final

from synod.api import wire
from synod.base.errors import RefusedError, SynodError, UsageError
from synod.base.ids import NodeName, is_node_name, node_name
from synod.config.finding import Severity
from synod.fence.agent import without_output
from synod.fence.core.results import Action
from synod.fence.devices import FenceDevices
from synod.fenced.files import DeviceFiles
from synod.fenced.history import History
from synod.fenced.protocol import GREETING, GREETING_SEC, boottime
from synod.fenced.requests import Caller, Requests
from synod.fenced.seen_on import SeenOn
from synod.host.journal import Journal, Priority
from synod.host.paths import Paths
from synod.loop.tasks import spawn

IDLE_SEC: Final = 30.0
"""How long a daemon without device files runs after its last request."""
FINISH_SEC: Final = 10.0
"""How long a stop waits for the devices, so that an upgrade does not interrupt a usual reboot."""
FLUSH_SEC: Final = 2.0
"""How long a stop then waits for the replies and the history."""

_UCRED: Final = struct.Struct("iII")
_Params = Mapping[str, Any]


class Daemon:
    """The devices, the requests and the history of this machine."""

    def __init__(self, paths: Paths, journal: Journal) -> None:
        self._paths = paths
        self._journal = journal
        self._devices = FenceDevices(paths.root)
        self.files = DeviceFiles(paths, self._devices, journal)
        self._history = History(paths.fence_history)
        self._seen_on = seen_on = SeenOn(paths.fence_seen_on)
        self._devices.on_seen_on = seen_on.add
        self._requests = Requests(self._devices, self._history, seen_on, journal, lambda: self.files.host)
        self._instance = os.urandom(8).hex()
        self._connections: set[asyncio.Task[None]] = set()
        self._used_at = time.monotonic()
        self._problems: dict[NodeName, list[str]] = {}
        """The problems of each node's last check, which are in the journal."""
        self._methods: dict[str, Callable[[Caller, _Params], Awaitable[object]]] = {
            "Ping": self._ping,
            "Review": self._review,
            "Check": self._check,
            "Fence": self._fence,
            "IsOff": self._is_off,
            "List": self._list,
            "Verify": self._verify,
            "Status": self._status,
            "Switch": self._switch,
            "Confirm": self._confirm,
            "History": self._records,
        }

    @property
    def is_needed(self) -> bool:
        """Whether the machine has device files, or the daemon was used recently."""
        is_busy = bool(self._connections or self._requests.switching)
        return self.files.exist or is_busy or time.monotonic() < self._used_at + IDLE_SEC

    def tick(self) -> None:
        """Take up changed files, and repeat failed writes. Call this every few seconds."""
        self.files.refresh()
        self._history.flush()
        self._seen_on.flush()

    async def finish(self) -> None:
        """Prepare for the exit. Requests are still served meanwhile."""
        end = time.monotonic() + FINISH_SEC
        while True:
            if self._requests.switching:
                await asyncio.wait(self._requests.switching, timeout=end - time.monotonic())
            if self._connections:
                await asyncio.wait(self._connections, timeout=FLUSH_SEC / 2)
            await asyncio.wait([self._history.flush(), self._seen_on.flush()], timeout=FLUSH_SEC / 2)
            if not self._requests.switching or end <= time.monotonic():
                return

    def accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a connection."""
        task = spawn(self._serve(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._used_at = time.monotonic()
        with contextlib.closing(writer):
            try:
                writer.write(wire.encode(GREETING))
                line = await asyncio.wait_for(reader.readuntil(), GREETING_SEC)
            except (OSError, EOFError, asyncio.LimitOverrunError):
                return
            try:
                reply = {"data": await self._answer(line, reader, writer)}
            except SynodError as error:
                reply = {"status": error.exit_status, "error": str(error)}
            writer.write(wire.encode(reply))

    async def _answer(self, line: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Any:
        method, params = self._parse(line)
        self.files.refresh()
        if method == "Review" or (method in ("Fence", "IsOff") and not self.files.members):
            self.files.set_members(_field(params, "members", list))
        if method == "Fence":
            await self._devices.ready(_node(params), _field(params, "passed", list))
        elif method == "Switch" and _action(params) is not Action.ON:
            await self._devices.ready(_node(params))
        elif method not in ("Ping", "Confirm", "History", "Verify"):
            await self._devices.ready()
        if _is_closed(writer):
            raise RefusedError("the request was withdrawn")
        peer = writer.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
        pid, uid, _ = _UCRED.unpack(peer)
        if "uid" in params:  # synod-fence-bus.service names its caller
            pid, uid = _field(params, "pid", int), _field(params, "uid", int)
        caller = Caller(program=_program(pid), uid=uid, pid=pid, gone=spawn(_until_closed(reader)))
        if method in ("Check", "IsOff", "Verify", "Status") and (task := asyncio.current_task()) is not None:
            # Abandoned queries would keep the devices busy until the cluster's checks fail.
            caller.gone.add_done_callback(lambda _: task.cancel())
        data = await self._methods[method](caller, params)
        host = None if params.get("shows_output") else self.files.host
        return _filtered(data, host, () if method in ("Review", "Check") else ("digest", "digests"))

    def _parse(self, line: bytes) -> tuple[str, _Params]:
        with contextlib.suppress(ValueError, UsageError):
            method, params = wire.parse_request(wire.decode(line))
            if method in self._methods:
                return method, params
        raise UsageError("synod-fenced does not know this request; restart it after an upgrade")

    async def _ping(self, _: Caller, __: _Params) -> object:
        return [self._instance, self.files.generation]

    async def _review(self, caller: Caller, params: _Params) -> object:
        nodes = [info for info in self._devices.nodes() if not info.problem]
        levels = {info.node: [asdict(level) for level in info.levels if not level.problem] for info in nodes}
        delays = {info.node: info.delay_usec for info in nodes if info.delay_usec}
        return {"version": await self._ping(caller, params), "levels": levels, "delays": delays}

    async def _check(self, _: Caller, params: _Params) -> object:
        node = _node(params)
        reports = await self._devices.check(node, _boot(params))
        problems = [report.problem for report in reports if report.problem]
        for problem in problems:
            if problem not in self._problems.get(node, ()):
                self._journal.send(f"check {node}: {problem}", priority=Priority.WARNING, SYNOD_NODE=node)
        self._problems[node] = problems
        return [[report.digest, report.problem] for report in reports]

    async def _fence(self, caller: Caller, params: _Params) -> object:
        if boottime() > _field(params, "expires_at", float):
            raise RefusedError("the request expired before synod-fenced could begin it")
        passed = _field(params, "passed", list)
        node, action = _node(params), _action(params)
        return vars(await self._requests.fence(caller, node, action, passed, _boot(params)))

    async def _is_off(self, _: Caller, params: _Params) -> object:
        passed, is_quick = _field(params, "passed", list), _field(params, "is_quick", bool)
        node, boot = _node(params), _boot(params)
        outcome, text = await self._devices.prove_off(node, passed, is_quick=is_quick, boot=boot)
        return {"outcome": outcome, "text": text}

    async def _switch(self, caller: Caller, params: _Params) -> object:
        record = await self._requests.switch(
            caller,
            _node(params),
            _action(params),
            is_delayed=not params.get("no_delay"),
            retries=bool(params.get("wait")),
        )
        return vars(record)

    async def _confirm(self, caller: Caller, params: _Params) -> object:
        node = _node(params)
        if self._paths.member.exists():
            raise RefusedError(f"this machine is a member of a cluster; try: synodctl confirm-off {node}")
        return vars(self._requests.confirm(caller, node))

    async def _list(self, _: Caller, __: _Params) -> object:
        return {
            "nodes": [asdict(info) for info in self._devices.nodes()],
            "files": [asdict(info) for info in self._devices.devices()],
            "errors": [str(found) for found in self._devices.findings if found.severity is Severity.ERROR],
        }

    async def _verify(self, _: Caller, __: _Params) -> object:
        await self._devices.load()  # a fence agent may have been installed or replaced
        found = await self._devices.verify(self._seen_on.lacks)
        await asyncio.wait([self._seen_on.flush()], timeout=FLUSH_SEC)
        return asdict(found) | {"is_ok": bool(found.ports) and not found.has_errors}

    async def _status(self, _: Caller, params: _Params) -> object:
        return asdict(await self._devices.status(_node(params)))

    async def _records(self, _: Caller, params: _Params) -> object:
        node = _node(params) if params.get("node") else None
        return [vars(record) for record in await self._history.records() if node in (None, record.node)]


def _field(params: _Params, name: str, kind: type) -> Any:
    if not isinstance(params.get(name), kind):
        raise UsageError(f"the request has no valid '{name}'")
    return params[name]


def _node(params: _Params) -> NodeName:
    if not is_node_name(name := _field(params, "node", str)):
        raise UsageError(f"{name[:80]!r} is not a valid node name")
    return node_name(name)


def _boot(params: _Params) -> str:
    """Return the boot that synodd asks about."""
    return "".join(_field(params, "boot", str).split())


def _action(params: _Params) -> Action:
    if params.get("action") not in list(Action):
        raise UsageError("the request has no valid 'action'")
    return Action(params["action"])


def _filtered(value: Any, host: NodeName | None, hidden: tuple[str, ...]) -> Any:
    """Remove the ``hidden`` fields, and with a ``host`` the output of fence agents."""
    if isinstance(value, dict):
        return {key: _filtered(item, host, hidden) for key, item in value.items() if key not in hidden}
    if isinstance(value, list | tuple):
        return [_filtered(item, host, hidden) for item in value]
    return without_output(value, host) if host is not None and isinstance(value, str) else value


def _is_closed(writer: asyncio.StreamWriter) -> bool:
    """Ask the kernel, because the loop may have read the request but not yet the end after it."""
    if writer.is_closing():
        return True
    poll = select.poll()
    poll.register(writer.get_extra_info("socket"), select.POLLRDHUP)
    return bool(poll.poll(0))


async def _until_closed(reader: asyncio.StreamReader) -> None:
    with contextlib.suppress(OSError):
        await reader.read(1)


def _program(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/comm").read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return ""
