# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports this node's annotations to the log.

Every node applies every report. So a node does not send an annotation that the cluster has already adopted.
"""

from collections.abc import Mapping
from dataclasses import replace

from synod.base.codec import TooLargeError
from synod.base.ids import UnitName
from synod.base.node_map import to_bitmap
from synod.engine.context.proposals import Proposals
from synod.engine.context.view import NodeView
from synod.engine.units.late import LateInstances
from synod.engine.units.observations import Observations
from synod.model.adoption import adopted_digest, checksum
from synod.model.commands import Command, NodeState, ReportSpecs, ReportUnnamed, SpecReport
from synod.model.encoding import encode_command
from synod.model.spec import UnitSpec
from synod.model.spec_index import PIECE_UNITS, first_piece
from synod.model.state import Change
from synod.model.unit_state import is_address


class Annotations:
    """Compares the local annotations with this node's reports in the log, and proposes the differences."""

    def __init__(
        self, view: NodeView, proposals: Proposals, observations: Observations, late: LateInstances
    ) -> None:
        self._view = view
        self._proposals = proposals
        self._observations = observations
        self._late = late
        self._compared: Mapping[UnitName, UnitSpec] | None = None
        """The local annotations that were last compared with the log, so that they are compared once."""
        self._removed: set[UnitName] = set()
        """The instances that have lost their rows since the last SpecsLoaded. The host may yet drop them."""
        self._level = view.state.level
        """The cluster's feature level at that comparison."""
        view.defects.observe(lambda _: self.compare_again())

    def specs_loaded(self) -> None:
        """Report the removed instances that the host has kept, because they are being started."""
        self._removed = set()

    def compare_again(self) -> None:
        """Compare the annotations again at the next reconcile(), because the log may have changed."""
        self._compared = None

    def applied(self, command: Command, change: Change) -> None:
        """Follow an entry that concerns this node's annotations, possibly one from an earlier agent."""
        view = self._view
        is_own = isinstance(command, ReportSpecs) and command.node == view.me
        if is_own:
            view.outbox.enqueue(change.offered)
        if isinstance(command, ReportUnnamed):
            self._removed.update(unit for unit in change.units if unit not in view.state.rows)
        nodes = change.nodes if change.is_about_nodes else ()
        is_borrowed = view.errors and (nodes or any(unit in view.errors for unit in change.units))
        if isinstance(command, ReportSpecs) or nodes:
            is_borrowed = is_borrowed or bool(
                view.defects.each(self, self._lacking_owners, view.specs if nodes else change.units)
            )
        # An instance may get a new row before the host has dropped the annotation of the removed one.
        is_missing = isinstance(command, ReportSpecs) and any(
            unit in view.specs and view.me not in view.row(unit).reports for unit in change.units
        )
        if is_own or is_borrowed or is_missing or view.me in nodes or self._level != view.state.level:
            self.compare_again()

    def reconcile(self) -> None:
        """Propose the next report, unless one is pending or nothing has changed."""
        view = self._view
        if self._compared is view.specs or self._proposals.is_pending(self):
            return
        is_unprotected = view.state.nodes[view.me].has_watchdog and not view.may_announce_watchdog
        if is_unprotected and not view.needs_lease(view.me):
            return  # this child had no lease, and reports a running instance once its watchdog is armed
        self._compared, self._level = view.specs, view.state.level
        changed = view.defects.select(self, self._has_changed, view.specs)
        absent = [unit for unit in view.state.rows if unit not in view.specs]
        gone = view.defects.select(self, lambda unit: view.me in view.row(unit).reports, absent)
        gone += view.defects.select(self, self._late.is_unreported, view.live_units)
        self._observations.catch_up(changed)
        to_report = [unit for unit in sorted([*changed, *gone]) if not view.jobs.is_stale(unit)]
        if len(to_report) < len(changed) + len(gone):
            self._compared = None  # compare again when the stale units have been read
        if to_report:
            self._proposals.ensure(self, self._next_report(to_report), lambda _: self.compare_again())

    def _has_changed(self, unit: UnitName) -> bool:
        """Whether the log lacks a local annotation or its error, and can take it."""
        view, row = self._view, self._view.state.rows.get(unit)
        if row is not None and view.me in row.reports:
            is_same = view.state.specs.is_same(row.reports[view.me], self._spec_to_report(unit))
            if is_same and row.errors.get(view.me) == view.errors.get(unit):
                return False
        # An annotation with a key that some member does not know waits for that member's upgrade.
        return not view.level_obstacle(view.specs[unit]) and (row is not None or unit not in self._removed)

    def _spec_to_report(self, unit: UnitName) -> UnitSpec:
        """Return this node's annotation, or that of the others if an error keeps the unit from running here.

        Files with an error may lack a whole drop-in. Their annotation must not delay the adoption of the
        right one, or lower Instances= for the other nodes. The same holds for an address of which this node
        has only the template, because it lacks the unit with Address=. If all nodes have an error, the
        adopted annotation stays: a mistyped Ticket= must not free a running unit from its ticket.
        """
        view, own, owners = self._view, self._view.specs[unit], self._lacking_owners(unit)
        if not (owners or unit in view.errors):
            return own
        row = view.row(unit)
        others = [view.state.nodes[name] for name in sorted(row.offered_by) if name != view.me]
        if owners:
            others = [node for node in others if any(node.name in view.row(one).reports for one in owners)]
        sound = [node for node in others if node.is_worker and node.state is NodeState.ONLINE]
        if owners:  # while their nodes are away, the address must not become free to run without them
            sound += [node for node in others if node.is_worker]
        if not sound:
            return row.spec if row.spec is not None and unit in view.errors else own
        is_in_use = self._is_running(unit) or view.grant(unit) is not None
        return own if is_in_use else view.state.specs.get(row.reports[sound[0].name])

    def _lacking_owners(self, unit: UnitName) -> list[UnitName]:
        """List the units that this node lacks, and that an address follows only on other nodes."""
        view, own = self._view, self._view.specs.get(unit)
        if own is None or not is_address(unit) or own.colocate_with:
            return []
        reported = map(view.state.specs.get, view.row(unit).reports.groups)
        return [name for one in reported for name in one.colocate_with if name not in view.specs]

    def _next_report(self, units: list[UnitName]) -> ReportSpecs:
        """Return the entry that reports these units, or the first piece of them if many need their spec."""
        view = self._view
        logged = [unit for unit in units if unit in view.state.rows]
        digests = dict(view.defects.each(self, self._adopted_digest, logged))
        if len(units) - len(digests) > PIECE_UNITS:
            units = first_piece(units, view.specs)
        same = frozenset(unit for unit in units if unit in digests)
        reports = tuple(view.defects.each(self, self._report, [unit for unit in units if unit not in same]))
        is_first = any(not view.row(unit).reports for unit in units)
        online = [
            name for name, row in view.state.nodes.items() if is_first and row.state is NodeState.ONLINE
        ]
        return _limit_size(
            ReportSpecs(
                node=view.me,
                reports=reports,
                adopted=to_bitmap(view.state.rows, same),
                checksum=checksum(digests[unit] for unit in view.state.rows if unit in same),
                at_usec=self._proposals.boot_time_usec + view.now if is_first else 0,
                unreachable=tuple(name for name in online if not view.is_reachable(name)),
            )
        )

    def _report(self, unit: UnitName) -> SpecReport:
        return SpecReport(
            unit=unit,
            spec=self._spec_to_report(unit) if unit in self._view.specs else None,
            is_running=self._is_running(unit),
            error=self._view.errors.get(unit, ""),
            is_late=self._is_running(unit) and self._late.is_late(unit),
        )

    def _adopted_digest(self, unit: UnitName) -> tuple[UnitName, str] | None:
        """Return a unit with the digest of its annotation, if ``ReportSpecs.adopted`` can report it."""
        view, row = self._view, self._view.row(unit)
        is_plain = view.me not in row.reports and unit not in view.errors and not self._is_running(unit)
        text = adopted_digest(row, view.state.specs) if is_plain and row.spec == view.specs.get(unit) else ""
        return (unit, text) if text else None

    def _is_running(self, unit: UnitName) -> bool:
        """Whether the unit runs here, and is annotated here, was adopted as a per-node unit or is watched.

        Whether a grant covers the instance is decided when the report is applied, because the grant may have
        ended by then.
        """
        view, adopted = self._view, self._view.row(unit).spec
        was_per_node = adopted is not None and not adopted.is_exclusive
        is_known = unit in view.specs or was_per_node or self._late.is_watched(unit)
        return is_known and not view.observed(unit).is_still


def _limit_size(command: ReportSpecs) -> ReportSpecs:
    """Leave reports for the next entry until the command fits into one. A single annotation always fits."""
    while len(command.reports) > 1:
        try:
            encode_command(command)
            break
        except TooLargeError:
            command = replace(command, reports=command.reports[: len(command.reports) // 2])
    return command
