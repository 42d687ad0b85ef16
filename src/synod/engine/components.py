# SPDX-License-Identifier: LGPL-2.1-or-later
"""The parts of a node, made once and introduced to each other: none knows one that is made after it."""

from typing import Final, Protocol

from synod.base.ids import Epoch, UnitName
from synod.base.usec import Usec, sooner
from synod.engine.cluster.departure import Farewell
from synod.engine.cluster.leader import Duty
from synod.engine.cluster.log_adapter import LogSide
from synod.engine.cluster.peers import Links
from synod.engine.cluster.suspicion import Hearsay
from synod.engine.context.proposals import Proposals
from synod.engine.context.saved_state import Memos
from synod.engine.context.view import Desk
from synod.engine.dependencies.mirrors import Mirrors
from synod.engine.dependencies.publisher import Exports
from synod.engine.dependencies.readiness import Readiness
from synod.engine.dependencies.recheck import Patience
from synod.engine.dependencies.remote_jobs import Orders
from synod.engine.dependencies.restart_deps import Along
from synod.engine.dependencies.start_check import Judge
from synod.engine.dependencies.stop_barrier import Barriers
from synod.engine.fencing.failure_detector import Vigil
from synod.engine.fencing.fence import Fencing
from synod.engine.fencing.lease import Lease, LeaseTiming
from synod.engine.fencing.stop_failure import Resets
from synod.engine.fencing.two_node import TieBreak
from synod.engine.fencing.watchdog import Guard
from synod.engine.jobs.prefetch import Herald
from synod.engine.jobs.start import Clients
from synod.engine.jobs.stop import Holds
from synod.engine.jobs.stop_inactive import Dues
from synod.engine.request_router import Front
from synod.engine.units.exclusive import Keeper
from synod.engine.units.gates import Turns
from synod.engine.units.on_exit import Ends
from synod.engine.units.reporter import Reporter
from synod.engine.units.rogue import Strays
from synod.engine.units.spec_drift import Drift
from synod.log.protocol.interface import LogCore
from synod.model.saved_state import Memo


class Ticking(Protocol):
    """A part that wants to be looked at some time."""

    @property
    def deadline(self) -> Usec | None:
        """When."""

    def tick(self) -> None:
        """Do what is due."""


class Parts:
    """One node's parts; see ARCHITECTURE.md for what each of them is about."""

    def __init__(
        self,
        desk: Desk,
        ledger: LogCore,
        log: LogSide,
        *,
        gates: dict[UnitName, Epoch],
        up_files: tuple[UnitName, ...],
        memos: dict[UnitName, Memo],
        lease: LeaseTiming,
    ) -> None:
        self.proposals: Final = Proposals(desk.me, f"{desk.boot}/{desk.agent}", log.propose)
        self.hearsay: Final = Hearsay(desk)
        self.herald: Final = Herald(desk)
        self.links: Final = Links(desk, self.hearsay)
        self.readiness: Final = Readiness(desk, up_files, gates)
        self.barriers: Final = Barriers(desk, self.readiness, ledger)
        self.judge: Final = Judge(desk, self.readiness, self.barriers)
        kept = Memos(desk, memos)
        along = Along(desk, self.readiness, self.barriers, self.proposals)
        exports = Exports(desk, self.readiness, self.barriers, along)
        self.mirrors: Final = Mirrors(desk, self.readiness, exports, self.barriers, up_files, kept)
        self.drift: Final = Drift(desk, self.proposals)
        self.strays: Final = Strays(desk, self.proposals)
        turns = Turns(desk, self.proposals)
        self.keeper: Final = Keeper(
            desk, exports, self.barriers, self.judge, self.proposals, self.strays, turns, gates, kept
        )
        self.ends: Final = Ends(desk, self.proposals, kept)
        self.patience: Final = Patience(desk, self.judge)
        self.clients: Final = Clients(
            desk, self.readiness, self.judge, self.keeper, self.mirrors, self.proposals, self.herald, kept
        )
        self.dues: Final = Dues(desk, self.barriers, self.keeper, self.proposals, kept)
        self.holds: Final = Holds(
            desk, self.barriers, self.judge, self.keeper, self.proposals, kept, self.clients.restarts,
            self.ends, self.dues, along,
        )  # fmt: skip
        self.orders: Final = Orders(desk, self.readiness)
        self.farewell: Final = self._farewell(desk, ledger, log)
        self.reporter: Final = Reporter(desk, self.proposals, self.keeper.everywhere.deeds, lease.asked)
        self.lease: Final = Lease(desk, lease, log.confirm)
        self.guard: Final = Guard(desk, self.lease, self.keeper)
        self.resets: Final = Resets(desk, self.lease, self.proposals, lambda: ledger.voters)
        self.fencing: Final = Fencing(desk, self.proposals)
        self.vigil: Final = Vigil(
            desk, self.lease, self.hearsay, self.proposals, self.fencing, log.hand_over_to, log.offer_to,
            lambda: bool(ledger.voters),
        )  # fmt: skip
        self.tiebreak: Final = TieBreak(desk, ledger, self.vigil, self.fencing, log.peer_off)
        self.duty: Final = Duty(desk, self.proposals, log.change_members)
        self.front: Final = self._front(desk, ledger)
        self.ticking: Final[tuple[Ticking, ...]] = (
            self.proposals, self.barriers, self.mirrors, self.patience, self.clients, self.holds,
            self.orders, self.farewell, self.reporter, self.resets, self.lease, self.dues,
        )  # fmt: skip

    def _farewell(self, desk: Desk, ledger: LogCore, log: LogSide) -> Farewell:
        return Farewell(
            desk, self.proposals, log.hand_over, lambda: desk.me in ledger.electors,
            lambda: self.keeper.is_holding, lambda: log.is_needed,
        )  # fmt: skip

    def _front(self, desk: Desk, ledger: LogCore) -> Front:
        return Front(
            desk, self.proposals, self.judge, self.clients, self.holds, self.orders, self.farewell,
            self.fencing, self.tiebreak, lambda: ledger.quorate,
            lambda name: name in ledger.voters or name in ledger.learners,
        )  # fmt: skip

    @property
    def deadline(self) -> Usec | None:
        """When the first of them wants to be looked at."""
        first = self.duty.deadline
        for part in self.ticking:
            if (due := part.deadline) is not None:
                first = sooner(first, due)
        return sooner(first, sooner(self.vigil.deadline, self.tiebreak.deadline))

    def tick(self, now: Usec) -> None:
        """Let those do their work whose time has come."""
        for part in self.ticking:
            if (due := part.deadline) is not None and due <= now:
                part.tick()
