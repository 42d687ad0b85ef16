# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts synod-event@KIND.service for an event, and waits for its end (synod-event@.service(8)).

This runs in synod-hooks.service, as an ordinary reader of events. So no hook can delay the agent.
"""

import os
import re
import subprocess
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError, UsageError
from synod.cli.common.output import Output, clean
from synod.model.events.records import UNKNOWN_LEADER, Event, parse_cursor

TEMPLATE: Final = "synod-event@.service"


class Hooks:
    """Runs one hook at a time, because all instances read the same environment file."""

    def __init__(self, output: Output) -> None:
        """Raises UsageError outside synod-hooks.service."""
        directory = Path(os.environ.get("RUNTIME_DIRECTORY", ""))
        if directory.name != "synod-hooks":
            raise UsageError("only a service may run the hooks; try: systemctl enable --now synod-hooks")
        self._output = output
        self._file = directory / "environment"

    def select(self, events: list[Event]) -> list[Event]:
        """Return the events that have a hook. Raises SynodError if PID 1 cannot be asked."""
        kinds = set(filter(_has_hook, {event.kind for event in events}))
        return [event for event in events if event.kind in kinds]

    def run(self, event: Event, local_node: str) -> None:
        """Run an event's hook, for at most its TimeoutStartSec=. A failure is only reported."""
        self._file.write_text(environment(event, local_node), encoding="utf-8")
        if _systemctl("start", _unit(event.kind)).returncode:
            self._output.note(f"{_unit(event.kind)} has failed, and is not repeated, for: {event.text}")


def environment(event: Event, local_node: str) -> str:
    """Return the variables of a hook in the syntax of EnvironmentFile=; see systemd.exec(5)."""
    leader = parse_cursor(event.cursor).leader
    values = {f"SYNOD_EVENT_{name.upper()}": str(value) for name, value in event.as_data().items()}
    values |= {"SYNOD_LOCAL_NODE": local_node, "SYNOD_LEADER": "" if leader == UNKNOWN_LEADER else leader}
    quoted = {name: re.sub(r'[\\"$`]', r"\\\g<0>", clean(value)) for name, value in values.items()}
    return "".join(f'{name}="{value}"\n' for name, value in quoted.items())


def _unit(kind: str) -> str:
    return TEMPLATE.replace("@", f"@{kind}")


def _has_hook(kind: str) -> bool:
    """Whether an instance has more than the template's command. A large takeover has thousands of events."""
    shown = _systemctl("show", "--value", "--property=ExecStart", _unit(kind))
    if shown.returncode:
        raise SynodError(f"cannot query {_unit(kind)}: {shown.stderr.strip()}")
    return any(line and "argv[]=/bin/true ;" not in line for line in shown.stdout.splitlines())


def _systemctl(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(("/bin/systemctl", *words), capture_output=True, errors="replace", check=False)
