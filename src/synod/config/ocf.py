# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the [X-OCF] sections of an instance of synod-ocf@.service(8).

Each resource's runner imports this module, so it imports nothing of the cluster's model.
"""

import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, parse_span
from synod.config.finding import Finding, finding
from synod.config.ocf_agents import Harm, Limitation, limitation_of
from synod.config.values import TIMEOUT_MAX, parse_timeout
from synod.early.unit_syntax import BLANKS, IniFile, continuations, parse_boolean

SECTION: Final = "X-OCF"
TEMPLATE: Final = "synod-ocf@.service"
_ROLE_PREFIX: Final = "synod-ocf-promoted@"

_LISTS: Final = ("Parameter", "Credential", "Meta")
_SWITCHES: Final = ("Promotable", "Notify")
_INTERVALS: Final = ("MonitorIntervalSec", "PromotedMonitorIntervalSec")
_TIMEOUTS: Final = ("MonitorTimeoutSec", "PromoteTimeoutSec", "DemoteTimeoutSec", "NotifyTimeoutSec")
KEYS: Final = ("Agent", *_LISTS, *_SWITCHES, *_INTERVALS, *_TIMEOUTS)
_ACTION_META: Final = ("name", "interval", "timeout")
_INTERVAL_USEC: Final = Usec(10 * USEC_PER_SEC)
_MONITOR_USEC: Final = Usec(20 * USEC_PER_SEC)
"""What most resource agents suggest in their metadata."""
_JOB_USEC: Final = Usec(90 * USEC_PER_SEC)
"""The default timeout of systemd-system.conf(5), which the template repeats."""
_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,199}")
"""Also used for file names, so it matches no path."""


@dataclass(frozen=True, slots=True)
class Setting:
    """A value, and the line that has set it."""

    value: str
    file: str
    line: int

    def finding(self, unit: str, code: str, message: str, hint: str = "") -> Finding:
        """Return a finding at this line."""
        return finding(code, message, file=self.file, line=self.line, unit=unit, hint=hint)


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """The timeouts of a resource's actions, and the pause before a monitor (None: no periodic monitor)."""

    start_usec: Usec
    stop_usec: Usec
    monitor_usec: Usec
    interval_usec: Usec | None
    promoted_interval_usec: Usec | None = _INTERVAL_USEC
    promote_usec: Usec = _JOB_USEC
    demote_usec: Usec = _JOB_USEC
    notify_usec: Usec = _JOB_USEC


@dataclass(frozen=True, slots=True, kw_only=True)
class Resource:
    """A valid [X-OCF] section. The mappings are by NAME; ``credentials`` has the credentials' names."""

    agent: Setting
    parameters: Mapping[str, Setting]
    credentials: Mapping[str, Setting]
    meta: Mapping[str, Setting]
    timing: Timing
    is_promotable: bool
    notifies: bool
    instances: int | None
    """Instances= of [X-Synod]; see parse_instances()."""

    @property
    def has_peers(self) -> bool:
        """Whether the instances know of each other, which makes even a single one a clone."""
        return self.is_promotable or self.notifies

    @property
    def limitation(self) -> Limitation | None:
        """What the resource agent cannot do here, if anything is known."""
        return limitation_of(self.agent.value, {name: one.value for name, one in self.parameters.items()})


def is_resource(unit: str) -> bool:
    """Return whether a unit name is that of an instance of the template."""
    return unit.startswith("synod-ocf@") and unit.endswith(".service") and unit != TEMPLATE


def is_role(unit: str) -> bool:
    """Return whether a unit name is that of an instance of synod-ocf-promoted@.service."""
    return unit.startswith(_ROLE_PREFIX) and is_resource(resource_of(unit))


def resource_of(role: str) -> str:
    """Return the unit of the resource that a role's unit promotes."""
    return role.replace(_ROLE_PREFIX, "synod-ocf@", 1)


def role_of(unit: str) -> str:
    """Return the unit of the role that promotes a resource."""
    return unit.replace("synod-ocf@", _ROLE_PREFIX, 1)


def parse_instances(files: Sequence[IniFile]) -> int | None:
    """Return Instances= of a unit's files; None for ``all``, and for a value that verify refuses."""
    lines = (one for file in files for one in file.assignments)
    values = [one.value for one in lines if (one.section, one.key) == ("X-Synod", "Instances")]
    text = (values[-1] if values else "") or "1"
    return int(text) if re.fullmatch(r"[0-9]{1,9}", text) else None


def parse_resource(
    unit: str, files: Sequence[IniFile], *, needs_agent: bool = True
) -> tuple[Resource | None, list[Finding]]:
    """Parse a unit's files, given in the order in which they apply. Return the resource, or the errors.

    An unknown key is an error too: without a misspelled Parameter= line, the resource agent would act on
    its default, such as another data directory. So is a resource agent that would lose data here. Without
    ``needs_agent``, files that lack Agent= give neither a resource nor an error.
    """
    found: dict[str, dict[str, Setting]] = {key: {} for key in KEYS}
    errors: list[Finding] = []
    for file in files:
        problems = [
            (bad.line, bad.summary) for bad in file.problems if bad.section == SECTION or bad.is_fatal
        ]
        problems += [
            (head.line, f"[{head.name}] is ignored; write [{SECTION}]")
            for head in file.headers
            if head.name != SECTION and re.fullmatch(r"(?i)\s*(x[-_]?)?ocf\s*", head.name)
        ]
        problems += [
            (one.line, "a backslash joins the next key to this line; remove it, or use Credential=")
            for one, text in continuations(file)
            if one.section == SECTION and text.partition("=")[0].rstrip() in KEYS
        ]
        for one in (one for one in file.assignments if one.section == SECTION):
            if one.key in KEYS and not one.value:
                found[one.key].clear()
                continue
            try:
                name, value = _parse_line(one.key, one.value)
                found[one.key][name] = Setting(value, file.path, one.line)
            except ValueError as error:
                problems.append((one.line, f"{one.key[:80]}=: {error}"))
        errors += (
            finding("bad-resource", text, file=file.path, line=at, unit=unit) for at, text in problems
        )
    if errors:
        return None, errors
    if not found["Agent"]:
        return None, [_no_agent(unit, files)] if needs_agent else []
    values = {key: settings[""].value for key, settings in found.items() if "" in settings}
    resource = Resource(
        agent=found["Agent"][""],
        parameters=found["Parameter"],
        credentials=found["Credential"],
        meta=found["Meta"],
        timing=_timing(values, files),
        is_promotable=bool(parse_boolean(values.get("Promotable", ""))),
        notifies=bool(parse_boolean(values.get("Notify", ""))),
        instances=parse_instances(files),
    )
    if (limit := resource.limitation) is not None and limit.harm is Harm.LOSES_DATA:
        message = f"{resource.agent.value} {limit.effect}"
        return None, [resource.agent.finding(unit, "destructive-agent", message, limit.hint)]
    return resource, []


def _timing(values: Mapping[str, str], files: Sequence[IniFile]) -> Timing:
    timeouts = {key: parse_timeout(values[key]) for key in _TIMEOUTS if key in values}
    intervals = {key: _parse_interval(values[key]) for key in _INTERVALS if key in values}
    interval = intervals.get("MonitorIntervalSec", _INTERVAL_USEC)
    return Timing(
        start_usec=_job_timeout(files, "TimeoutStartSec"),
        stop_usec=_job_timeout(files, "TimeoutStopSec"),
        monitor_usec=timeouts.get("MonitorTimeoutSec", _MONITOR_USEC),
        interval_usec=interval,
        promoted_interval_usec=intervals.get("PromotedMonitorIntervalSec", interval),
        promote_usec=timeouts.get("PromoteTimeoutSec", _JOB_USEC),
        demote_usec=timeouts.get("DemoteTimeoutSec", _JOB_USEC),
        notify_usec=timeouts.get("NotifyTimeoutSec", _JOB_USEC),
    )


def _no_agent(unit: str, files: Sequence[IniFile]) -> Finding:
    headers = ((file.path, head.line) for file in files for head in file.headers if head.name == SECTION)
    path, line = next(headers, ("", 0))
    hint = f"write Agent=ocf:PROVIDER:TYPE in the section [{SECTION}] of a drop-in"
    return finding("bad-resource", "no resource agent is set", file=path, line=line, unit=unit, hint=hint)


def _parse_line(key: str, text: str) -> tuple[str, str]:
    """Return NAME ("" for a key without names) and the value. Raises ValueError."""
    if key in _LISTS:
        return parse_pair(key, text)
    if key == "Agent":
        if not re.fullmatch(f"ocf:{_NAME.pattern}:{_NAME.pattern}", text):
            raise ValueError(
                f"'{text[:80]}' is not ocf:PROVIDER:TYPE; write for example ocf:heartbeat:nginx"
            )
    elif key in _SWITCHES:
        if parse_boolean(text) is None:
            raise ValueError(f"'{text[:80]}' is not a boolean; write yes or no")
    elif key in _INTERVALS:
        _parse_interval(text)
    elif key in _TIMEOUTS:
        parse_timeout(text)
    else:
        raise ValueError(f"[{SECTION}] has no such key; use {'=, '.join(KEYS)}=")
    return "", text


def parse_pair(key: str, text: str) -> tuple[str, str]:
    """Parse NAME=VALUE of a key. Raises ValueError, without the value, which may be a password."""
    name, equals, value = (part.strip(BLANKS) for part in text.partition("="))
    if not equals or not _NAME.fullmatch(name):
        raise ValueError("write NAME=VALUE, with only letters, digits and _.- in NAME")
    if key == "Credential" and not _NAME.fullmatch(value):
        raise ValueError(f"write the name of a credential after '{name}='")
    if key == "Meta" and name in _ACTION_META:
        raise ValueError(f"'{name}' is set for each action; remove the line")
    if value.startswith('"'):
        try:
            value = json.loads(value)
            value.encode()  # refuses a lone surrogate
        except ValueError:
            raise ValueError(
                f"the value of '{name}' begins with a quote; write it as a JSON string"
            ) from None
    if "\0" in value:
        raise ValueError(f"the value of '{name}' must not contain a NUL character")
    return name.replace("-", "_") if key == "Meta" else name, value


def _parse_interval(text: str) -> Usec | None:
    return None if text == "infinity" else parse_timeout(text)


def _job_timeout(files: Sequence[IniFile], key: str) -> Usec:
    """Return a timeout of [Service], at most TIMEOUT_MAX. Like systemd, skip invalid values."""
    span = _JOB_USEC
    for one in (one for file in files for one in file.assignments):
        if one.section == "Service" and one.key in (key, "TimeoutSec"):
            with suppress(ValueError):
                span = TIMEOUT_MAX if one.value == "infinity" else parse_span(one.value) or TIMEOUT_MAX
    return min(span, TIMEOUT_MAX)
