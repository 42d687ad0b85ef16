# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks how units are activated: by sockets and paths, and by the upgrade of a package.

A socket or path of an exclusive unit works only on the node that runs that unit.

Source: synod-unit(5), "Activation"; deb-systemd-invoke(1p).
"""

from collections.abc import Iterator
from typing import Final

from synod.base.ids import UnitName
from synod.config.finding import Finding, finding
from synod.config.load import LoadedUnit
from synod.config.verify.placement import follows
from synod.config.verify.view import View, at_annotation, eligible
from synod.early.unit_names import split_name
from synod.early.unit_search import is_generated

_PARTNER: Final = ("socket", "path")
"""The triggers that are useful only on the node of the unit that they activate."""


def triggers(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report a socket or path that may try to activate its unit on a node where it is not placed."""
    parts = split_name(unit.name)
    if parts.suffix not in _PARTNER or unit.fragment is None:
        return
    target = view.index.resolve(unit.activated(view.host))
    spec = view.spec(target)
    if spec is None or not spec.is_placed:
        return
    hint = f"give {target} ColocateWith={unit.name} and After={unit.name}"
    is_alone = unit.name in view.index.enabled and not _is_pulled_in(view, unit.name, target)
    if unit.annotation is None and is_alone:
        message = f"cannot activate {target} until something else has started it on this node"
        yield finding(
            "idle-trigger", message, file=unit.fragment.path, unit=unit.name, hint=f"annotate it, and {hint}"
        )
    elif unit.annotation is not None and not follows(view, target, unit.name):
        message = f"{target}, which it starts, may be placed on another node"
        yield at_annotation(unit.annotation, "apart-from-trigger", message, hint=hint)


def not_enabled(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report a service that its package would stop for an upgrade, and would not start again."""
    spec, name = view.spec(unit.name), split_name(unit.name)
    # The scripts of a package do not stop the instances of a template.
    if unit.annotation is None or spec is None or name.suffix != "service" or name.instance is not None:
        return
    fragment = view.index.fragments.get(unit.name)
    has_targets = any(unit.value("Install", key) for key in ("WantedBy", "RequiredBy"))
    if not has_targets or fragment is None or is_generated(fragment) or unit.name in view.index.enabled:
        return
    may_run_here = not view.node or view.node in (eligible(spec) or (view.node,))
    # If such a service were enabled, a boot could start it at the wrong time.
    is_on_demand = (
        unit.is_batch
        or spec.stops_when_unneeded
        or spec.conflicts
        or view.dependents(unit.name, ("OnFailure", "OnSuccess", "Conflicts"))
        or any(view.annotation(f"{name.prefix}.{kind}") for kind in ("timer", *_PARTNER))
    )
    if spec.is_managed and may_run_here and view.node not in spec.avoid_nodes and not is_on_demand:
        message = "not enabled, so an upgrade of its package can leave it stopped"
        yield at_annotation(
            unit.annotation, "not-enabled", message, hint=f"run: synodctl enable {unit.name}"
        )


def _is_pulled_in(view: View, name: UnitName, target: str) -> bool:
    """Return whether the activated unit pulls in its socket or path, as in many packages."""
    unit = view.units.get(UnitName(target))
    if unit is None:
        return False
    lists = (("Unit", "Requires"), ("Unit", "Wants"), ("Unit", "BindsTo"), ("Service", "Sockets"))
    return any(other == name for where in lists for other, _, _ in unit.names(*where, view.host))
