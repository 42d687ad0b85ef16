# SPDX-License-Identifier: LGPL-2.1-or-later
"""The warnings about copies of data that cannot take over (model/facts.py, model/copies.py)."""

from collections.abc import Iterator

from synod.base.ids import NodeName, UnitName
from synod.base.ocf import Mark
from synod.model.attributes import STALE
from synod.model.commands import Desired
from synod.model.copies import Copies
from synod.model.obstacles import ALLOWED, Rule
from synod.model.rows import Row, allowed_nodes
from synod.model.state import ClusterState

_CANDIDATE = ALLOWED - {Rule.WHERE}


def copy_warnings(state: ClusterState) -> list[str]:
    """Name each stale copy of a unit that should run, and the problems of replicated devices."""
    texts = [text for _, row in sorted(state.rows.items()) if row.is_wanted for text in _stale(state, row)]
    for name in sorted(state.applications.resources):
        copies, row = state.resource(name).copies, state.rows.get(UnitName(f"synod-ocf@{name}.service"))
        if copies.is_tracked and row is not None and row.desired is not Desired.STOPPED:
            texts += _of_device(copies, row, allowed_nodes(row, state.nodes, _CANDIDATE))
    return texts


def _stale(state: ClusterState, row: Row) -> Iterator[str]:
    conditions = [one for one in row.spec.where if not one.holds(STALE)] if row.spec is not None else []
    for node in allowed_nodes(row, state.nodes, _CANDIDATE) if conditions else ():
        for name in dict.fromkeys(one.attribute for one in conditions):
            if state.nodes[node].attribute(name) == STALE:
                yield f"the data on '{node}' is stale ({name}={STALE}), so it cannot take over '{row.unit}'"


def _of_device(copies: Copies, row: Row, nodes: list[NodeName]) -> Iterator[str]:
    reports = [one for one in copies.resource.copies if one.node in nodes]
    devices = (
        ", ".join(dict.fromkeys(one.device for report in reports for one in report.volumes)) or row.unit
    )
    if split := [f"'{node}'" for node in nodes if copies.mark_of(node) == Mark.SPLIT_BRAIN]:
        yield (
            f"{devices} is in split brain, and is not promoted on {' or '.join(split)}; each copy may have "
            "writes that the other lacks; see 'Split brain' in synod-drbd(8)"
        )
        return
    yield from (one.trouble for one in reports if one.trouble)
    holders = [one.node for one in copies.resource.instances if one.node in nodes]
    if copies.size_difference and not set(holders) <= set(copies.current):
        yield f"{copies.size_difference}; see 'Backing devices' in synod-drbd(8)"
    for node in holders:
        if not copies.has_all_writes(node):
            yield (
                f"the copy of {devices} on '{node}' is stale ({copies.attribute} is "
                f"{copies.mark_of(node) or 'not set'}), and cannot take over before a resynchronization"
            )
        elif copies.is_unconfirmed(node) and not any(one.trouble for one in reports if one.node == node):
            yield (
                f"the copy of {devices} on '{node}' is not promoted before DRBD has reached its peer, which "
                "may have later writes; see 'A copy without its peer' in synod-drbd(8)"
            )
