# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adoption: which annotation of a unit counts, and what becomes of copies that ran before it was annotated.

Law 1: a row has one adopted spec. A new one is adopted when every online node that has the unit reports it,
       or by an administrator's word; until then a node with another one gets no new grant, and the strictest
       of all reported limits counts. So does that of a node that is not online, while it has a grant.
Law 2: an annotation alone starts and stops nothing. A copy that ran when its node first annotated the unit
       is *found*: it counts from the entry that reports it, so that nothing is placed beside it.
Law 3: found copies are granted in place when no more run than may; else the unit is in conflict: nothing is
       started or stopped until somebody stops one.

Source: safety rules 7.1 and 7.2.
"""

from collections.abc import Mapping
from typing import Final

from synod.base.ids import NodeName
from synod.model.commands import Desired, NodeState, RequestedRole, SpecReport
from synod.model.rows import NodeRow, Row
from synod.model.spec_index import Edges, SpecIndex
from synod.model.unit_state import DOWN_STATES

Nodes = Mapping[NodeName, NodeRow]
UNHEARD: Final = "unknown"
"""In the place of a state: a copy may run on a node that cannot be heard, and no grant accounts for it."""
_SILENT: Final = (NodeState.LOST, NodeState.LEAVING, NodeState.UNMANAGED)


def take(row: Row, node: NodeName, report: SpecReport, specs: SpecIndex, index: int) -> None:
    """Note what one node says of a unit."""
    if report.spec is None:
        withdraw(row, node, specs)
        row.found.pop(node, None)
        if report.is_running and row.is_per_node:
            row.found[node] = index  # it counts as soon as another node knows a limit
        return
    before, row.reports[node] = row.reports.get(node), specs.add(report.spec)
    _forget_unless_reported(before, row, specs)
    is_limited = report.spec.is_exclusive or (row.spec is not None and row.spec.is_exclusive)
    if not report.is_running or not is_limited or row.grant_on(node) is not None:
        row.found.pop(node, None)
    else:
        row.found.setdefault(node, index)


def withdraw(row: Row, node: NodeName, specs: SpecIndex) -> bool:
    """Forget what one node said of a unit; return whether it had said anything."""
    before = row.reports.pop(node, None)
    _forget_unless_reported(before, row, specs)
    return before is not None


def _forget_unless_reported(text: str | None, row: Row, specs: SpecIndex) -> None:
    if text is not None and text not in row.reports.values():
        specs.forget(text)


def readopt(row: Row, nodes: Nodes, specs: SpecIndex, edges: Edges, index: int) -> bool:
    """Adopt what every node that counts reports; return whether the spec changed."""
    voices = [text for node, text in row.reports.items() if nodes[node].state is NodeState.ONLINE]
    if len(dict.fromkeys(voices)) != 1 or (row.spec is not None and specs.is_same(voices[0], row.spec)):
        return False
    if _is_limited_by_the_silent(row, specs.get(voices[0]).instances, nodes, specs):
        return False
    replace(row, voices[0], nodes, specs, edges, index)
    return True


def _is_limited_by_the_silent(row: Row, wanted: int | None, nodes: Nodes, specs: SpecIndex) -> bool:
    """Whether a node that is not online may run a copy, and knows that fewer than ``wanted`` are allowed."""
    silent = [grant.node for grant in row.grants.values() if nodes[grant.node].state in _SILENT]
    limits = [specs.get(row.reports[node]).instances for node in silent if node in row.reports]
    return any(most is not None and (wanted is None or most < wanted) for most in limits)


def replace(row: Row, text: str, nodes: Nodes, specs: SpecIndex, edges: Edges, index: int) -> None:
    """Let the spec of a digest count from now on.

    What ran under Instances=all has no grants: where the number is limited now, its copies are found, and
    those that nobody can hear of count as such. In the other direction grants have no meaning any more; that
    they allowed a copy is remembered. Where the annotation is gone a copy counts as found: nothing else
    would make its node tell of its end.
    """
    old, spec = row.spec, specs.get(text)
    edges.replace(old, spec)
    row.spec, row.may_fail_back = spec, False
    if not spec.is_exclusive:
        for node in [grant.node for grant in row.grants.values()]:
            if nodes[node].state in _SILENT and row.observed.get(node, "inactive") in DOWN_STATES:
                row.observed[node] = UNHEARD  # it was given a start, and may not have told of it
        copies = {grant.node: index for grant in row.grants.values()} | row.found
        row.grants, row.found = {}, {node: at for node, at in copies.items() if node not in row.reports}
    elif old is not None and not old.is_exclusive:
        # Also where the annotation is gone: the copy that was granted before that ran on.
        known = dict.fromkeys((*row.reports, *row.observed))
        running = [node for node in known if _may_be_running(row, node, nodes, specs)]
        row.found = {node: index for node in running if row.grant_on(node) is None} | row.found


def _may_be_running(row: Row, node: NodeName, nodes: Nodes, specs: SpecIndex) -> bool:
    """Whether a copy may run where nobody knew of a limit: who cannot be heard may have started one."""
    is_silent = nodes[node].state in _SILENT and is_per_node(row, node, specs)
    return row.observed.get(node, "inactive") not in DOWN_STATES or is_silent


def is_per_node(row: Row, node: NodeName, specs: SpecIndex) -> bool:
    """Whether a node's own annotation makes the unit per-node: it then needs no grant and no watchdog."""
    text = row.reports.get(node)
    return text is not None and not specs.get(text).is_exclusive


def differing(row: Row, specs: SpecIndex) -> list[NodeName]:
    """List the nodes whose annotation is not the adopted one, by name."""
    spec = row.spec
    if spec is None:
        return []
    return sorted(node for node, text in row.reports.items() if not specs.is_same(text, spec))


def limit(row: Row, nodes: Nodes, specs: SpecIndex) -> int | None:
    """Return the least number of copies that the adopted spec or an online node allows; None: any."""
    said = [row.spec.instances] if row.spec is not None else []
    said += [specs.get(text).instances for node, text in row.reports.items()
             if nodes[node].state is NodeState.ONLINE]  # fmt: skip
    return min((number for number in said if number is not None), default=None)


def claims(row: Row, nodes: Nodes, specs: SpecIndex) -> list[NodeName]:
    """List the nodes whose found copies are to be granted in place, by name; none when that is too many."""
    most = limit(row, nodes, specs)
    if row.spec is None or not row.spec.is_exclusive or most is None or _is_unwanted(row):
        return []
    if len(row.counted) + len(row.found) > most:
        return []
    told = [node for node in row.found if row.observed.get(node) != UNHEARD]
    return sorted(node for node in told if not _obstacle(row, node, nodes, specs))


def conflict(row: Row, nodes: Nodes, specs: SpecIndex) -> str:
    """Say why nothing may be started or stopped, and what to do about it; empty when all is well."""
    most = limit(row, nodes, specs)
    if row.spec is None or not row.spec.is_exclusive or most is None or _is_unwanted(row):
        return ""
    copies = sorted(dict.fromkeys([*row.found, *(grant.node for grant in row.counted)]))
    where = f"{row.unit} runs on {', '.join(copies)}"
    if row.found and len(copies) > most:
        what = f"conflict: {where}, Instances={most}: nothing is started or stopped until this is resolved"
        # On a node that holds a grant a stop would mean all of them.
        left = most - len(row.counted)
        stop_survivors = f" all but {left} of" if left > 0 else ""
        return f"{what}; run 'systemctl stop {row.unit}' on{stop_survivors} {', '.join(sorted(row.found))}"
    if len(copies) > most:
        return f"conflict: {where}, Instances={most}; run 'synodctl stop {row.unit}', then start it again"
    for node in sorted(row.found):
        obstacle = _obstacle(row, node, nodes, specs)
        if obstacle:
            return f"conflict: {row.unit} runs on {node} and cannot be granted there: {obstacle}"
    return ""


def _is_unwanted(row: Row) -> bool:
    """Whether somebody said "stop" after the copies were found: then they are stopped like any other."""
    is_later = all(row.revision > index for index in row.found.values())
    return row.desired is Desired.STOPPED and is_later


def _obstacle(row: Row, node: NodeName, nodes: Nodes, specs: SpecIndex) -> str:
    if nodes[node].role is RequestedRole.WITNESS:
        return f"a witness runs no units; stop it there with: systemctl stop {row.unit}"
    if nodes[node].state is not NodeState.ONLINE:
        return f"the node is {nodes[node].state}"
    if node not in row.reports:
        return f"it is not annotated there; stop it with: systemctl stop {row.unit}"
    if row.spec is None or not specs.is_same(row.reports.get(node, ""), row.spec):
        return (
            "its annotation differs from the adopted one; make them equal, or adopt it with: "
            f"synodctl adopt {row.unit} --from {node}"
        )
    return ""
