# SPDX-License-Identifier: LGPL-2.1-or-later
"""The spec of a unit: its ``[X-Synod]`` annotation as a validated, immutable value.

The log adopts a spec, the planner follows it, and nodes compare specs by digest. ``synod.config`` deals with
files, sections and line numbers. synod-unit(5) describes the keys. Each is declared once, on its field.
"""

import hashlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, fields
from enum import StrEnum
from typing import Any, Final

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
from synod.model.spec_keys import KEY, Key, Syntax, Trait, key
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


class Reaction(StrEnum):
    """The cluster's reaction to a failed unit that systemd does not restart (OnUnitFailure=)."""

    RECOVER = "recover"
    """Start the unit again, on the same node or another node, within FailureLimit=."""
    STOP = "stop"
    """Stop the unit in the whole cluster, as an administrator would."""
    IGNORE = "ignore"
    """Leave the unit failed, as systemd does on a single node."""


_REACTIONS: Final = {one.value: one for one in Reaction}
_STOP_FAILURES: Final = {"block": False, "fence": True}
_MOVE_MODES: Final = {"stop-first": False, "start-first": True}
_QUORUM_LOSSES: Final = {"freeze": False, "stop": True}
_LOSS_POLICIES: Final = {"stop": True, "fence": True, "freeze": False}
_FAILURE_LIMITS: Final = range(FAILURE_LIMIT_MAX + 1)
_CHECK_COUNTS: Final = range(1, FAILURE_LIMIT_MAX + 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitSpec:
    """The annotation of a unit. Lists keep the order of first mention and have no duplicates.

    An empty ``nodes`` allows any node. ``instances`` is the number of instances allowed in the whole
    cluster, or None for an instance on every eligible node (``Instances=all``). Time spans are in
    microseconds, and scores are within +-INFINITY. With ``failure_limit`` 0, a failed unit stays failed. If
    ``stops_rogue_copies`` is False, a rogue instance only raises an alarm.

    The order of the fields is the format of the log and of snapshots.

    Raises:
        ValueError: a field is out of range. Values are never corrected.
    """

    unit: UnitName
    after: tuple[UnitName, ...] = key("After", Syntax.UNITS, Trait.ONE_WAY)
    before: tuple[UnitName, ...] = key("Before", Syntax.UNITS)
    requires: tuple[UnitName, ...] = key("Requires", Syntax.UNITS, Trait.NEED, Trait.ONE_WAY)
    wants: tuple[UnitName, ...] = key("Wants", Syntax.UNITS, Trait.ONE_WAY)
    binds_to: tuple[UnitName, ...] = key("BindsTo", Syntax.UNITS, Trait.NEED, Trait.ONE_WAY)
    colocate_with: tuple[UnitName, ...] = key("ColocateWith", Syntax.UNITS, Trait.PLACING)
    separate_from: tuple[UnitName, ...] = key("SeparateFrom", Syntax.UNITS, Trait.PLACING, Trait.OF_LOG)
    nodes: tuple[NodeName, ...] = key("Nodes", Syntax.NODES)
    instances: int | None = key("Instances", Syntax.INSTANCES, default=1)
    dependency_timeout_usec: Usec = key(
        "DependencyTimeoutSec", Syntax.TIMEOUT, Trait.DEFAULTS, default=DEPENDENCY_TIMEOUT_DEFAULT
    )
    avoid_nodes: tuple[NodeName, ...] = key("AvoidNodes", Syntax.NODES)
    where: tuple[Condition, ...] = key("Where", Syntax.CONDITIONS, Trait.DEFAULTS)
    prefer: tuple[Preference, ...] = key("Prefer", Syntax.PREFERENCES, Trait.PLACING)
    stickiness: int = key(
        "Stickiness", Syntax.BONUS, Trait.DEFAULTS, Trait.PLACING, default=STICKINESS_DEFAULT
    )
    priority: int = key("Priority", Syntax.SCORE, Trait.PLACING, default=0)
    failure_limit: int = key(
        "FailureLimit", _FAILURE_LIMITS, Trait.DEFAULTS, Trait.OF_LOG, default=FAILURE_LIMIT_DEFAULT
    )
    failure_expire_usec: Usec = key(
        "FailureExpireSec", Syntax.TIMEOUT, Trait.DEFAULTS, default=FAILURE_EXPIRE_DEFAULT
    )
    stops_rogue_copies: bool = key("RogueCopy", {"stop": True, "alarm": False}, Trait.DEFAULTS, default=True)
    requisite: tuple[UnitName, ...] = key("Requisite", Syntax.UNITS, Trait.NEED, Trait.ONE_WAY)
    part_of: tuple[UnitName, ...] = key("PartOf", Syntax.UNITS, Trait.ONE_WAY)
    upholds: tuple[UnitName, ...] = key("Upholds", Syntax.UNITS)
    conflicts: tuple[UnitName, ...] = key("Conflicts", Syntax.UNITS, Trait.OF_LOG)
    propagates_stop_to: tuple[UnitName, ...] = key("PropagatesStopTo", Syntax.UNITS)
    stop_propagated_from: tuple[UnitName, ...] = key("StopPropagatedFrom", Syntax.UNITS)
    on_failure: tuple[UnitName, ...] = key("OnFailure", Syntax.UNITS)
    on_success: tuple[UnitName, ...] = key("OnSuccess", Syntax.UNITS)
    propagates_reload_to: tuple[UnitName, ...] = key("PropagatesReloadTo", Syntax.UNITS)
    reload_propagated_from: tuple[UnitName, ...] = key("ReloadPropagatedFrom", Syntax.UNITS)
    stops_when_unneeded: bool = key(
        "StopWhenUnneeded", Syntax.BOOLEAN, Trait.PLACING, Trait.OF_LOG, default=False
    )
    requires_any: tuple[UnitName, ...] = key("RequiresAny", Syntax.UNITS, Trait.OF_LOG, Trait.ONE_WAY)
    after_any: tuple[UnitName, ...] = key("AfterAny", Syntax.UNITS, Trait.OF_LOG, Trait.ONE_WAY)
    serialize: tuple[UnitName, ...] = key("Serialize", Syntax.UNITS, Trait.PLACING, Trait.OF_LOG)
    shares: tuple[Share, ...] = ()
    """Which instances of a provider qualify, and how many are required. The default is any instance."""
    uses: tuple[Use, ...] = key("Uses", Syntax.USES, Trait.PLACING, Trait.OF_LOG)
    spread: tuple[Spread, ...] = key("Spread", Syntax.SPREADS, Trait.PLACING, Trait.OF_LOG)
    prefer_with: tuple[Affinity, ...] = key("PreferWith", Syntax.AFFINITIES, Trait.PLACING, Trait.OF_LOG)
    prefer_apart: tuple[Affinity, ...] = key("PreferApart", Syntax.AFFINITIES, Trait.PLACING, Trait.OF_LOG)
    is_managed: bool = key("Manage", Syntax.BOOLEAN, Trait.OF_LOG, default=True)
    """Whether the cluster recovers, moves and stops the unit without a request."""
    fails_back: bool = key("Failback", Syntax.BOOLEAN, Trait.DEFAULTS, Trait.PLACING, default=False)
    """Whether the unit moves with its group to a better node when a node returns."""
    tickets: tuple[str, ...] = key("Ticket", Syntax.TICKETS, Trait.OF_LOG)
    """The tickets that must be granted before the unit starts."""
    stops_without_ticket: bool = key("LossPolicy", _LOSS_POLICIES, default=True)
    """Whether the unit is stopped when one of its tickets is revoked."""
    has_influence: bool = key("Influence", Syntax.BOOLEAN, default=True)
    """Whether this unit still affects the placement of its colocated units once they have been up."""
    when_failed: Reaction = key(
        "OnUnitFailure", _REACTIONS, Trait.DEFAULTS, Trait.OF_LOG, default=Reaction.RECOVER
    )
    fences_when_stuck: bool = key(
        "OnStopFailure", _STOP_FAILURES, Trait.DEFAULTS, Trait.PLACING, Trait.OF_LOG, default=False
    )
    """Whether a node that cannot stop the unit is reset."""
    shutdown_wait_usec: int | None = key(
        "OnNodeShutdown", Syntax.WAIT, Trait.DEFAULTS, Trait.PLACING, Trait.OF_LOG, default=0
    )
    """How long the unit waits for a node that was shut down before it starts elsewhere; None: no limit."""
    starts_first: bool = key(
        "MoveMode", _MOVE_MODES, Trait.DEFAULTS, Trait.PLACING, Trait.OF_LOG, default=False
    )
    """Whether a planned move starts the unit on the new node before stopping it on the old node."""
    stops_without_quorum: bool = key(
        "OnQuorumLoss", _QUORUM_LOSSES, Trait.DEFAULTS, Trait.PLACING, Trait.OF_LOG, default=False
    )
    """Whether a node without a quorum stops the unit even if no other node can take it over."""
    health_check: str = key("HealthCheck", Syntax.COMMAND, default="")
    """The command line of HealthCheck=, with its quotes and specifiers; empty if there is no check."""
    health_interval_usec: Usec = key("HealthCheckIntervalSec", Syntax.INTERVAL, default=HEALTH_SPAN_DEFAULT)
    health_timeout_usec: Usec = key("HealthCheckTimeoutSec", Syntax.TIMEOUT, default=HEALTH_SPAN_DEFAULT)
    health_threshold: int = key("HealthCheckThreshold", _CHECK_COUNTS, default=HEALTH_THRESHOLD_DEFAULT)
    """The number of consecutive failed checks after which the unit counts as failed."""
    kills_mount_users: bool = key("KillMountUsers", Syntax.BOOLEAN, default=True)
    """Whether the processes that keep the cluster from unmounting the unit are killed."""
    retries_after_expiry: bool = key("FailureRetry", Syntax.BOOLEAN, default=False)
    """FailureRetry= of release 0.1.0. It has an effect only at feature level 1 (unit_recovery.py)."""
    fences_without_ticket: bool = False
    """Whether the unit's node is reset when a ticket expires, even after a clean stop (LossPolicy=fence)."""
    absent_tickets: tuple[str, ...] = ()
    """The tickets that stop the unit while they are granted and not on standby (Ticket=!NAME)."""
    is_floating: bool = key("AllowOverlap", Syntax.BOOLEAN, default=False, since=2)
    """Whether an election runs the unit on one node, and on several during a partition.

    ``instances`` is then None: the unit has no grant, so the log and fencing treat it as a per-node unit.
    """
    stop_after: tuple[UnitName, ...] = key("StopAfter", Syntax.UNITS, Trait.OF_LOG, Trait.ONE_WAY, since=2)
    """The units that stop before this unit if both stop, even if this unit starts after them."""
    node_check: str = key("NodeCheck", Syntax.ATTRIBUTE, default="", since=2)
    """The attribute in which this unit rates its node; see node_checks.py."""
    health_rise: int = key("HealthCheckRise", _CHECK_COUNTS, default=1, since=2)
    """The number of consecutive successful checks after which the node has passed a NodeCheck=."""
    failback_delay_usec: int = key("FailbackDelaySec", Syntax.DELAY, Trait.PLACING, default=0, since=2)
    """How long a node must have been the better one before a floating unit fails back to it."""
    stays_with_data: bool = key("StayWithData", Syntax.BOOLEAN, Trait.PLACING, default=True, since=3)
    """Whether data on a node's own disk binds the unit to that node; see data.py."""
    repeats_job: bool = key("RepeatJob", Syntax.BOOLEAN, Trait.PLACING, default=False, since=3)
    """Whether a job runs again if it was interrupted, or its outcome is unknown."""

    def __post_init__(self) -> None:
        if not is_unit_name(self.unit):
            raise ValueError(f"'{self.unit}' is not a unit name")
        for one in SPEC_KEYS.values():
            value = getattr(self, one.field)
            if value != one.default:  # most fields have their default, and a state has thousands of specs
                _check_value(one, value)
        _check_list("absent_tickets", self.absent_tickets, is_ticket_name)
        _check_list("shares", [share.unit for share in self.shares])
        if self.is_floating and self.instances is not None:
            raise ValueError(f"instances is {self.instances}, but a floating unit has no grants")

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
        listed = (name for field in UNIT_LISTS for name in getattr(self, field))
        scored = (one.unit for field in AFFINITY_FIELDS for one in getattr(self, field))
        return tuple(dict.fromkeys((*listed, *scored)))


SPEC_KEYS: Final[dict[str, Key]] = {
    one.metadata[KEY].name: one.metadata[KEY]._replace(field=one.name)
    for one in fields(UnitSpec)
    if KEY in one.metadata
}
"""The keys by their names, in the order of their fields."""


def keys_of(*facts: Syntax | Trait) -> dict[str, str]:
    """Map each key that has one of these syntaxes or traits to its field."""
    keys = SPEC_KEYS.values()
    return {one.name: one.field for one in keys for fact in facts if fact in (one.syntax, *one.traits)}


UNIT_LISTS: Final = tuple(keys_of(Syntax.UNITS).values())
"""The fields that list units."""
AFFINITY_FIELDS: Final = tuple(keys_of(Syntax.AFFINITIES).values())
"""The fields that list units with scores."""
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


def _check_value(one: Key, value: Any) -> None:  # noqa: C901 (a table, one case per syntax)
    """Raise ValueError if the field of a key cannot have a value."""
    name = one.field
    match one.syntax:
        case Syntax.UNITS:
            _check_list(name, value, is_unit_name)
        case Syntax.NODES:
            _check_list(name, value, is_node_name)
        case Syntax.TICKETS:
            _check_list(name, value, is_ticket_name)
        case Syntax.AFFINITIES:
            _check_list(name, [term.unit for term in value], is_unit_name)
        case Syntax.CONDITIONS:
            _check_list(name, value)
        case Syntax.PREFERENCES:
            _check_list(name, [term.term for term in value])
        case Syntax.USES | Syntax.SPREADS:
            _check_list(name, [term.attribute for term in value])
        case range(start=start, stop=stop):
            _check_number(name, value, start, stop - 1)
        case Syntax.INSTANCES if value is not None:
            _check_number(name, value, 1, INSTANCES_MAX)
        case Syntax.BONUS:
            _check_number(name, value, 0, INFINITY)
        case Syntax.SCORE:
            check_score(value)
        case Syntax.TIMEOUT | Syntax.INTERVAL if value <= 0:
            raise ValueError(f"{name} is not positive")
        case Syntax.DELAY | Syntax.WAIT if (value or 0) < 0:
            raise ValueError(f"{name} is negative")
        case Syntax.COMMAND if len(value) > HEALTH_CHECK_LENGTH_MAX or "\n" in value:
            raise ValueError(f"{name} is not one line of at most {HEALTH_CHECK_LENGTH_MAX} characters")
        case Syntax.ATTRIBUTE if not is_attribute_name(value) or is_built_in(value):
            raise ValueError(f"{name} is not the name of an attribute that can be set")


def _check_list(name: str, items: Sequence[Any], is_valid: Callable[[str], bool] | None = None) -> None:
    """Raise ValueError if the list of a field is too long, has an item twice, or has an invalid name."""
    if len(items) > NAMES_MAX:
        raise ValueError(f"{name} lists {len(items)} names, more than {NAMES_MAX}")
    if len(set(items)) != len(items):
        raise ValueError(f"{name} lists a name twice")
    for item in items:
        if is_valid is not None and not is_valid(item):
            raise ValueError(f"{name} lists '{item}', which is not a valid name")


def _check_number(name: str, number: int, least: int, most: int) -> None:
    if not least <= number <= most:
        raise ValueError(f"{name} is {number}, not within {least}..{most}")
