# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adoption: which annotation of a unit applies, and how pre-existing instances are treated.

Invariant 1: a row has a single adopted spec. A new spec is adopted when every online node that has the unit
    reports it, or by ``synodctl adopt``. Until then, a node with a different spec gets no new grant, and the
    lowest reported Instances= applies. The limit of a node that is not online also applies, as long as that
    node holds a grant.
Invariant 2: an annotation alone stops nothing, and starts no unit that is stopped. An instance that was
    running when its node first annotated the unit is *pre-existing* (``Row.found``). It counts towards
    Instances= from the entry that reports it, so that no additional instance is placed.
Invariant 3: pre-existing instances get grants where they run, if Instances= allows them all. Otherwise the
    unit has a *surplus*, and no instance is started or stopped until an administrator stops one.
Invariant 4: the annotations of witnesses and of nodes that have left do not count. A witness still reports
    them, so that its pre-existing instances are known.
Invariant 5: a late instance (engine/units/late.py) causes no surplus. It counts as pre-existing only if
    there is room for it, and is a rogue instance otherwise.

A unit with only pre-existing instances gets no more before a start request, because the log may not know
them all yet.

Source: docs/safety.md, 7.1 and 7.2.
"""

import dataclasses
import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, UnitName, state_word
from synod.base.node_map import from_bitmap
from synod.model import data
from synod.model.commands import (
    AdoptSpec,
    Change,
    Desired,
    NodeState,
    ReportSpecs,
    RequestedRole,
    SpecReport,
)
from synod.model.obstacles import ANNOTATION
from synod.model.rows import NodeRow, Row, boot_of, may_run
from synod.model.spec import UnitSpec
from synod.model.spec_index import Edges, SpecIndex
from synod.model.tickets import Ticket, note_lacks
from synod.model.unit_state import DOWN_STATES

Nodes = Mapping[NodeName, NodeRow]
UNHEARD: Final = "unknown"
"""The observed state of an instance that may run without a grant on a node that cannot report it."""
SURPLUS_LEVEL: Final = 2
"""The feature level from which end_surplus() applies, and an alarm has the present words of surplus()."""
_SILENT: Final = (NodeState.LOST, NodeState.LEAVING, NodeState.UNATTENDED)


def take(row: Row, node: NodeName, report: SpecReport, specs: SpecIndex, index: int) -> None:
    """Record a node's report of a unit's annotation."""
    is_found = report.is_running and not (report.is_late and node not in row.found and is_full(row))
    if report.spec is None:
        withdraw(row, node, specs)
        row.found.pop(node, None)
        if is_found and (row.is_per_node or node in row.missed_by):
            row.found[node] = index  # that of a per-node unit counts as soon as another node reports a limit
        return
    row.missed_by.pop(node, None)
    before, row.reports[node] = row.reports.get(node), specs.add(report.spec)
    _forget_unless_reported(before, row, specs)
    row.errors.pop(node, None)
    if report.error:
        row.errors[node] = report.error
    is_limited = report.spec.is_exclusive or (row.spec is not None and row.spec.is_exclusive)
    if not is_found or not is_limited or row.grant_on(node) is not None:
        row.found.pop(node, None)
    else:
        row.found.setdefault(node, index)


def take_adopted(row: Row, node: NodeName, text: str) -> None:
    """Record a node's first report of a unit that does not run there. ``text`` is the adopted_digest()."""
    row.reports[node] = text
    row.found.pop(node, None)
    row.missed_by.pop(node, None)


def exceeded_limit(spec: UnitSpec | None, count: int) -> int:
    """Return Instances= if this number of instances would be a surplus; else 0."""
    return spec.instances if spec and spec.instances is not None and count > spec.instances else 0


def copies_of(row: Row) -> list[NodeName]:
    """List the nodes whose instances count towards Instances=, sorted."""
    return sorted({*row.found, *(grant.node for grant in row.counted)})


def is_full(row: Row) -> bool:
    """Whether an exclusive unit has no room for a further instance: it has enough, or must not run."""
    if row.spec is None or row.spec.instances is None:
        return False
    is_barred = (row.desired is Desired.STOPPED and row.revision > row.annotated) or bool(row.lacks)
    return is_barred or len(row.counted) + len(row.found) >= row.spec.instances


def is_missed(row: Row, node: NodeRow) -> bool:
    """Whether a node was absent at the first annotation of an exclusive unit that is meant for it too.

    On a node that the annotation excludes, a unit of the same name may serve another purpose.
    """
    if node.name not in row.missed_by or not row.reports or row.spec is None:
        return False
    return row.spec.is_exclusive and may_run(row, node, ANNOTATION)


def adopted_digest(row: Row, specs: SpecIndex) -> str:
    """Return the digest of the adopted annotation; "" if there is none, or if no node reports it."""
    for text in row.reports.groups:
        if row.spec is not None and specs.is_same(text, row.spec):
            return text
    return ""


def checksum(digests: Iterable[str]) -> bytes:
    """Return the SHA-256 of a sequence of digests, or no bytes for an empty sequence."""
    text = " ".join(digests)
    return hashlib.sha256(text.encode()).digest() if text else b""


def is_unanimous(row: Row, specs: SpecIndex) -> bool:
    """Whether all reports have the adopted annotation. The states of the nodes then change nothing."""
    return len(row.reports.groups) == 1 and bool(adopted_digest(row, specs))


def needs_no_node(row: Row) -> bool:
    """Whether a further node with the adopted annotation changes nothing for the unit's other nodes."""
    if row.spec is None or row.found or row.errors or len(row.reports.groups) > 1:
        return False
    if row.spec.instances is None:
        return row.desired is None
    return row.desired is not Desired.STARTED or len(row.staying_on) >= row.spec.instances


def withdraw(row: Row, node: NodeName, specs: SpecIndex) -> bool:
    """Drop a node's report of a unit's annotation, and return whether there was a report."""
    before = row.reports.pop(node, None)
    row.errors.pop(node, None)
    _forget_unless_reported(before, row, specs)
    return before is not None


def _forget_unless_reported(text: str | None, row: Row, specs: SpecIndex) -> None:
    if text is not None and text not in row.reports.groups:
        specs.forget(text)


def candidates(row: Row, nodes: Nodes) -> dict[NodeName, str]:
    """Return the digests of the annotations that may be adopted, by node."""
    return {node: text for node, text in row.reports.items() if nodes[node].is_worker}


def _online_digests(row: Row, nodes: Nodes) -> list[str]:
    """List the distinct digests that online nodes report, other than witnesses."""
    return [
        text
        for text, names in row.reports.groups.items()
        if any(nodes[name].state is NodeState.ONLINE and nodes[name].is_worker for name in names)
    ]


def readopt(row: Row, nodes: Nodes, specs: SpecIndex, edges: Edges, index: int) -> bool:
    """Adopt the spec that all online nodes report, if they agree. Return whether the spec changed."""
    voices = _online_digests(row, nodes)
    if len(voices) != 1 or (row.spec is not None and specs.is_same(voices[0], row.spec)):
        return False
    if _is_limited_by_the_silent(row, specs.get(voices[0]).instances, nodes, specs):
        return False
    replace(row, voices[0], nodes, specs, edges, index)
    return True


def _is_limited_by_the_silent(row: Row, wanted: int | None, nodes: Nodes, specs: SpecIndex) -> bool:
    """Whether a grant holder that is not online has an annotation with a lower limit than ``wanted``."""
    silent = [grant.node for grant in row.grants.values() if nodes[grant.node].state in _SILENT]
    limits = [specs.get(row.reports[node]).instances for node in silent if node in row.reports]
    return any(most is not None and (wanted is None or most < wanted) for most in limits)


def replace(row: Row, text: str, nodes: Nodes, specs: SpecIndex, edges: Edges, index: int) -> None:
    """Adopt the spec with the digest ``text``.

    If a per-node unit becomes exclusive, its instances have no grants. They become pre-existing instances,
    including those that may run on nodes which are not online.

    If an exclusive unit becomes per-node, its grants are dropped, but the row records that their instances
    may be running. On a node that no longer has the annotation, the instance becomes pre-existing. Otherwise
    that node would not report the instance's end.
    """
    old, spec = row.spec, specs.get(text)
    edges.replace(old, spec)
    row.spec, row.may_fail_back = spec, False
    if not spec.is_exclusive:
        for node in [grant.node for grant in row.grants.values()]:
            if nodes[node].state in _SILENT and row.observed.get(node, "inactive") in DOWN_STATES:
                row.observed[node] = UNHEARD  # it may have started without reporting that
        copies = {grant.node: index for grant in row.grants.values()} | row.found
        row.grants, row.found = {}, {node: at for node, at in copies.items() if node not in row.reports}
    elif old is not None and not old.is_exclusive:
        # Include nodes that no longer have the annotation: an instance started earlier keeps running.
        known = dict.fromkeys((*row.reports, *row.observed))
        running = [node for node in known if _may_be_running(row, node, nodes, specs)]
        row.found = {node: index for node in running if row.grant_on(node) is None} | row.found


def _may_be_running(row: Row, node: NodeName, nodes: Nodes, specs: SpecIndex) -> bool:
    """Whether a formerly per-node unit may run on a node. A node that is not online may have started it."""
    if not nodes[node].is_worker:
        return row.observed.get(node, UNHEARD) not in {*DOWN_STATES, UNHEARD}
    is_silent = nodes[node].state in _SILENT and is_per_node(row, node, specs)
    return row.observed.get(node, "inactive") not in DOWN_STATES or is_silent


def is_per_node(row: Row, node: NodeName, specs: SpecIndex) -> bool:
    """Whether a node's own annotation makes the unit per-node: it then needs no grant and no watchdog."""
    text = row.reports.get(node)
    return text is not None and not specs.get(text).is_exclusive


def differing(row: Row, nodes: Nodes, specs: SpecIndex) -> list[NodeName]:
    """List the nodes whose annotation differs from the adopted annotation, sorted by name."""
    spec = row.spec
    if spec is None:
        return []
    others = (names for text, names in row.reports.groups.items() if not specs.is_same(text, spec))
    return sorted(name for names in others for name in names if nodes[name].is_worker)


def limit(row: Row, nodes: Nodes, specs: SpecIndex) -> int | None:
    """Return the lowest Instances= of the adopted spec and of the online nodes; None for no limit."""
    said = [row.spec.instances] if row.spec is not None else []
    said += [specs.get(text).instances for text in _online_digests(row, nodes)]
    return min((number for number in said if number is not None), default=None)


def claims(row: Row, nodes: Nodes, specs: SpecIndex) -> list[NodeName]:
    """List the nodes whose pre-existing instances should get grants, sorted; none if too many run."""
    most = limit(row, nodes, specs)
    if row.spec is None or not row.spec.is_exclusive or most is None or _is_unwanted(row):
        return []
    if len(row.counted) + len(row.found) > most:
        return []
    told = [node for node in row.found if row.observed.get(node) != UNHEARD]
    return sorted(node for node in told if not _obstacle(row, node, nodes, specs))


def surplus(row: Row, nodes: Nodes, specs: SpecIndex) -> str:
    """Describe the surplus instances that block starts and stops of a unit, and their cure; "" if none.

    This text is a format, with that of the obstacle in it: apply() ends an alarm whose stored text differs
    (model/alarms.py). Another wording needs a feature level, or replicas would diverge during an upgrade.
    """
    if not row.found and len(row.grants) <= 1:  # the usual case; Instances= is at least 1
        return ""
    most = limit(row, nodes, specs)
    if row.spec is None or not row.spec.is_exclusive or most is None or _is_unwanted(row):
        return ""
    copies = copies_of(row)
    where = f"{row.unit} runs on {', '.join(copies)}"
    if row.found and len(copies) > most:
        what = f"surplus: {where}, Instances={most}: nothing is started or stopped until this is resolved"
        # Do not suggest a node that holds a grant: below SURPLUS_LEVEL, a stop there stops all instances.
        left = most - len(row.counted)
        stop_survivors = f" all but {left} of" if left > 0 else ""
        return f"{what}; run 'systemctl stop {row.unit}' on{stop_survivors} {', '.join(sorted(row.found))}"
    if len(copies) > most:
        return f"surplus: {where}, Instances={most}; run 'synodctl stop {row.unit}', then start it again"
    for node in sorted(row.found):
        obstacle = _obstacle(row, node, nodes, specs)
        if obstacle:
            return f"surplus: {row.unit} runs on {node} and cannot be granted there: {obstacle}"
    return ""


def end_surplus(row: Row, node: NodeName) -> bool:
    """Revoke a node's grant if pre-existing instances exceed Instances=, and return whether that was done.

    It is chance which of them has got the grant, so an administrator may stop any and keep the others.
    """
    grant = row.grant_on(node)
    if grant is None or not row.found or not exceeded_limit(row.spec, len(row.counted) + len(row.found)):
        return False
    row.grants[grant.instance] = dataclasses.replace(grant, is_revoked=True)
    return True


def alarm_text(text: str, level: int) -> str:
    """Return the result of surplus() in the words that the log has at a feature level."""
    if level >= SURPLUS_LEVEL:
        return text
    return text.replace("surplus: ", "conflict: ", 1).replace(
        "the node is unattended", "the node is unmanaged"
    )


def _is_unwanted(row: Row) -> bool:
    """Whether a stop request is newer than all pre-existing instances, which then stop like any others."""
    is_later = all(row.revision > index for index in row.found.values())
    return row.desired is Desired.STOPPED and is_later


def _obstacle(row: Row, node: NodeName, nodes: Nodes, specs: SpecIndex) -> str:
    if nodes[node].role is RequestedRole.WITNESS:
        return f"a witness runs no units; stop it there with: systemctl stop {row.unit}"
    if nodes[node].state is not NodeState.ONLINE:
        return f"the node is {state_word(nodes[node].state)}"
    if row.is_masked:
        return f"it is masked in the cluster; stop it with: synodctl stop {row.unit}"
    if node not in row.reports:
        return f"it is not annotated there; stop it with: systemctl stop {row.unit}"
    if row.spec is None or not specs.is_same(row.reports.get(node, ""), row.spec):
        return (
            "its annotation differs from the adopted one; make them equal, or adopt it with: "
            f"synodctl adopt {row.unit} --from {node}"
        )
    return data.obstacle(row, node, row.hosts())


def absence(unit: UnitName, row: Row | None, nodes: dict[NodeName, NodeRow]) -> str:
    """Return why a unit has no adopted annotation, and what to do about it."""
    if row is None or not row.reports:
        return (
            f"no node of the cluster has an annotated unit '{unit}'; "
            "check its name and its [X-Synod] section, then run 'synodctl verify' and "
            "'systemctl daemon-reload'"
        )
    names = ", ".join(sorted(candidates(row, nodes)))
    if not names:
        return f"no node that runs units has '{unit}'; install it with: synodctl apply --all-nodes FILE"
    return (
        f"the annotations of '{unit}' differ between {names}; "
        f"make them equal, or choose one with: synodctl adopt {unit} --from NODE"
    )


@dataclass(frozen=True, slots=True)
class Annotations:
    """Applies the commands that report and adopt annotations to these parts of the replicated state."""

    rows: dict[UnitName, Row]
    nodes: dict[NodeName, NodeRow]
    specs: SpecIndex
    edges: Edges
    tickets: dict[str, Ticket]
    is_paused: bool

    def apply(self, command: ReportSpecs | AdoptSpec, index: int) -> Change:
        """Apply or refuse the entry at ``index``."""
        if isinstance(command, AdoptSpec):
            return self._adopt(command, index)
        return self._report(command, index)

    def _report(self, command: ReportSpecs, index: int) -> Change:
        """Record the annotations that a node reports."""
        reports = {report.unit: report for report in command.reports}
        marked = from_bitmap(self.rows.values(), command.adopted)
        same = [row for row in marked if command.node not in row.reports and row.unit not in reports]
        digests = [adopted_digest(row, self.specs) for row in same]
        if "" in digests or checksum(digests) != command.checksum:
            return Change(refusal=f"an annotation has changed since '{command.node}' compared its own")
        if command.is_complete:
            gone = (
                unit
                for unit, row in self.rows.items()
                if command.node in row.reports and unit not in reports
            )
            reports |= {unit: SpecReport(unit=unit, spec=None) for unit in gone}
        absent = self._absent(command) if command.at_usec else {}
        for unit, report in reports.items():
            row = self.rows.setdefault(unit, Row(unit=unit, is_paused=self.is_paused))
            if command.at_usec and report.spec is not None and not row.reports:
                row.annotated, row.annotated_usec, row.missed_by = index, command.at_usec, dict(absent)
            take(row, command.node, report, self.specs, index)
            self.readopt(row, index)
        units, offered = list(reports), list[UnitName]()
        for row, text in zip(same, digests, strict=True):
            (offered if needs_no_node(row) else units).append(row.unit)
            take_adopted(row, command.node, text)
        return Change(units=tuple(units), offered=tuple(offered))

    def _absent(self, command: ReportSpecs) -> dict[NodeName, str]:
        """Return the boot of each node that runs units, and is not online or cannot be reached."""
        return {
            name: boot_of(node.boot)
            for name, node in self.nodes.items()
            if node.is_worker and (node.state is not NodeState.ONLINE or name in command.unreachable)
        }

    def readopt_all(self, node: NodeName, index: int) -> list[UnitName]:
        """Repeat adoption after a node's state changed. Return units whose spec or limit may differ."""
        rows = [row for row in self.rows.values() if node in row.reports]
        rows = [row for row in rows if row.found or not is_unanimous(row, self.specs)]
        changed = [row.unit for row in rows if self.readopt(row, index)]
        unsettled = (row for row in rows if row.found or differing(row, self.nodes, self.specs))
        return [*changed, *(row.unit for row in unsettled)]

    def readopt(self, row: Row, index: int) -> bool:
        """Adopt the annotation on which the online nodes agree. Return whether it is a new one."""
        is_new = readopt(row, self.nodes, self.specs, self.edges, index)
        note_lacks(row, self.tickets)
        return is_new

    def _adopt(self, command: AdoptSpec, index: int) -> Change:
        """Adopt the annotation that an administrator has chosen."""
        row = self.rows.get(command.unit)
        text = row.reports.get(command.node) if row is not None else None
        if row is None or text is None:
            return Change(refusal=f"'{command.node}' has no annotated unit '{command.unit}'")
        if not self.nodes[command.node].is_worker:
            return Change(refusal=f"'{command.node}' is a witness or has left; name a node that runs units")
        replace(row, text, self.nodes, self.specs, self.edges, index)
        note_lacks(row, self.tickets)
        return Change(units=(command.unit,))
