# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks the files of an instance of synod-ocf@.service(8). ocf/metadata.py asks its resource agent."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from synod.base.ids import UnitName
from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit
from synod.config.ocf import SECTION, is_resource, is_role, parse_resource, resource_of
from synod.config.verify.view import View, at_assignment
from synod.early.paths import DROPIN

_FORGETFUL_KEYS: Final = {
    "Restart": "remove it; the cluster restarts the unit",
    "ExecCondition": "use ExecStartPre=, or a condition in [Unit]",
}
"""With these keys, a unit can go from failed to inactive although its resource may still run."""


def resource(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report an invalid or misplaced [X-OCF] section, and settings that would hide a failed stop."""
    if not is_resource(unit.name):
        message = f"[{SECTION}] is ignored, because the unit is no instance of synod-ocf@.service"
        for file in unit.files:
            for line in (head.line for head in file.headers if head.name == SECTION):
                yield finding("no-effect", message, file=file.path, line=line, unit=unit.name)
    elif not unit.is_masked:
        yield from parse_resource(unit.name, unit.files, needs_agent=_is_configured(view, unit))[1]
    spec = view.spec(unit.name)
    if (is_resource(unit.name) or is_role(unit.name)) and spec is not None and spec.is_exclusive:
        for key, hint in _FORGETFUL_KEYS.items():
            if unit.value("Service", key) not in ("", "no"):
                message = "systemd would forget a failed stop"
                yield at_assignment(unit, "bad-resource", "Service", key, message, hint=hint)
    if is_role(unit.name) and (base := view.units.get(UnitName(resource_of(unit.name)))) is not None:
        parsed = parse_resource(base.name, base.files)[0]
        if parsed is not None and not parsed.is_promotable:
            message = f"{base.name} has no roles"
            yield parsed.agent.finding(unit.name, "bad-resource", message, "add Promotable=yes")


def missing_agents(units: Iterable[LoadedUnit]) -> dict[UnitName, Finding]:
    """Return an error for each resource without Agent=, also for those that resource() passes over.

    Every node has the template, so a node that lacks the drop-in of an instance still has its unit.
    """
    found = {unit.name: parse_resource(unit.name, unit.files)[1] for unit in units if is_resource(unit.name)}
    return {name: errors[0] for name, errors in found.items() if errors}


def unsupported_agent(unit: LoadedUnit) -> Iterator[Finding]:
    """Warn of a resource agent that needs Pacemaker. One that would lose data is an error of resource()."""
    parsed = parse_resource(unit.name, unit.files)[0] if is_resource(unit.name) else None
    if parsed is not None and (limit := parsed.limitation) is not None:
        message = f"{parsed.agent.value} {limit.effect}"
        yield parsed.agent.finding(unit.name, "unsupported-agent", message, limit.hint)


def _is_configured(view: View, unit: LoadedUnit) -> bool:
    """Whether the administrator's files name the instance. A removed one may keep its generated drop-in."""
    own = (path for file in unit.files if unit.name in (path := Path(file.path)).parent.name + path.name)
    return unit.name in view.named or any(not path.name.startswith(Path(DROPIN).stem) for path in own)
