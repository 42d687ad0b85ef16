# SPDX-License-Identifier: LGPL-2.1-or-later
"""Drives the life cycle of an OCF resource from the end of its start to the end of its stop.

This is ocf/runner.py with a stub in place of the runner's own system calls. The stub also removes the
resource's files, so a monitor that comes late cannot remove those of the unit's next run.
"""

from synod.early.agent_call import report_failed_check
from synod.host.paths import Paths
from synod.monitor.stub import REPORT_SEC, Ended, Stub, now
from synod.ocf import saved
from synod.ocf.actions import command_of, not_executed
from synod.ocf.machine import Lifecycle
from synod.ocf.protocol import (
    Effect,
    Event,
    Exit,
    Finished,
    PlainEffect,
    Reply,
    Request,
    Run,
    Status,
    Unhealthy,
)
from synod.ocf.runner import REQUESTS, UNKNOWN_REQUEST, extension_of, line_of, reply_of


class Resource:
    """A resource that has neither roles nor notifications, and whose runner has started it."""

    def __init__(self, stub: Stub, unit: str, text: str, paths: Paths) -> None:
        """``text`` is the content of the file of ocf/saved.py. Raises ConfigError."""
        self._stub, self._unit, self._paths = stub, unit, paths
        self._saved = saved.parse(text, paths.resource_files(unit).saved)
        self._machine = Lifecycle(
            self._saved.timing,
            is_managed=paths.member.exists(),
            node=self._saved.node,
            clone_max=self._saved.clone_max,
        )
        self._unfinished = 0
        """The number of actions whose end the stub has yet to report. Only the last can still matter."""
        self._is_killed = False

    def serve(self) -> None:
        """Return when the resource has stopped, or its stop has failed. Raises GoneError."""
        event: Event = Request.RESUME
        while True:
            for effect in self._machine.step(event, now()):
                self._execute(effect)
                if isinstance(effect, Exit):
                    return
            if extension := extension_of(self._machine, now()):
                self._stub.notify(extension)
            event = self._wait()

    def _wait(self) -> Event:
        if self._unfinished and not self._is_killed:
            words: list[str] | None = self._stub.receive_or_kill(
                self._machine.deadline, self._unit, self._unit
            )[0]
        else:
            words = self._stub.receive(self._machine.deadline)
        match words:
            case ["stop"]:
                return Request.STOP
            case ["request", word] if word in REQUESTS:
                return REQUESTS[word]
            case ["request", _]:
                self._stub.reply(UNKNOWN_REQUEST)
            case ["ended", *_]:
                self._unfinished -= 1
                if not self._unfinished and not self._is_killed:
                    ended = Ended.parse(words)
                    if ended.error:
                        return not_executed(self._saved, ended.error)
                    return Finished(ended.code, ended.text.strip())
        return Request.TICK

    def _execute(self, effect: Effect) -> None:
        stub, paths, unit = self._stub, self._paths, self._unit
        match effect:
            case Run():
                argv, environment = command_of(self._saved, effect, stub.pid)
                stub.run(argv, effect.timeout_usec, environment, is_ending=effect.is_ending)
                self._unfinished, self._is_killed = self._unfinished + 1, False
            case PlainEffect.KILL:
                stub.kill()
                self._is_killed = True
            case Status():
                line = line_of(self._saved, effect)
                stub.log(f"<3>{line}" if effect.is_problem else line)
                if effect.is_lasting:
                    stub.notify(f"STATUS={line}")
            case Unhealthy(problem):
                report_failed_check(unit, problem, REPORT_SEC)
            case Reply():
                stub.reply(reply_of(self._saved, effect))
            case Exit(status, is_stopped):
                files = paths.resource_files(unit)
                stub.exit(status, [files.socket, *([files.saved, files.directory] * is_stopped)])
