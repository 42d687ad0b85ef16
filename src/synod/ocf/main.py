# SPDX-License-Identifier: LGPL-2.1-or-later
"""The program of synod-ocf@.service(8).

Usage:
    synod-ocf run UNIT      start the resource, have it monitored, and stop it at SIGTERM
    synod-ocf finish UNIT SAVED OUTPUT WRITER
                            stop the resource of a stub that has no monitor; the numbers are its descriptors
    synod-ocf wake UNIT SAVED OUTPUT WRITER LISTENER REST STOP [STATUS ERRNO REASON]
                            continue for a stub of version 0.2.0, perhaps with the end of its monitor action
    synod-ocf reload UNIT   have the runner reload the resource
    synod-ocf stop UNIT     stop a resource that its runner has left behind
    synod-ocf repeat UNIT   repeat the failed stop of a resource, and the failed demotion of its role
    synod-ocf promote ROLE  have the runner promote its instance; ROLE is a synod-ocf-promoted@ unit
    synod-ocf demote ROLE   have the runner demote it
"""

import json
import os
import select
import signal
import sys
from contextlib import suppress
from typing import Final

from synod.base.errors import ConfigError
from synod.base.exits import ExitStatus
from synod.base.ids import is_unit_name
from synod.base.ocf import parse_report, parse_view
from synod.config.ocf import is_resource, is_role, role_of
from synod.early.standard_streams import ensure_standard_streams
from synod.host.paths import Paths
from synod.ocf import handover, requests, saved
from synod.ocf.actions import log, not_executed
from synod.ocf.protocol import (
    GENERIC_ERROR,
    NOT_CONFIGURED,
    NOT_INSTALLED,
    SUCCESS,
    Exit,
    Finished,
    Request,
    Rest,
)
from synod.ocf.runner import TERMINATING, Runner, show

USAGE: Final = "usage: synod-ocf run|reload|stop|repeat|promote|demote UNIT; see synod-ocf@.service(8)"
_UNIT_VERBS: Final = ("run", "reload", "stop", "repeat")
_REQUESTS: Final = {"reload": requests.reload, "promote": requests.promote, "demote": requests.demote}


def main() -> int:
    """Run the command line, and return the exit status of the man page."""
    ensure_standard_streams()
    match sys.argv[1:]:
        case [verb, unit] if verb in _UNIT_VERBS and is_unit_name(unit) and is_resource(unit):
            paths = Paths.from_environment()
        case ["promote" | "demote" as verb, unit] if is_unit_name(unit) and is_role(unit):
            paths = Paths.from_environment()
        case ["finish" as verb, unit, *numbers] if len(numbers) == 3 and all(map(str.isdecimal, numbers)):
            paths = Paths.from_environment()
        case ["wake" as verb, unit, *words] if len(words) in (6, 9) and all(map(str.isdecimal, words[:6])):
            paths = Paths.from_environment()
        case _:
            log(USAGE)
            return ExitStatus.USAGE
    try:
        if verb in _REQUESTS:
            return _REQUESTS[verb](unit, paths)
        return _COMMANDS[verb](unit, paths, _catch_termination())
    except ConfigError as error:
        show(str(error), is_problem=True)
        return NOT_CONFIGURED
    except OSError as error:
        show(f"cannot {verb} {unit}: {error}", is_problem=True)
        return GENERIC_ERROR


def _catch_termination() -> int:
    """Return a descriptor that becomes readable at SIGTERM or SIGINT."""
    reader, writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(writer)
    for number in TERMINATING:
        signal.signal(number, lambda *_: None)
    return reader


def _run(unit: str, paths: Paths, terminated: int) -> int:
    if status := _stop(unit, paths, terminated):
        log(f"The last run has not stopped. Stop it by hand, then run: synodctl reset-failed --force {unit}")
        return status
    if select.select([terminated], [], [], 0)[0]:
        return SUCCESS
    resource = saved.configure(unit, paths, os.environ)
    if not saved.is_installed(resource.agent, paths):
        agent = resource.agent
        show(f"{agent.file}:{agent.line}: {agent.value} {saved.NOT_INSTALLED_TEXT}", is_problem=True)
        return NOT_INSTALLED
    saved.write(paths.resource_saved(unit), resource)
    return _end(Runner(unit, resource, paths, terminated).run(handover.begin(unit, paths)), unit, paths)


def _stop(unit: str, paths: Paths, terminated: int) -> int:
    resource = saved.read(paths.resource_saved(unit))
    if resource is None:
        return SUCCESS
    return _end(Runner(unit, resource, paths, terminated).run(Request.STOP), unit, paths)


def _inherit(unit: str, paths: Paths, numbers: list[str]) -> tuple[saved.Saved, list[int]]:
    """Take the descriptors of a stub. Return the resource from the first, and the others."""
    file, *others = map(int, numbers)
    for one in (file, *others):
        os.set_inheritable(one, False)
    return saved.parse(os.pread(file, os.fstat(file).st_size, 0), paths.resource_saved(unit)), others


def _finish(unit: str, paths: Paths, terminated: int) -> int:
    resource, (output, writer) = _inherit(unit, paths, sys.argv[3:])
    return _end(Runner(unit, resource, paths, terminated, (output, writer)).run(Request.STOP), unit, paths)


def _wake(unit: str, paths: Paths, terminated: int) -> int:
    """Take over a resource with roles or notifications that version 0.2.0 has started, until its stop.

    Its main process is a stub, which starts this runner at the first event, and passes on its exit status.
    """
    resource, (output, writer, listener, file, stop) = _inherit(unit, paths, sys.argv[3:9])
    data = json.loads(os.pread(file, os.fstat(file).st_size, 0).partition(b"\0")[0])
    view, result = data["view"] and parse_view(data["view"]), None
    if ended := sys.argv[9:]:
        status, errno, reason = ended
        code = os.waitstatus_to_exitcode(int(status)) if status else None
        text = os.fsencode(reason).decode(errors="replace").strip()
        result = not_executed(resource, os.strerror(int(errno))) if errno else Finished(code, text)
    state = Rest(report=parse_report(data["report"]), view=view, code=data["code"], result=result)
    runner = Runner(unit, resource, paths, terminated, (output, writer), is_managed=view is not None)
    os.ftruncate(file, 0)  # else the stub would start another runner from this state, which is soon outdated
    return _end(runner.wake(state, listener, stop), unit, paths)


def _repeat(unit: str, paths: Paths, terminated: int) -> int:
    """Act in place of the ExecStopPost= of those units that are down. synod-ocf-stop@ keeps them down."""
    resource, role = saved.read(paths.resource_saved(unit)), role_of(unit)
    if resource is not None and requests.is_down(unit):
        if resource.is_confined:  # a monitor outside of the sandbox could miss the resource
            log(f"{unit} has a sandbox. Stop it by hand, then run: synodctl reset-failed --force {unit}")
            return GENERIC_ERROR
        if status := _stop(unit, paths, terminated):
            return status
    if paths.resource_saved(role).exists() and requests.is_down(role):
        return requests.demote(role, paths)
    return SUCCESS


def _end(end: Exit, unit: str, paths: Paths) -> int:
    paths.resource_socket(unit).unlink(missing_ok=True)
    if end.is_stopped:
        paths.resource_saved(unit).unlink(missing_ok=True)
        with suppress(OSError):
            paths.resource_saved(unit).parent.rmdir()
    return end.status


_COMMANDS: Final = {"run": _run, "stop": _stop, "finish": _finish, "wake": _wake, "repeat": _repeat}
