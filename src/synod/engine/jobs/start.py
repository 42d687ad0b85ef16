# SPDX-License-Identifier: LGPL-2.1-or-later
"""Local clients that wait: gates, awaits, and synodctl start or stop with --wait.

A gate's or an await's call is a wish to start (safety rule 6.1); its answer is the verdict on that wish.
While it waits, the client is told what for.
"""

from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.base.usec import NEVER, USEC_PER_MSEC, USEC_PER_SEC, Usec
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import Memos
from synod.engine.context.view import Desk
from synod.engine.dependencies.conflicts import is_contested, is_tied
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.start_check import Judge, Prospect, Verdict
from synod.engine.jobs.cancel import NO_START, CallOffs, Spares
from synod.engine.jobs.desired_state import BootWishes, Grace, Wishing
from synod.engine.jobs.prefetch import Herald
from synod.engine.jobs.request_state import Waiting
from synod.engine.jobs.restart import Restarts
from synod.engine.jobs.resume import Resumption
from synod.engine.jobs.stale_awaits import Leftovers
from synod.engine.jobs.wait import Halts, Launches
from synod.engine.jobs.waiters import STATUS_USEC, Lobby
from synod.engine.protocol.effects import Extend
from synod.engine.protocol.requests import Place, StartUnits, StopUnits, Want
from synod.engine.units.exclusive import PRIORITY_WARNING, Keeper
from synod.model.commands import Ending
from synod.model.spec import DEPENDENCY_TIMEOUT_DEFAULT
from synod.model.unit_state import AUTO_RESTART, bound_of, mirror_of

ANSWER_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How much longer than its patience a waiter may live: the answer, not PID 1, is to end it."""
JUDGE_USEC: Final = Usec(50 * USEC_PER_MSEC)
"""Between two verdicts on a start that waits: to judge 50 at every event took longer than the starts."""
VERDICT_USEC: Final = Usec(4 * USEC_PER_MSEC)
"""The same for each of them when they are many: the share of the time that verdicts take must not grow."""


class Clients:
    """Who waits for a start or a stop, and what they are told."""

    def __init__(
        self,
        desk: Desk,
        readiness: Readiness,
        judge: Judge,
        keeper: Keeper,
        mirrors: Mirrors,
        proposals: Proposals,
        herald: Herald,
        memos: Memos,
    ) -> None:
        self._desk = desk
        self._readiness = readiness
        self._judge = judge
        self._keeper = keeper
        self._mirrors = mirrors
        self.grace: Final = Grace(desk)
        self._boot = BootWishes(desk, proposals, keeper.everywhere.owed)
        self.call_offs: Final = CallOffs(desk, judge, keeper, proposals)
        self.leftovers: Final = Leftovers(desk, mirrors)
        self.restarts: Final = Restarts(desk, judge, keeper, self.call_offs, proposals)
        self._resumption = Resumption(desk, memos, keeper, self.call_offs, self.leftovers)
        self.lobby: Final = Lobby(desk, mirrors, self._resumption)
        self._wishing = Wishing(desk, readiness, judge, proposals, herald, self.leftovers, self.lobby)
        self._halts = Halts(desk, readiness, self.lobby)
        self._launches = Launches(desk, readiness, judge, self.lobby)
        self._spares = Spares(desk)
        self._judge_at = NEVER
        self._is_put_off = False
        self.touched: dict[UnitName, None] = {}
        """Units of which there is news since the last look."""

    @property
    def deadline(self) -> Usec | None:
        """When the first of them has waited long enough."""
        spare = self._spares.deadline
        if not self.lobby.waiting:
            return spare
        waiting = self.lobby.waiting.values()
        marks = [one.news_until for one in waiting if one.news_until > self._desk.now]
        marks += [one.tell_at for one in waiting if one.shown != one.told and one.tell_at > self._desk.now]
        marks += [one.wish_at for one in waiting if one.wish_at != NEVER]
        marks += [self._judge_at] if self._is_put_off else []
        marks += [spare] if spare is not None else []
        return min((*marks, *(one.deadline for one in waiting)))

    def ask(self, client: int, request: Place | Want | StartUnits | StopUnits) -> None:
        """Take a request that may have to wait."""
        is_claim = is_contested(self._desk, request.unit) and self._desk.is_being_started(request.unit)
        if self._desk.is_booting and isinstance(request, Place | Want) and not is_claim:
            return self._ask_at_boot(client, request)
        spec = self._desk.spec(request.unit)
        if isinstance(request, Place) and self._is_moot(request):
            return self._dismiss(client, request)
        patience = spec.dependency_timeout_usec if spec is not None else DEPENDENCY_TIMEOUT_DEFAULT
        one = Waiting(client, request, self._desk.now, Usec(self._desk.now + patience))
        is_stop = isinstance(request, StopUnits)
        one.news_until = (self._halts.news_until if is_stop else self.grace.until)(request.unit)
        self.lobby.enter(one)
        if not isinstance(request, StartUnits | StopUnits):
            self._desk.put(Extend(client=client, span=Usec(patience + ANSWER_USEC)))
        one.is_early = isinstance(request, Place | Want) and self._resumption.is_pending
        if not one.is_early:
            self._begin(one)

    def gone(self, client: int) -> bool:
        """Forget a client that hung up; return whether it was waiting for a verdict."""
        self._spares.gone(client)
        return self.lobby.gone(client)

    def _begin(self, one: Waiting) -> None:
        request, one.is_early = one.request, False
        if self._resumption.resume(one):
            pass
        elif isinstance(request, Place) and self.restarts.is_at_gate(request.unit):
            one.is_committed = True
        elif self._is_of_own_start(request):
            one.is_committed, one.is_optional = True, self._is_optional(request)
            one.overrules = self._desk.row(one.unit).revision if is_contested(self._desk, one.unit) else 0
        else:
            self._wishing.begin(one)

    def _is_moot(self, request: Place) -> bool:
        """Whether a gate has been left behind: its unit is not to start any more, or only later.

        A start that the keeper made itself and closed the gate behind is skipped, and made again later.
        """
        unit = request.unit
        return request.job in NO_START or (self._keeper.is_starting(unit) and not self._keeper.is_open(unit))

    def _dismiss(self, client: int, request: Place) -> None:
        """Answer a gate that was left behind; perhaps nobody has said why its start has failed."""
        verdict, text = self._judge.verdict(request.unit), "its start was put off or cancelled"
        if request.job not in NO_START:
            self.lobby.reply(client, ExitStatus.SUCCESS, text)
            return
        if verdict.prospect is Prospect.HOPELESS:
            text = verdict.text
            self._desk.report(MessageId.UNIT_REFUSED, PRIORITY_WARNING, text, request.unit)
        self._spares.keep(client, request.unit, text)

    def _is_of_own_start(self, request: Place | Want | StartUnits | StopUnits) -> bool:
        """Whether a start of the keeper's own brought the question about, which is nobody's wish.

        What the start waits for may just have been stopped by somebody.
        """
        if isinstance(request, Place):
            is_pulling = self.restarts.pulls(request.unit) and self._desk.row(request.unit).is_wanted
            return self._desk.is_being_started(request.unit) and not is_pulling
        if not isinstance(request, Want):
            return False
        users = self._desk.state.edges.named_by.get(request.unit, {})
        pulling = (mirror_of(request.unit), bound_of(request.unit), *users)
        return self.leftovers.take(request.unit) or any(map(self._desk.is_started_unasked, pulling))

    def _is_optional(self, request: Place | Want | StartUnits | StopUnits) -> bool:
        """Whether nothing that is about to start here needs the provider that an await asks for."""
        users = self._desk.state.edges.needed_by.get(request.unit, {})
        is_needed = any(self._desk.is_being_started(name) or self._desk.seen(name).job for name in users)
        return isinstance(request, Want) and not is_needed

    def _ask_at_boot(self, client: int, request: Place | Want) -> None:
        """Answer at once: the unit is skipped, and started later when the log wants it (safety rule 4.3)."""
        if isinstance(request, Place):
            self._keeper.everywhere.wanted_at_boot(request.unit)
            self._boot.add(request.unit)
        self.lobby.reply(client, ExitStatus.SUCCESS, "started by the cluster when its log is there")

    # The verdict

    def look(self) -> None:
        """Answer whoever can be answered; tell the others what they wait for."""
        touched, self.touched = self.touched, {}
        for client, request in self._spares.look().items():
            self.ask(client, request)
        self._boot.look()
        self._resumption.look()
        is_due = self._judge_at <= self._desk.now
        self._is_put_off = not is_due
        if is_due:
            self._judge_at = Usec(self._desk.now + max(JUDGE_USEC, VERDICT_USEC * len(self.lobby.waiting)))
        is_calm = not is_due and self._desk.is_settled
        for one in list(self.lobby.waiting.values()):
            if is_calm and one.is_resting and one.request.unit not in touched:
                continue
            one.is_resting = False
            if one.is_early and not self._resumption.is_pending:
                self._begin(one)
            self._wishing.look_at(one)
            if one.client not in self.lobby.waiting:
                continue
            if self.call_offs.is_called_off(one):
                self._call_off(one)
            elif one.is_committed and self._desk.is_settled:
                self.restarts.has_asked(one)
                self._look_at(one, is_due=is_due or not one.is_judged)
            else:
                self.lobby.show(one, "waiting for the cluster's log to accept the wish")
            if one.client in self.lobby.waiting and not one.is_early:
                self._resumption.note(one)
        self.call_offs.look(self.lobby.waiting)
        self._wishing.unsaid.look(self.lobby.waiting)

    def _call_off(self, one: Waiting) -> None:
        if not self.lobby.has_lost_an_await(one):  # which is nobody's word
            self.call_offs.take_back(one)
        self.lobby.gone(one.client)
        self._spares.keep(one.client, one.unit, "its start was called off")

    def _look_at(self, one: Waiting, *, is_due: bool) -> None:
        match one.request:
            case StopUnits():
                self._halts.look_at(one)
            case Place() if self.call_offs.is_unsure(one):
                return
            case Place() if self._keeper.is_open(one.unit):
                self._keeper.passed(one.unit)
                self.call_offs.passed(one)
                self.lobby.end(one, ExitStatus.SUCCESS, "")
                return
            case Place() if is_tied(self._desk, one.unit):
                self._wishing.break_tie(one)
            case Want() if self._mirrors.has_file(one.unit) and self._readiness.is_confirmed(one.unit):
                self.lobby.end(one, ExitStatus.SUCCESS, "")
                return
            case Want() if self._desk.row(one.unit).is_done and not self._judge.is_rising(one.unit):
                self.lobby.end(one, ExitStatus.SUCCESS, "")
                return
            case _ if is_due or self._readiness.is_up(one.unit):
                one.is_judged = True
                is_again = isinstance(one.request, Place) and self._readiness.exported(one.unit)
                verdict = self._judge.hindrance(one.unit) if is_again else None
                self._pronounce(one, verdict or self._judge.verdict(one.unit, overruled=one.overrules))
            case Want():
                one.is_resting = True

    def _pronounce(self, one: Waiting, verdict: Verdict) -> None:
        row = self._desk.row(one.unit)
        end = row.failure if row.failure is not None and row.failure.ending is Ending.FINISHED else None
        is_lost = self._launches.is_stalled(one, verdict) or verdict.prospect is Prospect.HOPELESS
        if end is not None and (row.has_been_up or end.was_skipped) and not isinstance(one.request, Want):
            # As on one node, where the start of what has done its work is no failure, nor what is skipped.
            what = "was skipped for a condition of its own" if end.was_skipped else "ran, and has ended"
            self.lobby.end_away(one, f"{one.unit} {what} on {end.node}")
        elif is_lost and self._desk.now < one.news_until:
            self.lobby.show(one, f"waiting for news: {verdict.text}")
        elif is_lost:
            self.lobby.end(one, ExitStatus.FAILURE, verdict.text)
        elif isinstance(one.request, StartUnits):
            self._launches.look_at(one, verdict)
        elif verdict.prospect is Prospect.WAITING:
            self._wait_on(one, verdict.text)
        elif isinstance(one.request, Place):
            self._turn_away(one, verdict.text)

    def _turn_away(self, one: Waiting, text: str) -> None:
        """Answer the gate of a unit that runs, unless it is to start here too."""
        spec, grant = self._desk.spec(one.unit), self._desk.grant(one.unit)
        if grant is not None and not grant.is_revoked:
            self.lobby.show(one, f"{text}; waiting until it may start here as well")
        elif spec is None or not spec.is_exclusive or self._readiness.exported(one.unit):
            return
        elif self._wishing.unsaid.is_too_early(one, is_confirmed=self._readiness.is_confirmed(one.unit)):
            self.lobby.show(one, f"{text}, by the last news; waiting for the cluster's log to confirm that")
        else:
            where = ", ".join(self._readiness.holders(one.unit))
            self.lobby.end_away(one, f"{one.unit} runs on {where}, not here")

    def _wait_on(self, one: Waiting, text: str) -> None:
        """Say what a start waits for, unless that would hold up one that can do without it."""
        is_known = one.asked_at + STATUS_USEC <= self._desk.now  # by then there is news of who needs it
        has_failed = is_known and self._readiness.under_way(one.unit) == {AUTO_RESTART}
        is_in_vain = one.is_optional and not self._judge.is_rising(one.unit)
        is_over = has_failed or (isinstance(one.request, Want) and self._launches.is_over(one))
        is_unasked = isinstance(one.request, Want) and self._desk.row(one.unit).desired is None
        is_left_out = is_known and is_unasked and self._judge.has_rival(one.unit)
        if is_in_vain or is_left_out or (is_over and self._is_optional(one.request)):
            self.lobby.end(one, ExitStatus.FAILURE, text)
        else:
            self.lobby.show(one, text)

    def tick(self) -> None:
        """Give up on whoever has waited long enough."""
        for one in list(self.lobby.waiting.values()):
            if one.deadline <= self._desk.now:
                self.lobby.end(
                    one, ExitStatus.TIMEOUT, f"gave up waiting: {one.shown or 'no answer from the cluster'}"
                )
