# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds systemd settings that break the cluster's guarantees for a unit.

Source: systemd.unit(5), systemd.service(5), systemd.socket(5).
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.config.annotation import Annotation
from synod.config.finding import Finding, Severity
from synod.config.load import LoadedUnit, load_unit
from synod.config.verify.stop import endings
from synod.config.verify.view import View, at_annotation, at_assignment
from synod.early.gating import SECTION
from synod.early.unit_names import split_name

_NO_TYPE: Final = ("simple", "exec", "idle")


def settings(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report settings that keep the cluster from controlling the unit."""
    if annotation.spec and annotation.spec.is_exclusive:
        yield from endings(unit, annotation)
        yield from _fstab_entry(view, unit, annotation)
    for key in ("RefuseManualStart", "RefuseManualStop"):
        if unit.is_true("Unit", key):
            yield at_assignment(unit, "refuse-manual", "Unit", key, "systemd would refuse the agent's jobs")
    if unit.is_true("Unit", "StopWhenUnneeded"):
        message = "systemd does not see the units on other nodes that need this unit"
        hint = f"move it to [{SECTION}]"
        yield at_assignment(unit, "stop-when-unneeded", "Unit", "StopWhenUnneeded", message, hint=hint)
    socket = _accepting_socket(view, unit)
    if socket:
        message = f"{socket} starts an instance for each connection; such instances cannot be placed"
        yield at_annotation(annotation, "accept-socket", message)


def _fstab_entry(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report an entry that ``mount -a`` or ``swapon -a`` would activate. Neither program asks systemd."""
    stem, _, kind = unit.name.rpartition(".")
    if unit.value("Unit", "SourcePath") != "/etc/fstab":
        return
    if kind == "automount":
        unit = load_unit(view.index, UnitName(f"{stem}.mount"), view.host)
    section, program = ("Swap", "swapon") if kind == "swap" else ("Mount", "mount")
    if "noauto" not in unit.value(section, "Options").split(","):
        message = f"'{program} -a' would activate this unit on a node that has no grant for it"
        found = at_annotation(annotation, "fstab-auto", message, hint="add the option noauto in /etc/fstab")
        is_disk = unit.value(section, "What").startswith("/dev/")  # a second mount damages only a disk
        yield found if is_disk else replace(found, severity=Severity.WARNING)


def socket_of(unit: UnitName) -> UnitName | None:
    """Return the socket that would start a service with Accept=yes; None unless the unit is an instance."""
    parts = split_name(unit)
    return (
        UnitName(f"{parts.prefix}.socket")
        if parts.instance is not None and parts.suffix == "service"
        else None
    )


def _accepting_socket(view: View, unit: LoadedUnit) -> str:
    """Return the socket that starts instances of the unit's template for each connection, if any."""
    if (name := socket_of(unit.name)) is None:
        return ""
    socket = view.units.get(name) or load_unit(view.index, name, view.host)
    return name if socket.is_true("Socket", "Accept") else ""


def provider(view: View, unit: LoadedUnit) -> Iterator[Finding]:
    """Report a service that has dependents, but does not signal readiness or does not stay active."""
    if not unit.name.endswith(".service") or unit.fragment is None:
        return
    kind = unit.value("Service", "Type") or ("dbus" if unit.value("Service", "BusName") else "simple")
    is_oneshot = kind == "oneshot" or (not unit.value("Service", "ExecStart") and kind == "simple")
    spec = view.spec(unit.name)
    is_told = spec is not None and spec.is_exclusive  # its completion is recorded with its grant
    needing = view.dependents(unit.name, ("BindsTo", "Requisite", *(() if is_told else ("Requires",))))
    waiting = view.dependents(unit.name, ("After",))
    if needing and is_oneshot and not unit.is_true("Service", "RemainAfterExit"):
        message = f"{needing[0]} needs this unit, but it does not stay active after its commands have ended"
        yield at_assignment(
            unit, "oneshot-provider", "Service", "Type", message, hint="add RemainAfterExit=yes"
        )
    elif waiting and not is_oneshot and kind in _NO_TYPE:
        message = f"{waiting[0]} is ordered after this unit, but Type={kind} does not signal readiness"
        yield at_assignment(unit, "no-readiness", "Service", "Type", message, hint="use Type=notify")
