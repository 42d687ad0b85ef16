# SPDX-License-Identifier: LGPL-2.1-or-later
"""The file in memory that the runner of a clone leaves to libexec/synod-clone-stub, and to its successor.

It has these fields, with a NUL between them:

    the state, in JSON          for the next runner, which may be of a later release
    the request "ocf-report"    empty outside of a cluster
    the agent's last view       any other line is work for a runner, and so is the end of the stream
    a wait status               any other end of the monitor action is work for a runner
    three numbers of seconds    until the next monitor action, between two of them, and its timeout
    the command                 the number of its arguments, the arguments, and its environment

A runner empties the file before it does anything. So the stub knows whether it may start another one in
place of a runner that has failed, and no runner ever continues from an outdated state.
"""

import json
import math
import os
from collections.abc import Sequence
from dataclasses import asdict, replace

from synod.base.ocf import parse_report, parse_view
from synod.base.usec import USEC_PER_SEC, Usec
from synod.ocf.actions import command_of, not_executed
from synod.ocf.protocol import Finished, Rest, Run, Status
from synod.ocf.saved import Saved


def write(file: int, saved: Saved, rest: Rest, monitor: Run, lines: tuple[bytes, bytes], now: Usec) -> None:
    """Fill the empty file. ``lines`` are the request and the view. Raises OSError."""
    argv, environment = command_of(saved, monitor, os.getppid())
    interval = rest.interval_usec or math.inf
    spans = (max(rest.monitored_at + interval - now, 0), interval, monitor.timeout_usec)
    words = (rest.code << 8, *(one / USEC_PER_SEC for one in spans), len(argv), *argv)
    variables = (f"{name}={value}" for name, value in environment.items())
    fields: list[str | bytes] = [json.dumps(asdict(rest)), *lines, *map(str, words), *variables]
    data = b"\0".join(map(os.fsencode, fields))
    if os.pwrite(file, data, 0) != len(data):
        os.ftruncate(file, 0)
        raise OSError("out of memory")


def read(file: int, saved: Saved, ended: Sequence[str]) -> Rest:
    """Return the state. ``ended`` is empty, or the wait status, errno and reason of a monitor action."""
    data = json.loads(os.pread(file, os.fstat(file).st_size, 0).partition(b"\0")[0])
    rest = Rest(
        report=parse_report(data["report"]),
        view=data["view"] and parse_view(data["view"]),
        shown=Status(**data["shown"]),
        code=data["code"],
        monitored_at=data["monitored_at"],
        interval_usec=data["interval_usec"],
    )
    if not ended:
        return rest
    status, errno, reason = ended
    if errno:
        return replace(rest, result=not_executed(saved, os.strerror(int(errno))))
    code = os.waitstatus_to_exitcode(int(status)) if status else None
    return replace(rest, result=Finished(code, os.fsencode(reason).decode(errors="replace").strip()))
