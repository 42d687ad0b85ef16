# SPDX-License-Identifier: LGPL-2.1-or-later
"""A runner's connection to the agent of its node; agent/api/ocf.py is the other end."""

import json
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final

from synod.base.ocf import Report, View, parse_view
from synod.base.usec import USEC_PER_SEC, Usec
from synod.early.agent_call import Connection, encode_request, report_failed_check
from synod.early.unit_names import split_name

RECONNECT_USEC: Final = USEC_PER_SEC // 2
_REPLY_SEC: Final = 1
"""How long the agent may take for a report of a failure. A stop of the resource waits meanwhile."""


class AgentLink:
    """Sends each Report on a new connection, and repeats the last one to the next agent."""

    def __init__(self, path: Path, unit: str, view: View | None = None) -> None:
        """``view`` is the last one of an earlier runner."""
        self._path = path
        self._unit = unit
        self._connection: Connection | None = None
        self._report = Report()
        self._view = view
        self._taken: View | None = None
        self.deadline: Usec | None = None
        """When take_view() connects again."""

    @property
    def descriptor(self) -> int | None:
        """The descriptor that becomes readable when take_view() has work."""
        return None if self._connection is None else self._connection.fileno()

    def close(self) -> None:
        """Disconnect. The agent still commits the last report."""
        if self._connection is not None:
            self._connection.close()
        self._connection, self.deadline = None, None

    def send(self, report: Report, now: Usec) -> None:
        """Replace the report, without blocking."""
        self.close()
        self._report = report
        request = encode_request(
            "ocf-report", {"resource": split_name(self._unit).instance, "report": asdict(report)}
        )
        try:
            self._connection = Connection(request, 0, str(self._path))
        except OSError:
            self._lose(now)

    def take_view(self, now: Usec) -> View | None:
        """Return the newest view if it has changed, without blocking. Without an agent it is not current."""
        if self.deadline is not None and self.deadline <= now:
            self.send(self._report, now)
        if self._connection is not None:
            try:
                if lines := self._connection.receive():
                    self._view = parse_view(json.loads(lines[-1]))
            except BlockingIOError:
                pass
            except (OSError, KeyError):  # the final reply of a degraded agent is no view
                self._lose(now)
        if self._view == self._taken:
            return None
        self._taken = self._view
        return self._view

    def report_failure(self, problem: str) -> None:
        """Have the agent recover the unit. If it does not, the next failed monitor repeats the report.

        An exit would stop the resource before the units that require it, and even during a pause.
        """
        report_failed_check(self._unit, problem, _REPLY_SEC, str(self._path))

    def _lose(self, now: Usec) -> None:
        self.close()
        self._view = replace(self._view or View(), is_current=False)
        self.deadline = Usec(now + RECONNECT_USEC)
