# SPDX-License-Identifier: LGPL-2.1-or-later
"""The spec of a unit: its ``[X-Synod]`` annotation as a validated, immutable value.

The log adopts a spec, the planner follows it, and nodes compare specs by digest. ``synod.config`` deals with
files, sections and line numbers. synod-unit(5) describes the keys.
"""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from enum import StrEnum
from typing import Final

from synod.base.codec import SINCE
from synod.base.ids import NodeName, UnitName, is_node_name, is_ticket_name, is_unit_name
from synod.base.usec import USEC_PER_SEC, Usec
from synod.model.attributes import (
    BUILT_IN,
    COPY_PREFIX,
    INFINITY,
    READY_PREFIX,
    Condition,
    Preference,
    check_score,
    is_attribute_name,
    is_built_in,
)
from synod.model.placement import Affinity, Share, Spread, Use
from synod.model.unit_state import is_address

DEPENDENCY_TIMEOUT_DEFAULT: Final = Usec(90 * USEC_PER_SEC)
FAILURE_EXPIRE_DEFAULT: Final = Usec(600 * USEC_PER_SEC)
FAILURE_LIMIT_DEFAULT: Final = 3
"""The number of failures on a node after which another node is tried.

A crashed unit is best restarted in place, near its colocated units and its warm caches. After three failures
within FAILURE_EXPIRE_DEFAULT, a fourth start is unlikely to help.
"""
FAILURE_LIMIT_MAX: Final = 1000
HEALTH_SPAN_DEFAULT: Final = Usec(10 * USEC_PER_SEC)
"""The interval and the timeout of a health check: long enough that a busy service is not stopped."""
HEALTH_INTERVAL_OFF: Final = Usec((1 << 63) - 1)
"""HealthCheckIntervalSec=infinity, which switches the checks of a unit off."""
HEALTH_THRESHOLD_DEFAULT: Final = 3
HEALTH_CHECK_LENGTH_MAX: Final = 4096
"""In characters. A longer command belongs in a script, because every node keeps a copy."""
STICKINESS_DEFAULT: Final = 1
"""Keeps a unit in place when nothing else matters, and is smaller than any preference."""
NEGATION: Final = "!"
"""Precedes a ticket that must not be granted, in Ticket= and in ``Row.lacks``."""
INSTANCES_MAX: Final = 1024
NAMES_MAX: Final = 1024
"""The maximum length of a list. A longer list is a mistake, and would be copied to every node."""

UNIT_LISTS: Final = (
    "after",
    "before",
    "requires",
    "wants",
    "binds_to",
    "colocate_with",
    "separate_from",
    "requisite",
    "part_of",
    "upholds",
    "conflicts",
    "propagates_stop_to",
    "stop_propagated_from",
    "on_failure",
    "on_success",
    "propagates_reload_to",
    "reload_propagated_from",
    "requires_any",
    "after_any",
    "serialize",
    "stop_after",
)
"""The fields that list units."""
NODE_LISTS: Final = ("nodes", "avoid_nodes")
"""The fields that list nodes."""
SPANS: Final = (
    "dependency_timeout_usec",
    "failure_expire_usec",
    "health_interval_usec",
    "health_timeout_usec",
)
"""The fields that hold a positive time span."""
AFFINITY_FIELDS: Final = ("prefer_with", "prefer_apart")
"""The fields that list units with scores."""


class Reaction(StrEnum):
    """The cluster's reaction to a failed unit that systemd does not restart (OnUnitFailure=)."""

    RECOVER = "recover"
    """Start the unit again, on the same node or another node, within FailureLimit=."""
    STOP = "stop"
    """Stop the unit in the whole cluster, as an administrator would."""
    IGNORE = "ignore"
    """Leave the unit failed, as systemd does on a single node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitSpec:
    """The annotation of a unit. Lists keep the order of first mention and have no duplicates.

    An empty ``nodes`` allows any node. ``instances`` is the number of instances allowed in the whole
    cluster, or None for an instance on every eligible node (``Instances=all``). Time spans are in
    microseconds, and scores are within +-INFINITY. With ``failure_limit`` 0, a failed unit stays failed. If
    ``stops_rogue_copies`` is False, a rogue instance only raises an alarm.

    Raises:
        ValueError: a field is out of range. Values are never corrected.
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
    """Which instances of a provider qualify, and how many are required. The default is any instance."""
    uses: tuple[Use, ...] = ()
    spread: tuple[Spread, ...] = ()
    prefer_with: tuple[Affinity, ...] = ()
    prefer_apart: tuple[Affinity, ...] = ()
    is_managed: bool = True
    """Whether the cluster recovers, moves and stops the unit without a request (Manage=)."""
    fails_back: bool = False
    """Whether the unit moves with its group to a better node when a node returns (Failback=)."""
    tickets: tuple[str, ...] = ()
    """The tickets that must be granted before the unit starts."""
    stops_without_ticket: bool = True
    """Whether the unit is stopped when one of its tickets is revoked."""
    has_influence: bool = True
    """Whether this unit still affects the placement of its colocated units once they have been up."""
    when_failed: Reaction = Reaction.RECOVER
    fences_when_stuck: bool = False
    """Whether a node that cannot stop the unit is reset (OnStopFailure=fence)."""
    shutdown_wait_usec: int | None = 0
    """How long the unit waits for a node that was shut down before it starts elsewhere; None: no limit."""
    starts_first: bool = False
    """Whether a planned move starts the unit on the new node before stopping it on the old node."""
    stops_without_quorum: bool = False
    """Whether a node without a quorum stops the unit even if no other node can take it over."""
    health_check: str = ""
    """The command line of HealthCheck=, with its quotes and specifiers; empty if there is no check."""
    health_interval_usec: Usec = HEALTH_SPAN_DEFAULT
    health_timeout_usec: Usec = HEALTH_SPAN_DEFAULT
    health_threshold: int = HEALTH_THRESHOLD_DEFAULT
    """The number of consecutive failed checks after which the unit counts as failed."""
    kills_mount_users: bool = True
    """Whether the processes that keep the cluster from unmounting the unit are killed."""
    retries_after_expiry: bool = False
    """FailureRetry= of release 0.1.0. It has an effect only at feature level 1 (unit_recovery.py)."""
    fences_without_ticket: bool = False
    """Whether the unit's node is reset when a ticket expires, even after a clean stop (LossPolicy=fence)."""
    absent_tickets: tuple[str, ...] = ()
    """The tickets that stop the unit while they are granted and not on standby (Ticket=!NAME)."""
    is_floating: bool = field(default=False, metadata={SINCE: 2})
    """Whether an election runs the unit on one node, and on several during a partition (AllowOverlap=yes).

    ``instances`` is then None: the unit has no grant, so the log and fencing treat it as a per-node unit.
    """
    stop_after: tuple[UnitName, ...] = field(default=(), metadata={SINCE: 2})
    """The units that stop before this unit if both stop, even if this unit starts after them."""
    node_check: str = field(default="", metadata={SINCE: 2})
    """The attribute in which this unit rates its node (NodeCheck=); see node_checks.py."""
    health_rise: int = field(default=1, metadata={SINCE: 2})
    """The number of consecutive successful checks after which the node has passed a NodeCheck=."""
    failback_delay_usec: int = field(default=0, metadata={SINCE: 2})
    """How long a node must have been the better one before a floating unit fails back to it."""
    stays_with_data: bool = field(default=True, metadata={SINCE: 3})
    """Whether data on a node's own disk binds the unit to that node (StayWithData=); see data.py."""

    def __post_init__(self) -> None:
        if not is_unit_name(self.unit):
            raise ValueError(f"'{self.unit}' is not a unit name")
        for name in UNIT_LISTS:
            _check_names(name, getattr(self, name), is_valid=is_unit_name)
        for name in NODE_LISTS:
            _check_names(name, getattr(self, name), is_valid=is_node_name)
        _check_names("tickets", self.tickets, is_valid=is_ticket_name)
        _check_names("absent_tickets", self.absent_tickets, is_valid=is_ticket_name)
        for name in AFFINITY_FIELDS:
            _check_names(name, tuple(one.unit for one in getattr(self, name)), is_valid=is_unit_name)
        _check_unique("where", self.where)
        _check_unique("prefer", tuple(preference.term for preference in self.prefer))
        _check_unique("shares", tuple(share.unit for share in self.shares))
        _check_unique("uses", tuple(use.attribute for use in self.uses))
        _check_unique("spread", tuple(spread.attribute for spread in self.spread))
        _check_numbers(self)
        _check_checks(self)

    @property
    def is_exclusive(self) -> bool:
        """Whether the number of instances is limited, so that each needs a grant and a lease."""
        return self.instances is not None

    @property
    def is_placed(self) -> bool:
        """Whether the cluster chooses the unit's nodes, so that a local job is a request to the cluster."""
        return self.is_exclusive or self.is_floating

    @property
    def may_start_without_quorum(self) -> bool:
        """Whether this is a per-node unit whose start waits for no other unit and for no ticket."""
        awaited = [name for name in self.awaited if name not in self.wants or name not in self.before]
        has_ties = awaited or self.requisite or self.conflicts or self.tickets or self.absent_tickets
        return not (self.is_placed or has_ties)

    @property
    def staying_score(self) -> int:
        """The points for a running unit's own node. The default stickiness only breaks a tie, so it is 0."""
        return 0 if self.stickiness == STICKINESS_DEFAULT else self.stickiness

    def is_address_of(self, unit: UnitName) -> bool:
        """Whether this is an address that serves the instance of a unit on its node, and stops with it.

        An address has no state, so it does not wait for that instance to return while another is up.
        """
        return is_address(self.unit) and unit in self.binds_to and unit in self.colocate_with

    @property
    def has_checks_on(self) -> bool:
        """Whether HealthCheck= and the I/O check of a mount may run."""
        return self.health_interval_usec != HEALTH_INTERVAL_OFF

    @property
    def needs_score(self) -> bool:
        """Whether Where= tests an attribute of Prefer=@, which a monitor may set at any moment."""
        measured = [one.attribute for one in self.prefer if one.is_measure]
        return any(one.attribute in measured for one in self.where)

    @property
    def attributes(self) -> tuple[str, ...]:
        """The attributes that can be set on a node, and that affect where or when this unit may run.

        A role that names ready-NAME also depends on copy-NAME (planner/units/roles.py).
        """
        names = [one.attribute for one in self.where]
        names += [one.attribute for share in self.shares for one in share.where]
        names += [one.attribute for preference in self.prefer for one in preference.provided]
        names += [one.attribute for one in self.prefer]
        names += [one.attribute for one in self.uses] + [one.attribute for one in self.spread]
        names += [
            COPY_PREFIX + one.removeprefix(READY_PREFIX) for one in names if one.startswith(READY_PREFIX)
        ]
        return tuple(name for name in dict.fromkeys(names) if name not in BUILT_IN)

    @property
    def needs_room(self) -> bool:
        """Whether placement depends on a node's remaining capacity (Uses=) or on Spread=."""
        return bool(self.uses or self.spread)

    @property
    def pulled_in(self) -> tuple[UnitName, ...]:
        """The units that a start of this unit also starts, in order of first mention."""
        weakly = (*self.wants, *self.upholds, *self.requires_any)
        return tuple(dict.fromkeys((*self.requires, *self.binds_to, *weakly)))

    @property
    def needed(self) -> tuple[UnitName, ...]:
        """The units without which this unit does not start."""
        return (*self.requires, *self.binds_to, *self.requisite)

    def share_of(self, unit: UnitName) -> Share | None:
        """Return the instances of a provider that this unit requires; None if any instance is enough."""
        return next((share for share in self.shares if share.unit == unit), None)

    @property
    def awaited(self) -> tuple[UnitName, ...]:
        """The providers pulled in through a mirror. An exclusive unit has no mirror for its Requires=.

        A floating unit has none at all, because a mirror needs a quorum.
        """
        if self.is_floating:
            return ()
        required = () if self.is_exclusive else self.requires
        return (*required, *self.binds_to, *self.wants, *self.upholds, *self.requires_any)

    @property
    def mirrored(self) -> tuple[UnitName, ...]:
        """The units for which this unit's nodes may have a mirror, because it starts or stops with them."""
        return tuple(dict.fromkeys((*self.pulled_in, *self.stop_propagated_from)))

    @property
    def named(self) -> tuple[UnitName, ...]:
        """The units that any key of the annotation names."""
        listed = (name for key in UNIT_LISTS for name in getattr(self, key))
        scored = (one.unit for key in AFFINITY_FIELDS for one in getattr(self, key))
        return tuple(dict.fromkeys((*listed, *scored)))


_FIELDS: Final = sorted(fields(UnitSpec), key=lambda one: one.name)


def digest(spec: UnitSpec) -> str:
    """Return 64 hex digits that are equal on two nodes exactly when the specs are equal.

    Fields are hashed by name, and fields with their default value are left out. A later release that adds a
    key thus computes the same digest for every annotation that does not use the key.
    """
    state = hashlib.sha256()
    for one in _FIELDS:
        value = getattr(spec, one.name)
        if value != one.default:
            # No list item contains a space or a newline, so the hashed text is unambiguous.
            items = value if isinstance(value, tuple) else ("all" if value is None else value,)
            state.update(f"{one.name} {' '.join(map(str, items))}\n".encode())
    return state.hexdigest()


def _check_numbers(spec: UnitSpec) -> None:
    if spec.instances is not None and not 1 <= spec.instances <= INSTANCES_MAX:
        raise ValueError(f"instances is {spec.instances}, not within 1..{INSTANCES_MAX}")
    if spec.is_floating and spec.instances is not None:
        raise ValueError(f"instances is {spec.instances}, but a floating unit has no grants")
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
    if spec.failback_delay_usec < 0:
        raise ValueError("failback_delay_usec is negative")


def _check_checks(spec: UnitSpec) -> None:
    if not 1 <= spec.health_threshold <= FAILURE_LIMIT_MAX:
        raise ValueError(f"health_threshold is {spec.health_threshold}, not within 1..{FAILURE_LIMIT_MAX}")
    if not 1 <= spec.health_rise <= FAILURE_LIMIT_MAX:
        raise ValueError(f"health_rise is {spec.health_rise}, not within 1..{FAILURE_LIMIT_MAX}")
    if spec.node_check and (not is_attribute_name(spec.node_check) or is_built_in(spec.node_check)):
        raise ValueError("node_check is not the name of an attribute that can be set")
    if len(spec.health_check) > HEALTH_CHECK_LENGTH_MAX or "\n" in spec.health_check:
        raise ValueError(f"health_check is not one line of at most {HEALTH_CHECK_LENGTH_MAX} characters")


def _check_names(field: str, names: tuple[str, ...], *, is_valid: Callable[[str], bool]) -> None:
    if not names:  # most lists are empty, and a state has thousands of specs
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
