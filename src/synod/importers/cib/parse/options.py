# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the cluster options, under their old and new names, for the planner and the status replay."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final

from synod.base.errors import UsageError
from synod.importers.cib.parse.dates import read_moment, read_msec
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.rules import Scope, epoch, is_true, read_block
from synod.model.attributes import INFINITY
from synod.planner.core.facts import NoQuorum, Strategy, Tunables
from synod.planner.core.scores import add, read_score

OLD_NAMES: Final = {
    "stonith-enabled": "fencing-enabled",
    "stonith-action": "fencing-action",
    "stonith-timeout": "fencing-timeout",
    "stop-orphan-resources": "stop-removed-resources",
    "stop-orphan-actions": "cancel-removed-actions",
}

_NO_QUORUM: Final = {
    "ignore": NoQuorum.IGNORE,
    "freeze": NoQuorum.FREEZE,
    "demote": NoQuorum.DEMOTE,
    "fence": NoQuorum.FENCE,
    "suicide": NoQuorum.FENCE,
}

_STRATEGIES: Final = {
    "utilization": Strategy.UTILIZATION,
    "minimal": Strategy.MINIMAL,
    "balanced": Strategy.BALANCED,
}


@dataclass(slots=True, kw_only=True)
class Options:
    """The cluster-wide settings of a CIB."""

    now: datetime
    values: Mapping[str, str]
    tunables: Tunables
    resource_defaults: Element
    operation_defaults: Element
    health: Mapping[str, int] = field(default_factory=dict)
    """The scores of the health values red, yellow and green; empty if node health is disabled."""

    @property
    def seconds(self) -> int:
        """The time of the plan, in seconds since 1970."""
        return epoch(self.now)

    def is_on(self, name: str, *, default: bool = False) -> bool:
        """Return the value of a boolean option."""
        value = self.values.get(name)
        return default if value is None else is_true(value, default=default)

    def msec(self, name: str) -> int:
        """Return the value of a time span option in milliseconds, or 0 if it is not set."""
        return read_msec(self.values.get(name))

    def score_of(self, text: str) -> int:
        """Parse a score, which may also be a health colour."""
        return self.health.get(text.casefold(), read_score(text))


def read_options(cib: Element, configuration: Element, now: str) -> Options:
    """Read the cluster options; ``now`` overrides the CIB's execution date.

    Raises UsageError if ``now`` is not a date.
    """
    moment = _now(cib, now)
    values: dict[str, str] = {}
    section = configuration.first("crm_config")
    if section is not None:
        read_block(
            section, "cluster_property_set", Scope(now=moment), values, leading="cib-bootstrap-options"
        )
    values = {OLD_NAMES.get(name, name): value for name, value in values.items()}
    nothing = Element("", {})
    options = Options(
        now=moment,
        values=values,
        tunables=Tunables(),
        resource_defaults=configuration.first("rsc_defaults") or nothing,
        operation_defaults=configuration.first("op_defaults") or nothing,
    )
    options.health = _health(options)
    _tune(cib, options)
    return options


def _now(cib: Element, text: str) -> datetime:
    if text:
        moment = read_moment(text)
        if moment is None:
            raise UsageError(f"'{text}' is not a valid date; use a format such as 2026-12-17T20:00:00Z")
        return moment
    return read_moment(cib.get("execution-date") or "") or datetime.now(UTC)


def _tune(cib: Element, options: Options) -> None:
    tunables, is_on, values = options.tunables, options.is_on, options.values
    tunables.has_quorum = is_true(cib.get("have-quorum"))
    tunables.fences = is_on("fencing-enabled", default=True)
    tunables.has_device = is_on("have-watchdog")
    tunables.no_quorum = _NO_QUORUM.get(values.get("no-quorum-policy", "").casefold(), NoQuorum.STOP)
    may_panic = tunables.has_quorum or is_true(cib.get("no-quorum-panic"))
    if tunables.no_quorum is NoQuorum.FENCE and not (tunables.fences and may_panic):
        tunables.no_quorum = NoQuorum.STOP
    tunables.fence_action = "off" if values.get("fencing-action") in ("off", "poweroff") else "reboot"
    tunables.fences_at_once = is_on("concurrent-fencing", default=True)
    tunables.fences_remote_without_quorum = is_on("fence-remote-without-quorum")
    tunables.is_symmetric = is_on("symmetric-cluster", default=True)
    tunables.stops_all = is_on("stop-all-resources")
    tunables.probes = is_on("enable-startup-probes", default=True)
    tunables.locks = is_on("shutdown-lock")
    tunables.strategy = _STRATEGIES.get(values.get("placement-strategy", "").casefold(), Strategy.DEFAULT)


def _health(options: Options) -> dict[str, int]:
    """Return the score of each health colour under the configured node-health-strategy."""
    values = options.values
    match values.get("node-health-strategy", "none").casefold():
        case "migrate-on-red":
            return {"red": -INFINITY, "yellow": 0, "green": 0}
        case "only-green":
            return {"red": -INFINITY, "yellow": -INFINITY, "green": 0}
        case "progressive" | "custom":
            defaults = {"red": "-INFINITY", "yellow": "0", "green": "0"}
            return {
                name: read_score(values.get(f"node-health-{name}", text)) for name, text in defaults.items()
            }
    return {}


def sum_health(options: Options, attributes: Mapping[str, str]) -> int:
    """Return a node's health score: the sum of its ``#health`` attributes."""
    if not options.health:
        return 0
    is_progressive = options.values.get("node-health-strategy", "").casefold() == "progressive"
    total = read_score(options.values.get("node-health-base")) if is_progressive else 0
    for name, value in attributes.items():
        if name.startswith("#health"):
            total = add(total, options.score_of(value))
    return total
