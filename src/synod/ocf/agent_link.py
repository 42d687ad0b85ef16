# SPDX-License-Identifier: LGPL-2.1-or-later
"""A runner's connection to the agent of its node; agent/api/ocf.py is the other end."""

import json
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final

from synod.base.ocf import Report, View, parse_view
from synod.base.usec import Usec
from synod.early.agent_call import encode_request, report_failed_check
from synod.early.unit_names import split_name
from synod.ocf.link import Link

_REPLY_SEC: Final = 1
"""How long the agent may take for a report of a failure. A stop of the resource waits meanwhile."""


class AgentLink(Link):
    """Sends reports, and receives views. The agent commits the last report even after close()."""

    def __init__(self, path: Path, unit: str, view: View | None = None) -> None:
        """``view`` is the last one of an earlier runner."""
        super().__init__(path)
        self._unit = unit
        self._view = view
        self._taken: View | None = None

    def send(self, report: Report, now: Usec) -> None:
        """Replace the report, without blocking."""
        resource = split_name(self._unit).instance
        self._connect(encode_request("ocf-report", {"resource": resource, "report": asdict(report)}), now)

    def take_view(self, now: Usec) -> View | None:
        """Return the newest view if it has changed, without blocking. Without an agent it is not current."""
        if lines := self.receive(now):
            try:
                self._view = parse_view(json.loads(lines[-1]))
            except KeyError:  # the final reply of a degraded agent is no view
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
        super()._lose(now)
        self._view = replace(self._view or View(), is_current=False)
