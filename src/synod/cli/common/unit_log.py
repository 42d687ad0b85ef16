# SPDX-License-Identifier: LGPL-2.1-or-later
"""The journal entries of a unit on any node, and the few of them that explain its last failure.

The entries are fetched when somebody asks, and never enter the replicated log.
Source: systemd.journal-fields(7), and the catalog entries of PID 1 for an ended process and a failed unit.
"""

import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, Self

from synod.api import methods
from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.dates import local_time
from synod.api.parameters import NoParams, UnitLogParams, UnitParams
from synod.api.replies import UnitDetails
from synod.base.errors import NotPermittedError, SynodError
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_SEC, Usec
from synod.cli.common.client import query
from synod.cli.common.journals import read_entries
from synod.cli.common.options import Session

ABSENT: Final = ("lost", "fenced", "off", "left")
"""A request to a node in these states would only time out."""
SEARCHED_LINES: Final = 300
"""How far back a failure is searched. Each later attempt that PID 1 refuses adds three lines."""
CAUSE_LINES: Final = 10
"""As many of the unit's own lines as systemctl status shows."""
CAUSES_MAX: Final = 3
"""The most failures that are shown. Those on further nodes are usually alike."""
CAUSE_USEC: Final = Usec(3 * USEC_PER_SEC)
"""How long a status waits for the journal of a node."""
FAILURE_WAIT_SEC: Final = 0.7
"""How long to wait for a unit's failure to be recorded. Not every failed job has a failed unit."""
POLL_SEC: Final = 0.1
_REQUIREMENTS: Final = ("Requires", "RequiresAny", "BindsTo", "Requisite")
_WARNING: Final = 4
"""The priority in syslog(3)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """An entry of a node's journal."""

    node: str
    usec: int
    """Microseconds since 1970, on the node's clock."""
    cursor: str
    program: str
    pid: str
    message: str
    priority: int
    invocation: str
    """The run of the unit that has written the entry, or that it is about; empty if that is unknown."""
    exit_status: str
    """Set if PID 1 reports the end of a process: its exit status or signal, as a number."""
    result: str
    """Set if PID 1 reports the failure of the unit, as in ``exit-code``."""
    message_id: str = ""
    is_from_check: bool = False
    """Whether the entry is from or about the service that runs the unit's health check."""

    @classmethod
    def from_data(cls, node: str, data: Mapping[str, Any]) -> Self:
        """Convert an object of ``journalctl --output=json``. Raises BadReplyError."""
        try:
            fields = {name: _text(value) for name, value in data.items()}
            usec, priority = int(fields["__REALTIME_TIMESTAMP"]), fields.get("PRIORITY", "")
            local_time(usec)
            is_managers = fields.get("_PID") == "1"
            subject = fields.get("UNIT" if is_managers else "_SYSTEMD_UNIT", "")
            is_from_check = subject.startswith("synod-health@")
            invocation = fields.get("INVOCATION_ID") or fields.get("_SYSTEMD_INVOCATION_ID", "")
            return cls(
                node=node,
                usec=usec,
                cursor=fields["__CURSOR"],
                program=fields.get("SYSLOG_IDENTIFIER") or fields.get("_COMM", "unknown"),
                pid=fields.get("_PID", ""),
                message=fields.get("MESSAGE", ""),
                priority=int(priority) if priority in list("01234567") else 6,
                invocation="" if is_from_check else invocation,
                exit_status=fields.get("EXIT_STATUS", "") if is_managers else "",
                result=fields.get("UNIT_RESULT", "") if is_managers else "",
                message_id=fields.get("MESSAGE_ID", ""),
                is_from_check=is_from_check,
            )
        except (KeyError, ValueError, TypeError):
            raise BadReplyError(BAD_REPLY) from None

    @property
    def line(self) -> str:
        """The entry as journalctl prints it by default."""
        source = f"{self.program}[{self.pid}]" if self.pid else self.program
        return f"{local_time(self.usec):%b %d %T} {self.node} {source}: {self.message}"

    @property
    def like(self) -> str:
        """The state in whose colour Output.line() prints the entry."""
        return "error" if self.priority < _WARNING else "warning" if self.priority == _WARNING else ""


def _text(value: Any) -> str:
    """Decode a field: text, bytes as numbers, a list of the values of a repeated field, or null."""
    if value is None:
        return "[more than 4096 bytes; see journalctl on that node]"
    if not isinstance(value, list):
        return str(value)
    if all(isinstance(one, int) for one in value):
        return bytes(value).decode(errors="replace")
    return _text(value[0])


def read_unit_log(session: Session, params: UnitLogParams) -> list[Entry]:
    """Return the entries of a unit on a node, the oldest first. Raises SynodError. Threads may call it."""
    journal = read_entries(session, methods.UNIT_LOG, params)
    return [Entry.from_data(params["node"], one) for one in journal.entries]


def without_noise(entries: Sequence[Entry]) -> list[Entry]:
    """Omit PID 1's lines about the health check, and those by which other nodes say where the unit runs."""
    others = (one for one in entries if one.message_id != MessageId.UNIT_PLACEMENT)
    return [one for one in others if not (one.is_from_check and one.pid == "1")]


def last_failure(entries: Sequence[Entry]) -> list[Entry]:
    """Select the last lines of the last run that has failed, its exit status, and its result.

    A start that the start limit refuses begins no new run, so it displaces nothing. If a health check has
    failed since, select the lines up to that. If nothing has failed, select the last lines.
    """
    for end in reversed(range(len(entries))):
        if entries[end].result:
            break
        if entries[end].is_from_check and entries[end].priority <= _WARNING:
            return list(entries[: end + 1][-CAUSE_LINES:])
    run = next((one.invocation for one in reversed(entries) if one.result), "")
    if not run:
        return list(entries[-CAUSE_LINES:])
    end = next(place for place, one in enumerate(entries) if one.result and one.invocation == run)
    before = entries[:end]
    begin = max((place for place, one in enumerate(before, 1) if one.invocation not in ("", run)), default=0)
    own = [one for one in before[begin:] if one.pid != "1"][-CAUSE_LINES:]
    exits = [one for one in before[begin:] if one.exit_status not in ("", "0")][:1]
    return [*sorted([*own, *exits], key=lambda one: one.usec), entries[end]]


def print_causes(unit: str, write: Callable[[str], None], details: UnitDetails | None = None) -> None:
    """Write why a unit has failed or, if it has not and is not active, why its requirements have.

    ``details`` is the reply to ``show``, if the caller has it. This raises no SynodError, because it only
    adds to another answer.
    """
    for line in _causes(unit, details).lines:
        write(line)


def print_new_causes(unit: str, write: Callable[[str], None], since_usec: int) -> None:
    """Write why a job has failed that was requested at ``since_usec``, in microseconds since 1970.

    Its result can arrive before the unit's failure is recorded, so an older failure is written only after a
    wait. A node's clock that is behind costs no more than that wait.
    """
    deadline = time.monotonic() + FAILURE_WAIT_SEC
    while (found := _causes(unit)).latest_usec < since_usec and time.monotonic() < deadline:
        time.sleep(POLL_SEC)
    for line in found.lines:
        write(line)


@dataclass(slots=True)
class _Causes:
    lines: list[str]
    latest_usec: int = 0
    """The time of the last entry among the lines."""


def _causes(unit: str, details: UnitDetails | None = None) -> _Causes:
    found = _Causes([])
    with suppress(SynodError):
        details = details or query(methods.SHOW, UnitParams(unit=unit), CAUSE_USEC)
        failures = _failures(details)
        if not failures and all(one["state"] != "active" for one in details["instances"]):
            for other in _failed_requirements(unit)[:CAUSES_MAX]:
                failures += _failures(query(methods.SHOW, UnitParams(unit=other), CAUSE_USEC))
        for failed, node in failures[:CAUSES_MAX]:
            params = UnitLogParams(node=node, unit=failed, lines=SEARCHED_LINES)
            try:
                entries = without_noise(read_unit_log(Session(timeout_usec=CAUSE_USEC), params))
            except NotPermittedError:
                found.lines.append(f"To see the journal of the failure, run: sudo synodctl status {unit}")
                break
            except SynodError as error:
                found.lines += ["", f"Cannot read the journal of {failed} on {node}: {error}."]
            else:
                cause = last_failure(entries)
                found.lines += ["", f"Last failure of {failed} on {node}:", *(one.line for one in cause)]
                found.latest_usec = max([found.latest_usec, *(one.usec for one in cause)])
    return found


def _failures(details: UnitDetails) -> list[tuple[str, str]]:
    """Return the unit with each node on which it has failed, the latest first."""
    nodes = {node for node, count in details["failures"].items() if count}
    nodes |= {one["node"] for one in details["instances"] if one["state"] == "failed"}
    latest = details["failure"]["node"] if details["failure"] is not None else ""
    return [(details["unit"], node) for node in sorted(nodes, key=lambda node: (node != latest, node))]


def _failed_requirements(unit: str) -> list[str]:
    rows = {row["unit"]: row for row in query(methods.LIST_DEPENDENCIES, NoParams(), CAUSE_USEC)}
    reached = [unit] if unit in rows else []
    for name in reached:  # which grows
        for key in _REQUIREMENTS:
            others = rows[name]["dependencies"].get(key, ())
            reached += [one for one in others if one in rows and one not in reached]
    return [name for name in reached[1:] if rows[name]["failed"]]
