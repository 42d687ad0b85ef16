# SPDX-License-Identifier: LGPL-2.1-or-later
"""Drives the life cycle of a resource: waits for events, and executes effects.

Another process of root asks for an action on the control socket. It sends the action's name as one packet,
and receives "ok" or the problem.

A resource without roles and notifications has no state but that it runs. After its start, the runner
therefore executes libexec/synod-stub, and monitor/ocf.py drives the rest of the life cycle.
The runner of any other resource stays, so that no change of a role depends on the monitor.
"""

import os
import select
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.base.ocf import Report
from synod.base.usec import USEC_PER_SEC, Usec
from synod.early.notify import notify
from synod.host.paths import Paths
from synod.ocf import handover
from synod.ocf.actions import KILL_SEC, Actions, log, not_executed
from synod.ocf.agent_link import AgentLink
from synod.ocf.link import Link
from synod.ocf.machine import JOIN_USEC, Lifecycle, State
from synod.ocf.protocol import (
    Effect,
    Event,
    Exit,
    Finished,
    PlainEffect,
    Reply,
    Request,
    Rest,
    Run,
    Status,
    Unhealthy,
)
from synod.ocf.saved import Saved

PACKET_BYTES: Final = 4096
REQUESTS: Final = {"reload": Request.RELOAD, "promote": Request.PROMOTE, "demote": Request.DEMOTE}
UNKNOWN_REQUEST: Final = "the runner does not know this request"
TERMINATING: Final = (signal.SIGTERM, signal.SIGINT)
_STUB_VARIABLES: Final = ("NOTIFY_SOCKET", "JOURNAL_STREAM", "SYNOD_ROOT")
_GREETING: Final = b"clone - \n"
"""Makes the monitor undo each SIGSTOP of this process (monitor/processes.py). It sends nothing in return."""
_PEER_SEC: Final = 1
"""How long a client may take to send. A stop of the resource waits meanwhile."""
_MARGIN_USEC: Final = (KILL_SEC + 4) * USEC_PER_SEC
"""systemd waits this much longer than an action may take, so that the runner can handle the timeout."""


def show(text: str, *, is_problem: bool) -> None:
    """Log a line, and make it the status text of the unit."""
    log(f"<3>{text}" if is_problem and "JOURNAL_STREAM" in os.environ else text)
    notify(f"STATUS={text}")


def line_of(saved: Saved, status: Status) -> str:
    """Return the line for the journal and for the status text."""
    agent = saved.agent
    place = f"{agent.file}:{agent.line}: " if status.is_problem else ""
    return f"{place}{agent.value}: {status.text}"


def reply_of(saved: Saved, reply: Reply) -> str:
    """Return the packet for a client of the control socket."""
    return f"{saved.agent.value}: {reply.problem}" if reply.problem else "ok"


def extension_of(machine: Lifecycle, now: Usec) -> str:
    """Return the notification that gives the unit's job the time for the current step, or ""."""
    if machine.state in (State.IDLE, State.MONITORING):
        return ""
    return f"EXTEND_TIMEOUT_USEC={max((machine.deadline or 0) - now, 0) + _MARGIN_USEC}"


@contextmanager
def short_address(path: Path) -> Iterator[str]:
    """Yield a name for a socket's path that fits into sockaddr_un, however long the unit's name is."""
    directory = os.open(path.parent, os.O_PATH)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


def _answer(client: socket.socket, text: str) -> None:
    with client, suppress(OSError):
        client.send(text.encode())


def _execute_with(argv: list[str], descriptors: tuple[int, ...], environment: dict[str, str]) -> None:
    """Execute a program with the numbers of these descriptors as further arguments. Raises OSError."""
    try:
        for one in descriptors:
            os.set_inheritable(one, True)
        signal.signal(
            signal.SIGXFSZ, signal.SIG_DFL
        )  # Python ignores it, and the actions would inherit that
        os.execve(argv[0], [*argv, *map(str, descriptors)], environment)  # noqa: S606
    finally:
        for one in descriptors:
            os.set_inheritable(one, False)


def _now() -> Usec:
    return Usec(time.monotonic_ns() // 1000)  # the clock of select() and of systemd's timeouts


class Runner:
    """Runs a resource until it has stopped, or until its stop has failed."""

    def __init__(
        self,
        unit: str,
        saved: Saved,
        paths: Paths,
        terminated: int,
        pipe: tuple[int, int] | None = None,
        *,
        is_managed: bool | None = None,
    ) -> None:
        """``terminated`` is a descriptor that becomes readable when the unit is to stop. It is not read."""
        self._unit = unit
        self._saved = saved
        self._paths = paths
        self._terminated = [terminated]
        self._machine = Lifecycle(
            saved.timing,
            is_managed=paths.member.exists() if is_managed is None else is_managed,
            node=saved.node,
            is_promotable=saved.is_promotable,
            notifies=saved.notifies,
            clone_max=saved.clone_max,
        )
        self._agent = AgentLink(paths.agent_socket, unit)
        self._monitor = Link(paths.monitor_socket, _GREETING)
        self._actions = Actions(saved, pipe)
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._clients: list[tuple[Request, socket.socket]] = []

    def wake(self, state: Rest, listener: int, stop: int) -> Exit:
        """Like run(), for a child of the stub of version 0.2.0, which closes ``stop`` at SIGTERM."""
        self._listener.close()
        self._listener = socket.socket(fileno=listener)
        self._terminated.append(stop)
        if state.view is None:
            return self.run(state)
        # A request that waits may follow from entries that the last runner has not seen.
        self._agent = agent = AgentLink(self._paths.agent_socket, self._unit, state.view)
        agent.send(state.report, _now())
        if agent.descriptor is not None:
            select.select([agent.descriptor], [], [], JOIN_USEC / USEC_PER_SEC)
        view = agent.take_view(_now())
        return self.run(replace(state, view=view))

    def run(self, first: Request | Rest) -> Exit:
        """Begin with START, ADOPT or STOP. Return the last effect. Raises OSError."""
        event: Event | None = first
        with self._listener, closing(self._agent), closing(self._monitor):
            while True:
                event = event or self._wait()
                effects = self._machine.step(event, _now())
                event = None
                for effect in effects:
                    if isinstance(effect, Exit):
                        return effect
                    event = self._execute(effect) or event
                if extension := extension_of(self._machine, _now()):
                    notify(extension)

    def _wait(self) -> Event:
        actions, agent, monitor = self._actions, self._agent, self._monitor
        if view := agent.take_view(_now()):
            return view
        listener = self._listener.fileno() if self._listener.getsockname() else None
        if listener is not None:  # the resource has started
            monitor.receive(_now())
        links = (agent.descriptor, monitor.descriptor)
        watched = (actions.output, actions.pidfd, *self._terminated, listener, *links)
        deadlines = (self._machine.deadline, agent.deadline, monitor.deadline)
        deadline = min((one for one in deadlines if one is not None), default=None)
        timeout = None if deadline is None else max(deadline - _now(), 0) / USEC_PER_SEC
        ready = select.select([one for one in watched if one is not None], [], [], timeout)[0]
        if actions.output in ready:
            actions.copy_output()
        if any(one in ready for one in self._terminated):
            self._terminated = []
            return Request.STOP
        if actions.pidfd in ready:
            return actions.finish()
        return self._accept() if listener in ready else Request.TICK

    def _accept(self) -> Request:
        client = self._listener.accept()[0]
        client.settimeout(_PEER_SEC)
        with suppress(OSError):
            if request := REQUESTS.get(client.recv(PACKET_BYTES).decode(errors="replace")):
                self._clients.append((request, client))
                return request
        _answer(client, UNKNOWN_REQUEST)
        return Request.TICK

    def _reply(self, request: Request, text: str) -> None:
        for asked, client in self._clients:
            if asked is request:
                _answer(client, text)
        self._clients = [pair for pair in self._clients if pair[0] is not request]

    def _execute(self, effect: Effect) -> Finished | None:
        match effect:
            case Run():
                return self._begin(effect)
            case PlainEffect.KILL:
                self._actions.kill()
            case PlainEffect.READY if not self._listener.getsockname():  # else the runner has restarted it
                handover.complete(self._unit, self._paths)
                with short_address(self._paths.resource_socket(self._unit)) as address:
                    Path(address).unlink(missing_ok=True)
                    self._listener.bind(address)
                self._listener.listen()
                if self._terminated and not (self._saved.is_promotable or self._saved.notifies):
                    self._become_stub()
                notify("READY=1")
            case Status(is_lasting=False):
                log(line_of(self._saved, effect))
            case Status():
                show(line_of(self._saved, effect), is_problem=effect.is_problem)
            case Unhealthy(problem):
                self._agent.report_failure(problem)
            case Report():
                self._agent.send(effect, _now())
            case Reply(request):
                self._reply(request, reply_of(self._saved, effect))
        return None

    def _become_stub(self) -> None:
        """Execute the stub, which reports the readiness. Return only if this runner has to stay."""
        actions = self._actions
        environment = {name: os.environ[name] for name in _STUB_VARIABLES if name in os.environ}
        environment["SYNOD_SECRETS"] = "\n".join(actions.secrets)
        # The exec would lose a signal that has been caught. One that comes later ends the process, and with
        # it the start; ExecStopPost= then stops the resource.
        handlers = {number: signal.signal(number, signal.SIG_DFL) for number in TERMINATING}
        try:
            # The stub keeps the file open, so that it can stop the resource even if somebody removes it.
            with self._paths.resource_saved(self._unit).open("rb") as file:
                descriptors = (file.fileno(), actions.output, actions.writer, self._listener.fileno())
                if not select.select(self._terminated, [], [], 0)[0]:
                    _execute_with(
                        [str(self._paths.stub_program), "ocf", self._unit], descriptors, environment
                    )
        except OSError as error:
            log(f"The runner stays, because it cannot execute its stub: {error}")
        for number, handler in handlers.items():
            signal.signal(number, handler)

    def _begin(self, run: Run) -> Finished | None:
        try:
            self._actions.begin(run)
        except OSError as error:
            if error.filename is None:
                raise  # the action may have begun; systemd ends it, and ExecStopPost= stops the resource
            return not_executed(self._saved, error.strerror)
        return None
