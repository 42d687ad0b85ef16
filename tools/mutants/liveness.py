# SPDX-License-Identifier: LGPL-2.1-or-later
"""Mutants that keep a wanted unit down, cause an outage, or hide one."""

from collections.abc import Iterable
from weakref import WeakKeyDictionary

from mutants import features
from mutants.mutant import Patch, Scope, breaks, edit
from synod.api import problems
from synod.base.ids import Index, UnitName
from synod.engine.cluster.planning import Planning
from synod.engine.context.view import NodeView
from synod.engine.dependencies.start_check import CheckResult, StartCheck
from synod.engine.dependencies.stop_cause import StopCauses
from synod.engine.fencing.failure_detector import FailureDetector
from synod.engine.fencing.lockspaces import FrozenLockspaces
from synod.engine.fencing.switch_off import SwitchOff, Verdict
from synod.engine.fencing.unresponsive import UnresponsiveManager
from synod.engine.floating.contacts import Contacts
from synod.engine.floating.controller import FloatingUnits
from synod.engine.floating.election import Election
from synod.engine.jobs.intents import Intents
from synod.engine.units.exclusive import GrantPermit
from synod.engine.units.life_cycle import LifeCycle
from synod.engine.units.outages import Outages
from synod.engine.units.retries import Retries
from synod.model import desired_states
from synod.model.commands import Desired, SetDesired
from synod.model.obstacles import Obstacle, Rule
from synod.model.providers import Providers
from synod.model.rows import Row
from synod.model.state import Change, ClusterState
from synod.planner.units.plan import _Draft


@breaks("start")
def refuses_every_node(patch: Patch) -> None:
    refused = [Obstacle(Rule.OFFLINE, "the node is refused")]
    for name in "obstacles", "exclusions":
        patch.setattr(f"synod.planner.units.constraints.{name}", lambda unit, node: refused)


@breaks("stop", needs=features.has_node_check)
def stays_on_a_node_that_fails_its_check(patch: Patch) -> None:
    patch.setattr("synod.planner.units.plan.failed_check", lambda spec, node, checked: "")


@breaks("start")
def starts_nothing(patch: Patch) -> None:
    patch.setattr(GrantPermit, "_start", lambda self, instance, grant: None)


@breaks("start")
def starts_no_unmanaged_follower(patch: Patch) -> None:
    is_skipped = "row.spec.colocate_with and not row.spec.is_managed"
    edit(patch, _Draft.consider, "if row.is_due and len(", f"if row.is_due and not ({is_skipped}) and len(")


@breaks("start")
def starts_no_provider(patch: Patch) -> None:
    def request(state: ClusterState, command: SetDesired, index: Index) -> Change:
        row = state.rows[command.unit]
        row.desired, row.revision = command.desired, index
        return Change(units=(command.unit,))

    patch.setattr(desired_states, "set_desired", request)


@breaks("takeover")
def fences_no_lost_node(patch: Patch) -> None:
    patch.setattr(FailureDetector, "_prove", lambda self, name, row: None)
    patch.setattr(SwitchOff, "verdict", lambda self, row: Verdict.SPARE)


@breaks("3.18", needs=features.has_devices)
def fences_without_the_waits(patch: Patch) -> None:
    patch.setattr(SwitchOff, "_has_failed", lambda self, row, is_partner: True)
    patch.setattr(SwitchOff, "_not_before", lambda self, name, answer: answer.at)


def fences_members_that_block_nobody(patch: Patch) -> None:
    """No seed has a lockspace, so only a scenario catches this."""
    edit(patch, FrozenLockspaces._follow, "if members - self._members(lock, row.since):", "if True:")


@breaks("takeover")
def plans_nothing_when_a_node_returns(patch: Patch) -> None:
    edit(patch, Planning.note, "if change.is_about_nodes:", "if False:")


@breaks("takeover")
def starts_no_provider_for_a_takeover(patch: Patch) -> None:
    patch.setattr(Providers, "start", lambda self, row, occasion, transaction: [])


@breaks("takeover")
def starts_stopped_providers(patch: Patch) -> None:
    edit(patch, Providers.is_unrequested, "not provider.may_be_pulled_in", "False")


@breaks("recovery")
def takes_a_clean_exit_for_the_end(patch: Patch) -> None:
    patch.setattr("synod.engine.units.endings.is_batch", lambda view, unit: True)


@breaks("recovery")
def gives_up_after_the_last_node(patch: Patch) -> None:
    patch.setattr("synod.engine.cluster.leader.retry_nodes", lambda state, row: ([], []))


@breaks("recovery")
def pauses_without_a_limit(patch: Patch) -> None:
    patch.setattr("synod.model.unit_recovery.PAUSE_MAX_SEC", 86400)


@breaks("recovery")
def retries_in_place_without_a_pause(patch: Patch) -> None:
    patch.setattr(Row, "is_given_up_on", lambda self, node: False)


@breaks("recovery")
def recovers_no_instance_of_a_per_node_unit(patch: Patch) -> None:
    patch.setattr(Retries, "recovers", lambda self, instance, end: False)


@breaks("recovery", needs=features.has_sick_unit)
def ignores_failed_health_checks(patch: Patch) -> None:
    patch.setattr(LifeCycle, "fail", lambda self, unit, reason, rules_out_node=False: None)


@breaks("6.1")
def takes_no_stop_for_a_request(patch: Patch) -> None:
    patch.setattr(Intents, "may_request_stop", lambda self, unit: False)


@breaks("6.4")
def takes_a_local_stop_for_a_request(patch: Patch) -> None:
    patch.setattr(StopCauses, "is_local", lambda self, unit, origin: False)


@breaks("health")
def reports_no_outage(patch: Patch) -> None:
    patch.setattr(Outages, "is_overdue", lambda self, row, result: False)


@breaks("health")
def overlooks_outages_from_before_its_start(patch: Patch) -> None:
    note, is_overdue = Outages.note, Outages.is_overdue
    old: WeakKeyDictionary[Outages, list[UnitName]] = WeakKeyDictionary()

    def note_old(self: Outages, units: Iterable[UnitName]) -> None:
        note(self, units)
        if self._has_looked:
            old[self] = [unit for unit in old.get(self, self.units) if unit in self._outages]

    def is_new_and_overdue(self: Outages, row: Row, result: CheckResult) -> bool:
        return row.unit not in old.get(self, ()) and is_overdue(self, row, result)

    patch.setattr(Outages, "note", note_old)
    patch.setattr(Outages, "is_overdue", is_new_and_overdue)


@breaks("health")
def never_ends_an_outage(patch: Patch) -> None:
    patch.setattr(Outages, "_is_down", lambda self, row: row.desired is Desired.STARTED)


@breaks("health")
def only_warns_without_a_quorum(patch: Patch) -> None:
    edit(patch, problems._of_cluster, "Health.CRITICAL, no_quorum", "Health.WARNING, no_quorum")


@breaks("3.17", needs=features.has_hung_manager)
def keeps_its_units_while_pid_1_hangs(patch: Patch) -> None:
    patch.setattr(UnresponsiveManager, "_is_useful", lambda self: False)


@breaks("3.9", needs=features.has_maintenance)
def keeps_the_watchdog_in_a_pause(patch: Patch) -> None:
    patch.setattr(NodeView, "may_withdraw_watchdog", False)
    patch.setattr("synod.engine.fencing.pause.unconfirmed", lambda state: [])


@breaks("4.8", needs=features.has_departures)
def keeps_the_watchdog_when_the_quorum_ends(patch: Patch) -> None:
    edit(patch, NodeView.is_lease_useless, "self.is_quorum_ending or ", "")


@breaks("10.4", Scope.SITES)
def never_releases_a_ticket(patch: Patch) -> None:
    patch.setattr("synod.engine.sites.holding.is_unused", lambda *_: False)


@breaks("Serialize=", needs=features.has_serialized_units)
def gives_turns_back_unused(patch: Patch) -> None:
    patch.setattr(StartCheck, "is_kept_down", lambda self, unit: True)


@breaks("11.1", needs=features.has_floating_group)
def elects_only_with_a_quorum(patch: Patch) -> None:
    edit(
        patch,
        FloatingUnits._advance,
        "if is_informed:\n            self._elect",
        "if self._is_quorate():\n            self._elect",
    )


@breaks("11.2", needs=features.has_floating_group)
def bids_beside_a_stopping_holder(patch: Patch) -> None:
    edit(patch, Election._is_unclaimed, "is Claim.NONE", "is not Claim.HOLDING")


@breaks("11.3", needs=features.has_floating_group)
def waits_for_ever_for_a_silent_holder(patch: Patch) -> None:
    edit(patch, Contacts.awaited_until, "return Usec(until)", "return Usec(view.now + AGENT_USEC)")


@breaks("11.4", needs=features.has_floating_group)
def keeps_both_floating_instances(patch: Patch) -> None:
    patch.setattr(Election, "surviving_holder", lambda self, fails_back: self.me)


@breaks("11.5", needs=features.has_floating_group)
def starts_no_companion_without_a_quorum(patch: Patch) -> None:
    patch.setattr("synod.planner.units.floating.companions", lambda state, units: [])
