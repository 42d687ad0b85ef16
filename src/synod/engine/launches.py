# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl start --wait``: of what runs everywhere it is over when each node has said how it went.

An instance that is inactive again without a deed (``deeds``) may have lacked something there, or have ended
while no agent looked: the outcome is unknown, not a failure. The start of what requires it does fail.
"""

from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import NEVER
from synod.engine.desk import Desk
from synod.engine.lobby import Lobby
from synod.engine.prospect import Prospect, Verdict
from synod.engine.readiness import Readiness
from synod.engine.requests import Want
from synod.engine.verdict import FAILURE_USEC, Judge
from synod.engine.waiting import Waiting
from synod.model.rows import Row, barred


class Launches:
    """Answers synodctl start, and tells an await when no instance is coming."""

    def __init__(self, desk: Desk, readiness: Readiness, judge: Judge, lobby: Lobby) -> None:
        self._desk = desk
        self._readiness = readiness
        self._judge = judge
        self._lobby = lobby

    def look_at(self, one: Waiting, verdict: Verdict) -> None:
        """End the wait for a start that is not hopeless, or say what it is for."""
        row = self._desk.row(one.unit)
        missing = self._missing(row)
        if missing and all(map(row.is_done_on, missing)):
            self._lobby.end(one, ExitStatus.SUCCESS, _deeds(row, missing))
        elif self.is_over(one):
            self._end(one, row, [name for name in missing if not row.is_done_on(name)])
        elif verdict.prospect is Prospect.WAITING:
            self._lobby.show(one, verdict.text)
        elif missing:
            self._lobby.show(one, f"{one.unit} is not up on {', '.join(missing)} yet")
        else:
            self._lobby.end(one, ExitStatus.SUCCESS, "")

    def _missing(self, row: Row) -> list[NodeName]:
        """List the nodes without the instance that is wanted there; none for an exclusive unit."""
        if row.spec is None or row.spec.is_exclusive:
            return []
        holders, nodes = self._readiness.holders(row.unit), self._desk.state.nodes
        return [
            name
            for name in sorted(row.reports)
            if nodes[name].may_be_granted and not barred(row.spec, nodes[name]) and name not in holders
        ]

    def is_over(self, one: Waiting) -> bool:
        """Whether no further instance will come up. An end has to stand: it may be of the run before."""
        row, now = self._desk.row(one.unit), self._desk.now
        missing = self._missing(row)
        have_ended = bool(missing) and all(map(row.has_ended_on, missing))
        if not have_ended or self._judge.hindrance(one.unit) is not None or self._judge.has_rival(one.unit):
            one.ended_at = NEVER
            return False
        one.ended_at = one.ended_at or now
        return one.ended_at + FAILURE_USEC <= now

    def is_stalled(self, one: Waiting, verdict: Verdict) -> bool:
        """Whether a provider has ended on all nodes without serving; that has to stand, too."""
        is_own = verdict.stalled == one.unit and not isinstance(one.request, Want)  # which is about to start
        one.stalled_at = (one.stalled_at or self._desk.now) if verdict.stalled and not is_own else NEVER
        return one.stalled_at != NEVER and one.stalled_at + FAILURE_USEC <= self._desk.now

    def _end(self, one: Waiting, row: Row, missing: list[NodeName]) -> None:
        """Say what has become of the instances that are not up."""
        if failed := [name for name in missing if row.observed[name] == "failed"]:
            text = f"{one.unit} has failed on {', '.join(failed)}; the journal there says why"
            self._lobby.end(one, ExitStatus.FAILURE, text)
        else:
            text = f"{one.unit} is inactive on {', '.join(missing)}; the journal there says whether it ran"
            self._lobby.end(one, ExitStatus.OUTCOME_UNKNOWN, text)


def _deeds(row: Row, nodes: list[NodeName]) -> str:
    ran = ", ".join(name for name in nodes if not row.deeds[name].was_skipped)
    skipped = ", ".join(name for name in nodes if row.deeds[name].was_skipped)
    told = (ran and f"ran, and has ended on {ran}", skipped and f"was skipped for a condition on {skipped}")
    return f"{row.unit} {'; it '.join(filter(None, told))}"
