# SPDX-License-Identifier: LGPL-2.1-or-later
"""The keys of ``[X-Synod]``, each with the UnitSpec field that it sets and the parser of its value.

A new key needs an entry here, a field in UnitSpec, and a paragraph in synod-unit(5).
"""

from collections.abc import Callable
from typing import Final

from synod.config.terms import (
    parse_affinity,
    parse_check_interval,
    parse_command,
    parse_condition,
    parse_delay,
    parse_failure_limit,
    parse_instances,
    parse_loss_policy,
    parse_move_mode,
    parse_node_check,
    parse_node_shutdown,
    parse_preference,
    parse_quorum_loss,
    parse_reaction,
    parse_rogue_copy,
    parse_score,
    parse_spread,
    parse_stickiness,
    parse_stop_failure,
    parse_threshold,
    parse_use,
    parse_yes_no,
)
from synod.config.values import parse_timeout
from synod.model.attributes import Condition, Preference
from synod.model.placement import Affinity, Spread, Use

LIST_KEYS: Final[dict[str, str]] = {
    "After": "after",
    "Before": "before",
    "Requires": "requires",
    "Wants": "wants",
    "BindsTo": "binds_to",
    "Requisite": "requisite",
    "Upholds": "upholds",
    "PartOf": "part_of",
    "Conflicts": "conflicts",
    "PropagatesStopTo": "propagates_stop_to",
    "StopPropagatedFrom": "stop_propagated_from",
    "PropagatesReloadTo": "propagates_reload_to",
    "ReloadPropagatedFrom": "reload_propagated_from",
    "OnFailure": "on_failure",
    "OnSuccess": "on_success",
    "RequiresAny": "requires_any",
    "AfterAny": "after_any",
    "StopAfter": "stop_after",
    "Serialize": "serialize",
    "ColocateWith": "colocate_with",
    "SeparateFrom": "separate_from",
    "Nodes": "nodes",
    "AvoidNodes": "avoid_nodes",
    "Ticket": "tickets",
}
"""Key -> field of UnitSpec, for the keys that take a list of names."""

NODE_KEYS: Final = ("Nodes", "AvoidNodes")
"""The keys that name nodes instead of units."""

Term = Condition | Preference | Use | Spread | Affinity

TERM_KEYS: Final[dict[str, tuple[str, Callable[[str], Term]]]] = {
    "Where": ("where", parse_condition),
    "Prefer": ("prefer", parse_preference),
    "Uses": ("uses", parse_use),
    "Spread": ("spread", parse_spread),
    "PreferWith": ("prefer_with", parse_affinity),
    "PreferApart": ("prefer_apart", parse_affinity),
}
"""Key -> (field of UnitSpec, parser of one word), for the keys that take a list of terms."""

UNIT_KEYS: Final = (
    *(key for key in LIST_KEYS if key not in (*NODE_KEYS, "Ticket")),
    "PreferWith",
    "PreferApart",
)
"""The keys that name units."""

SCALAR_KEYS: Final[dict[str, tuple[str, Callable[[str], int | str | None]]]] = {
    "Instances": ("instances", parse_instances),
    "Stickiness": ("stickiness", parse_stickiness),
    "Priority": ("priority", parse_score),
    "FailureLimit": ("failure_limit", parse_failure_limit),
    "FailureExpireSec": ("failure_expire_usec", parse_timeout),
    "FailureRetry": ("retries_after_expiry", parse_yes_no),
    "StopWhenUnneeded": ("stops_when_unneeded", parse_yes_no),
    "RogueCopy": ("stops_rogue_copies", parse_rogue_copy),
    "DependencyTimeoutSec": ("dependency_timeout_usec", parse_timeout),
    "Manage": ("is_managed", parse_yes_no),
    "Failback": ("fails_back", parse_yes_no),
    "FailbackDelaySec": ("failback_delay_usec", parse_delay),
    "Influence": ("has_influence", parse_yes_no),
    "LossPolicy": ("stops_without_ticket", parse_loss_policy),
    "OnUnitFailure": ("when_failed", parse_reaction),
    "OnStopFailure": ("fences_when_stuck", parse_stop_failure),
    "OnNodeShutdown": ("shutdown_wait_usec", parse_node_shutdown),
    "MoveMode": ("starts_first", parse_move_mode),
    "OnQuorumLoss": ("stops_without_quorum", parse_quorum_loss),
    "AllowOverlap": ("is_floating", parse_yes_no),
    "HealthCheck": ("health_check", parse_command),
    "HealthCheckIntervalSec": ("health_interval_usec", parse_check_interval),
    "HealthCheckTimeoutSec": ("health_timeout_usec", parse_timeout),
    "HealthCheckThreshold": ("health_threshold", parse_threshold),
    "HealthCheckRise": ("health_rise", parse_threshold),
    "NodeCheck": ("node_check", parse_node_check),
    "KillMountUsers": ("kills_mount_users", parse_yes_no),
    "StayWithData": ("stays_with_data", parse_yes_no),
}
"""Key -> (field of UnitSpec, parser), for the keys whose last assignment wins."""

KEYS: Final = (*LIST_KEYS, *TERM_KEYS, *SCALAR_KEYS, "Address")
"""Address= has no field: it adds to the dependencies (early/address/owner.py)."""

SYSTEMD_KEYS: Final = ("JoinsNamespaceOf", "RequiresMountsFor", "WantsMountsFor")
"""Dependencies of systemd.unit(5) that are not supported across nodes."""
HOMES: Final = (
    ("Unit", ("Description", "Documentation", "DefaultDependencies")),
    (
        "Service",
        (
            "Type",
            "User",
            "Group",
            "Environment",
            "EnvironmentFile",
            "WorkingDirectory",
            "Restart",
            "RestartSec",
            "TimeoutStartSec",
            "TimeoutStopSec",
            "KillMode",
            "RemainAfterExit",
        ),
    ),
    ("Install", ("WantedBy", "RequiredBy", "Also", "Alias")),
)
"""systemd's keys, by section, that end up in [X-Synod] when that header is inserted above them."""
