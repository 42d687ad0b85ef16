# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutants that keep a wanted unit down, cause an outage, or hide one."""

from mutants.mutant import Patch, Scope, breaks, edit
from synod.base.ids import Index
from synod.engine.cluster.leader import LeaderTasks
from synod.engine.context.view import NodeView
from synod.engine.dependencies.start_check import StartCheck
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.units.exclusive import ExclusiveController
from synod.model.commands import SetDesired
from synod.model.state import Change, ClusterState


@breaks("start")
def refuses_every_node(patch: Patch) -> None:
    patch.setattr("synod.planner.units.constraints._unfit", lambda node: "the node is refused")


@breaks("start")
def starts_nothing(patch: Patch) -> None:
    patch.setattr(ExclusiveController, "_start", lambda self, unit, grant, run: None)


@breaks("start")
def starts_no_provider(patch: Patch) -> None:
    def request(self: ClusterState, command: SetDesired, index: Index) -> Change:
        row = self.rows[command.unit]
        row.desired, row.revision = command.desired, index
        return Change(units=(command.unit,))

    patch.setattr(ClusterState, "_set_desired", request)


@breaks("takeover")
def fences_no_lost_node(patch: Patch) -> None:
    patch.setattr(FailureDetector, "_prove", lambda self, name, row: None)


@breaks("takeover")
def plans_nothing_when_a_node_returns(patch: Patch) -> None:
    edit(patch, LeaderTasks.note, "self._view.state.rows if change.nodes else change.units", "change.units")


@breaks("3.9")
def keeps_the_watchdog_in_a_pause(patch: Patch) -> None:
    patch.setattr(NodeView, "may_withdraw_watchdog", False)
    patch.setattr("synod.engine.fencing.pause.unconfirmed", lambda state: [])


@breaks("4.8")
def keeps_the_watchdog_when_the_quorum_ends(patch: Patch) -> None:
    edit(patch, NodeView.may_withdraw_watchdog, "self.is_quorum_ending or ", "")


@breaks("10.4", Scope.SITES)
def never_releases_a_ticket(patch: Patch) -> None:
    patch.setattr("synod.engine.sites.holding.is_unused", lambda *_: False)


@breaks("Serialize=")
def gives_turns_back_unused(patch: Patch) -> None:
    patch.setattr(StartCheck, "is_kept_down", lambda self, unit: True)
