# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a unit's ``[X-Synod]`` annotation asks for, checked once and frozen.

The log adopts a spec, the planner follows it, and nodes compare specs by digest. Files, sections and line
numbers belong to ``synod.config``. Keys: synod-unit(5).
"""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, fields
from enum import StrEnum
from typing import Final

from synod.base.ids import NodeName, UnitName, is_node_name, is_ticket_name, is_unit_name
from synod.base.usec import USEC_PER_SEC, Usec
from synod.model.attributes import INFINITY, Condition, Preference, check_score
from synod.model.placement import Affinity, Share, Spread, Use

DEPENDENCY_TIMEOUT_DEFAULT: Final = Usec(90 * USEC_PER_SEC)
FAILURE_EXPIRE_DEFAULT: Final = Usec(600 * USEC_PER_SEC)
FAILURE_LIMIT_DEFAULT: Final = 3
"""Failures on one node after which another one is tried: a crash is best cured in place, where partners and
warm caches are; what fails three times within the span above is not cured by the fourth start.
"""
FAILURE_LIMIT_MAX: Final = 1000
STICKINESS_DEFAULT: Final = 1
"""Keeps a unit in place when nothing else matters, and is smaller than any preference."""
INSTANCES_MAX: Final = 1024
NAMES_MAX: Final = 1024
"""Names that one list may hold; a longer one is a mistake, and would be copied to every node."""

UNIT_LISTS: Final = (
    "after", "before", "requires", "wants", "binds_to", "colocate_with", "separate_from", "requisite",
    "part_of", "upholds", "conflicts", "propagates_stop_to", "stop_propagated_from", "on_failure",
    "on_success", "propagates_reload_to", "reload_propagated_from", "requires_any", "after_any",
    "serialize",
)  # fmt: skip
"""The fields that list units."""
NODE_LISTS: Final = ("nodes", "avoid_nodes")
"""The fields that list nodes."""
SPANS: Final = ("dependency_timeout_usec", "failure_expire_usec")
"""Fields that are times above zero."""
AFFINITY_FIELDS: Final = ("prefer_with", "prefer_apart")
"""The fields that list units with scores."""


class Reaction(StrEnum):
    """What the cluster does about a unit that has failed, and that systemd does not start again."""

    RECOVER = "recover"
    """Start it again, here or elsewhere, within FailureLimit=."""
    STOP = "stop"
    """Stop it in the whole cluster, as an administrator would."""
    IGNORE = "ignore"
    """Leave it failed, as on one node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitSpec:
    """One unit's annotation; lists keep the order of first mention and hold no duplicates.

    ``nodes`` empty means any node. ``instances`` is the number of copies allowed in the whole cluster, or
    None for one on every eligible node (``Instances=all``). Spans are microseconds, scores are within
    +-INFINITY. ``failure_limit`` 0 means that a failed unit stays failed. ``stops_rogue_copies`` False means
    that a copy without a grant is only alarmed.

    Raises:
        ValueError: a field is out of its range; nothing is repaired.
    """

    unit: UnitName
    after: tuple[UnitName, ...] = ()
    before: tuple[UnitName, ...] = ()
    requires: tuple[UnitName, ...] = ()
    wants: tuple[UnitName, ...] = ()
    binds_to: tuple[UnitName, ...] = ()
    colocate_with: tuple[UnitName, ...] = ()
    separate_from: tuple[UnitName, ...] = ()
    nodes: tuple[NodeName, ...] = ()
    instances: int | None = 1
    dependency_timeout_usec: Usec = DEPENDENCY_TIMEOUT_DEFAULT
    avoid_nodes: tuple[NodeName, ...] = ()
    where: tuple[Condition, ...] = ()
    prefer: tuple[Preference, ...] = ()
    stickiness: int = STICKINESS_DEFAULT
    priority: int = 0
    failure_limit: int = FAILURE_LIMIT_DEFAULT
    failure_expire_usec: Usec = FAILURE_EXPIRE_DEFAULT
    stops_rogue_copies: bool = True
    requisite: tuple[UnitName, ...] = ()
    part_of: tuple[UnitName, ...] = ()
    upholds: tuple[UnitName, ...] = ()
    conflicts: tuple[UnitName, ...] = ()
    propagates_stop_to: tuple[UnitName, ...] = ()
    stop_propagated_from: tuple[UnitName, ...] = ()
    on_failure: tuple[UnitName, ...] = ()
    on_success: tuple[UnitName, ...] = ()
    propagates_reload_to: tuple[UnitName, ...] = ()
    reload_propagated_from: tuple[UnitName, ...] = ()
    stops_when_unneeded: bool = False
    requires_any: tuple[UnitName, ...] = ()
    after_any: tuple[UnitName, ...] = ()
    serialize: tuple[UnitName, ...] = ()
    shares: tuple[Share, ...] = ()
    """Of units that it names: which instances count, and how many it takes. Of others one is enough."""
    uses: tuple[Use, ...] = ()
    spread: tuple[Spread, ...] = ()
    prefer_with: tuple[Affinity, ...] = ()
    prefer_apart: tuple[Affinity, ...] = ()
    is_managed: bool = True
    """Whether the cluster recovers, moves and stops it of its own accord."""
    fails_back: bool = False
    """Whether it goes to a node that it prefers when that comes back."""
    tickets: tuple[str, ...] = ()
    """What has to be granted for it to be started."""
    stops_without_ticket: bool = True
    """Whether it is stopped when one of them is revoked."""
    has_influence: bool = True
    """Whether its preferences still count for the units it is colocated with, once those have been up."""
    when_failed: Reaction = Reaction.RECOVER
    fences_when_stuck: bool = False
    """Whether its node is reset when it cannot be stopped there."""
    shutdown_wait_usec: int | None = 0
    """How long it stays down for a node that is shut down, before it starts elsewhere; None: for ever."""
    starts_first: bool = False
    """Whether a planned move starts it on its new node before it stops on the old one."""
    stops_without_quorum: bool = False
    """Whether a node without the quorum stops it even if nobody else can take it over."""

    def __post_init__(self) -> None:
        if not is_unit_name(self.unit):
            raise ValueError(f"'{self.unit}' is not a unit name")
        for name in UNIT_LISTS:
            _check_names(name, getattr(self, name), is_valid=is_unit_name)
        for name in NODE_LISTS:
            _check_names(name, getattr(self, name), is_valid=is_node_name)
        _check_names("tickets", self.tickets, is_valid=is_ticket_name)
        for name in AFFINITY_FIELDS:
            _check_names(name, tuple(one.unit for one in getattr(self, name)), is_valid=is_unit_name)
        _check_unique("where", self.where)
        _check_unique("prefer", tuple(preference.term for preference in self.prefer))
        _check_unique("shares", tuple(share.unit for share in self.shares))
        _check_unique("uses", tuple(use.attribute for use in self.uses))
        _check_unique("spread", tuple(spread.attribute for spread in self.spread))
        _check_numbers(self)

    @property
    def is_exclusive(self) -> bool:
        """Whether the number of copies is limited, so that each one needs a grant under a lease."""
        return self.instances is not None

    @property
    def needs_room(self) -> bool:
        """Whether it matters how much, or how many of its set, a node has already."""
        return bool(self.uses or self.spread)

    @property
    def pulled_in(self) -> tuple[UnitName, ...]:
        """The units that a start of this one starts as well, in order of first mention."""
        weakly = (*self.wants, *self.upholds, *self.requires_any)
        return tuple(dict.fromkeys((*self.requires, *self.binds_to, *weakly)))

    @property
    def needed(self) -> tuple[UnitName, ...]:
        """The units without which this one is not started."""
        return (*self.requires, *self.binds_to, *self.requisite)

    def share_of(self, unit: UnitName) -> Share | None:
        """Return what this unit means by another one, if it is not just any instance."""
        return next((share for share in self.shares if share.unit == unit), None)

    @property
    def awaited(self) -> tuple[UnitName, ...]:
        """The units that it pulls in by a mirror; for what an exclusive unit requires its gate waits."""
        required = () if self.is_exclusive else self.requires
        return (*required, *self.binds_to, *self.wants, *self.upholds, *self.requires_any)

    @property
    def mirrored(self) -> tuple[UnitName, ...]:
        """The units for which the nodes of this one may have a mirror: it starts, or stops, with them."""
        return tuple(dict.fromkeys((*self.pulled_in, *self.stop_propagated_from)))

    @property
    def summoned(self) -> tuple[UnitName, ...]:
        """The units that may be started because of this one, whatever becomes of it."""
        return tuple(dict.fromkeys((*self.pulled_in, *self.on_failure, *self.on_success)))


_FIELDS: Final = sorted(fields(UnitSpec), key=lambda field: field.name)


def digest(spec: UnitSpec) -> str:
    """Return 64 hex digits that are equal on two nodes exactly when the specs are equal.

    Fields are hashed by name and those at their default are left out: a later release that adds a key
    computes the same digest for every annotation that does not use it.
    """
    state = hashlib.sha256()
    for field in _FIELDS:
        value = getattr(spec, field.name)
        if value != field.default:
            # Nothing in a list holds a space or a newline: lines cannot be confused.
            items = value if isinstance(value, tuple) else ("all" if value is None else value,)
            state.update(f"{field.name} {' '.join(map(str, items))}\n".encode())
    return state.hexdigest()


def _check_numbers(spec: UnitSpec) -> None:
    if spec.instances is not None and not 1 <= spec.instances <= INSTANCES_MAX:
        raise ValueError(f"instances is {spec.instances}, not within 1..{INSTANCES_MAX}")
    if not 0 <= spec.stickiness <= INFINITY:
        raise ValueError(f"stickiness is {spec.stickiness}, not within 0..{INFINITY}")
    check_score(spec.priority)
    if not 0 <= spec.failure_limit <= FAILURE_LIMIT_MAX:
        raise ValueError(f"failure_limit is {spec.failure_limit}, not within 0..{FAILURE_LIMIT_MAX}")
    for name in SPANS:
        if getattr(spec, name) <= 0:
            raise ValueError(f"{name} is not positive")
    if (spec.shutdown_wait_usec or 0) < 0:
        raise ValueError("shutdown_wait_usec is negative")


def _check_names(field: str, names: tuple[str, ...], *, is_valid: Callable[[str], bool]) -> None:
    if not names:  # as most are, and a state has thousands of specs
        return
    _check_unique(field, names)
    for name in names:
        if not is_valid(name):
            raise ValueError(f"{field} lists '{name}', which is not a valid name")


def _check_unique(field: str, items: tuple[object, ...]) -> None:
    if len(items) > NAMES_MAX:
        raise ValueError(f"{field} lists {len(items)} names, more than {NAMES_MAX}")
    if len(dict.fromkeys(items)) != len(items):
        raise ValueError(f"{field} lists a name twice")
