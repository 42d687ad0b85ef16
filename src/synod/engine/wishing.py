# SPDX-License-Identifier: LGPL-2.1-or-later
"""The wish behind a client's question (safety rule 6.1): whether the log needs it, and when it is said."""

from collections.abc import Sequence
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.usec import NEVER, Usec
from synod.engine.desk import Desk
from synod.engine.grace import NEWS_USEC
from synod.engine.herald import Herald
from synod.engine.leftovers import GATE_USEC, Leftovers
from synod.engine.lobby import Lobby
from synod.engine.proposals import Proposals
from synod.engine.readiness import Readiness
from synod.engine.requests import Place, StartUnits, StopUnits, Want
from synod.engine.unsaid import Unsaid
from synod.engine.verdict import Judge
from synod.engine.waiting import Waiting
from synod.model.command import Desired, Wish
from synod.model.falls import holder
from synod.model.recovery import is_held_up
from synod.model.rows import barred
from synod.model.spec import UnitSpec
from synod.model.state import Change
from synod.model.tickets import lack
from synod.model.wishes import Wishes, pulled_in


class Wishing:
    """Brings wishes into the log; ``Waiting.is_committed`` tells when one is there."""

    def __init__(
        self,
        desk: Desk,
        readiness: Readiness,
        judge: Judge,
        proposals: Proposals,
        herald: Herald,
        leftovers: Leftovers,
        lobby: Lobby,
    ) -> None:
        self._desk = desk
        self._readiness = readiness
        self._judge = judge
        self._proposals = proposals
        self._herald = herald
        self._leftovers = leftovers
        self._lobby = lobby
        self.unsaid: Final = Unsaid(desk, proposals, self._is_idle, self._caught_up)

    def begin(self, one: Waiting) -> None:
        """Say the wish of a client now, or put it off."""
        if isinstance(one.request, Want) and self._is_left_out(one.unit):
            text = f"{one.unit} is left out: the same start starts a unit that conflicts with it"
            self._lobby.end(one, ExitStatus.FAILURE, text)
        elif isinstance(one.request, Want):
            one.wish_at = Usec(self._desk.now + GATE_USEC)
        elif self._is_log_behind(one):
            one.wish_at = Usec(self._desk.now + NEWS_USEC)
        else:
            self._say(one)

    def _is_left_out(self, provider: UnitName) -> bool:
        """Whether no unit of this node would start a provider; an await does not say whose it is."""
        desk = self._desk
        users = [name for name in desk.state.edges.named_by.get(provider, ()) if name in desk.specs]
        return bool(users) and all(self._leaves_out(name, provider) for name in users)

    def _leaves_out(self, unit: UnitName, provider: UnitName) -> bool:
        state = self._desk.state
        return Wishes(state.rows, state.edges, state.applied).leaves_out(unit, provider)

    def break_tie(self, one: Waiting) -> None:
        """Let the log decide between two claims: the later word counts."""
        one.is_committed = False
        self._propose(one, [one.unit], Desired.STARTED)

    def look_at(self, one: Waiting) -> None:
        """Say the wish of a client that waits, if it has turned out to be needed."""
        self.unsaid.check(one)
        if one.wish_at != NEVER:
            self._say_when_due(one)

    def _say_when_due(self, one: Waiting) -> None:
        """Say a wish that was put off, if the reason for that is gone or its time is up."""
        if isinstance(one.request, Want):
            is_due = self._desk.is_settled and not self._is_idle(one.unit)  # a gate has said it
        else:
            is_due = not self._is_log_behind(one)
        if is_due or one.wish_at <= self._desk.now:
            one.wish_at = NEVER
            if isinstance(one.request, Want) and self._leftovers.is_wished(one.unit, one.asked_at):
                one.is_committed = True
            else:
                self._say(one)

    def _is_log_behind(self, one: Waiting) -> bool:
        """Whether the log would refuse a start for a Requisite= that was just started, without a word."""
        spec = self._desk.spec(one.unit) if not isinstance(one.request, StopUnits) else None
        rows = map(self._desk.row, spec.requisite if spec is not None else ())
        unsaid = (row for row in rows if row.is_left_down or not (row.desired or row.is_seen_up))
        return any(self._readiness.is_up(row.unit) for row in unsaid)

    def _say(self, one: Waiting) -> None:
        request = one.request
        if isinstance(request, StopUnits):
            return self._propose(one, [request.unit], Desired.STOPPED)
        spec = self._desk.spec(request.unit)
        if isinstance(request, Place) and spec is not None and not spec.is_exclusive:
            here = self._desk.state.nodes.get(self._desk.me)
            reason = barred(spec, here) if here is not None else ""
            if self._desk.row(request.unit).lacks:
                reason = f"it needs {lack(self._desk.row(request.unit), self._desk.state.tickets)}"
            if reason:
                return self._lobby.end(one, ExitStatus.FAILURE, f"{request.unit} may not run here: {reason}")
            one.overrules = self._desk.row(request.unit).revision
            if self._judge.has_rival(request.unit):  # to stop that takes a word in the log
                return self._propose(one, [request.unit], Desired.STARTED)
            providers = tuple(name for name in spec.pulled_in if not self._leaves_out(one.unit, name))
            return self._say_if_needed(one, providers, self._lacking(spec))
        known = self._desk.row(request.unit).spec  # a node without its agent may lack its instance too
        is_for_all = isinstance(request, StartUnits) and known is not None and not known.is_exclusive
        # What a new agent has replayed so far may be of long ago.
        if is_for_all or not self._desk.is_registered:
            return self._propose(one, [request.unit], Desired.STARTED)
        return self._say_if_needed(one, (request.unit,))

    def _say_if_needed(
        self, one: Waiting, units: tuple[UnitName, ...], lacking: Sequence[UnitName] = ()
    ) -> None:
        idle = dict.fromkeys((*lacking, *filter(self._is_idle, units)))
        one.said |= idle
        self.unsaid.enter(one, [name for name in units if name not in one.said])
        if idle or not isinstance(one.request, StartUnits):  # synodctl has the log's word, or none
            self._propose(one, list(idle), Desired.STARTED)

    def _caught_up(self, one: Waiting, is_needed: bool) -> None:
        if one.client not in self._lobby.waiting:
            return
        if is_needed:
            one.is_committed = False
            self.begin(one)
        elif not one.is_saying:
            self._note_said(one)

    def _is_idle(self, unit: UnitName) -> bool:
        """Whether saying "start" would change anything."""
        rows = self._desk.state.rows
        if unit not in rows or rows[unit].spec is None:
            return True
        for name in pulled_in(rows, unit):
            row = rows[name]
            if (row.desired is Desired.STOPPED or row.held) and self._desk.is_exclusive(unit):
                return True  # also while instances are up that have yet to carry out that stop
            is_idle = (
                (not row.is_wanted or row.kept is not None or is_held_up(row, self._desk.state.nodes))
                if row.spec is None or row.spec.is_exclusive
                else not self._readiness.is_up(name)
            )
            if is_idle or holder(rows, name) is not None or self._proposals.wished(name) is Desired.STOPPED:
                return True
            if row.spec is not None and self._lacking(row.spec):
                return True
        return False

    def _lacking(self, spec: UnitSpec) -> list[UnitName]:
        """Name what runs everywhere and is up, but not as often, or not where, a unit needs it."""
        desk, is_homeless = self._desk, spec.is_exclusive and not self._desk.row(spec.unit).grants
        named = (*(share.unit for share in spec.shares), *spec.colocate_with)
        free = (name for name in named if name in spec.pulled_in and not desk.is_exclusive(name))
        return [
            name for name in free
            if not self._readiness.serves(name, spec) or (name in spec.colocate_with and is_homeless)
        ]  # fmt: skip

    def _propose(self, one: Waiting, units: list[UnitName], desired: Desired) -> None:
        if not units:
            self._note_said(one)
            return
        left, one.is_saying = dict.fromkeys(units), True
        for unit in units:

            def settled(change: Change | None, unit: UnitName = unit) -> None:
                left.pop(unit, None)
                if change is None or one.client not in self._lobby.waiting:
                    return
                if change.refusal:
                    self._lobby.end(one, ExitStatus.FAILURE, change.refusal)
                    return
                if isinstance(one.request, Place) and not left:
                    self._leftovers.wished(one.unit, one.asked_at)
                one.revision = self._desk.row(one.unit).revision if unit == one.unit else one.revision
                if not left:
                    self._note_said(one)

            if desired is Desired.STARTED and self._proposals.is_idle:  # else its grants would be void
                wish = self._herald.wish(unit)
            else:
                wish = Wish(unit=unit, desired=desired, node=self._desk.me)
            self._proposals.put(wish, settled, patience=Usec(one.deadline - self._desk.now))

    def _note_said(self, one: Waiting) -> None:
        """Note that the log has all of a wish; synodctl without --wait waits for no more."""
        one.is_committed, one.is_saying = True, False
        if isinstance(one.request, StartUnits | StopUnits) and not one.request.is_waiting:
            self._lobby.end(one, ExitStatus.SUCCESS, "")
