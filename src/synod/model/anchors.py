# SPDX-License-Identifier: LGPL-2.1-or-later
"""The entry that anchors grants, so that the expiry of their node's lease does not end them.

engine/fencing/anchors.py proposes it. The rule is in docs/safety.md, 3.22.
"""

from dataclasses import dataclass

from synod.base.ids import NodeName, UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class AnchorGrants:
    """Sets or removes ``Grant.anchor`` of the grants that a node holds for these units."""

    TAG = 203
    LEVEL = 3

    node: NodeName
    units: tuple[UnitName, ...]
    removes_until: int = 0
    """0 sets new anchors. A log index removes the anchors up to it, so a late entry spares newer anchors."""
