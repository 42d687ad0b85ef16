# SPDX-License-Identifier: LGPL-2.1-or-later
"""The program of synod-ocf@.service(8).

Usage:
    synod-ocf run UNIT      start the resource, monitor it, and stop it at SIGTERM
    synod-ocf reload UNIT   have the runner reload the resource
    synod-ocf stop UNIT     stop a resource that its runner has left behind
"""

import os
import select
import signal
import socket
import sys
from contextlib import suppress
from typing import Final

from synod.base.errors import ConfigError
from synod.base.exits import ExitStatus
from synod.base.ids import is_unit_name
from synod.config.ocf import is_resource
from synod.host.paths import Paths
from synod.ocf import saved
from synod.ocf.actions import log
from synod.ocf.machine import GENERIC_ERROR, NOT_CONFIGURED, NOT_INSTALLED, SUCCESS, Request
from synod.ocf.runner import PACKET_BYTES, Runner, short_address, show

USAGE: Final = "usage: synod-ocf run|reload|stop synod-ocf@NAME.service; see synod-ocf@.service(8)"


def main() -> int:
    """Run the command line, and return the exit status of the man page."""
    match sys.argv[1:]:
        case ["run" | "reload" | "stop" as verb, unit] if is_unit_name(unit) and is_resource(unit):
            paths = Paths.from_environment()
        case _:
            log(USAGE)
            return ExitStatus.USAGE
    try:
        if verb == "reload":
            return _reload(unit, paths)
        return (_run if verb == "run" else _stop)(unit, paths, _catch_termination())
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
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: None)
    return reader


def _run(unit: str, paths: Paths, terminated: int) -> int:
    if status := _stop(unit, paths, terminated):
        log(f"The previous run has not stopped. To start anyway, remove {paths.resource_saved(unit)}")
        return status
    if select.select([terminated], [], [], 0)[0]:
        return SUCCESS
    resource = saved.configure(unit, paths, os.environ)
    if not saved.is_installed(resource.agent, paths):
        agent = resource.agent
        show(f"{agent.file}:{agent.line}: {agent.value} {saved.NOT_INSTALLED_TEXT}", is_problem=True)
        return NOT_INSTALLED
    saved.write(paths.resource_saved(unit), resource)
    return _drive(Runner(unit, resource, paths, terminated), Request.START, unit, paths)


def _stop(unit: str, paths: Paths, terminated: int) -> int:
    resource = saved.read(paths.resource_saved(unit))
    if resource is None:
        return SUCCESS
    return _drive(Runner(unit, resource, paths, terminated), Request.STOP, unit, paths)


def _drive(runner: Runner, first: Request, unit: str, paths: Paths) -> int:
    end = runner.run(first)
    paths.resource_socket(unit).unlink(missing_ok=True)
    if end.is_stopped:
        paths.resource_saved(unit).unlink(missing_ok=True)
        with suppress(OSError):
            paths.resource_saved(unit).parent.rmdir()
    return end.status


def _reload(unit: str, paths: Paths) -> int:
    """Wait without a timeout: the runner's actions have one, and so has the job."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as runner:
        with short_address(paths.resource_socket(unit)) as address:
            runner.connect(address)
        runner.send(b"reload")
        reply = runner.recv(PACKET_BYTES).decode(errors="replace")
    if reply == "ok":
        return SUCCESS
    log(reply or "The resource was stopped during its reload.")
    return GENERIC_ERROR
