# SPDX-License-Identifier: LGPL-2.1-or-later
"""Writes the command that starts the units. It is a single request, so that one plan places them all.

A start pulls in the required units. So a unit is left out if that would start a unit that has to stay
down, because Pacemaker keeps it stopped or because it is incomplete.

No target wants all imported units, because it would later start units that were stopped on purpose.
"""

import shlex
from typing import Final

from synod.importers.cib.translate.translation import Translation
from synod.importers.cib.translate.units import PACKAGED

NEEDS: Final = ("Requires", "BindsTo", "RequiresAny", "ColocateWith")
"""The keys that name the units without which a unit does not run."""


def startable(result: Translation) -> list[str]:
    """Return the units that are to be started, including those that have to be completed first."""
    return [unit for unit in result.origins if result.stopped.isdisjoint(result.reach(unit, *NEEDS))]


def drop_stopped_alternatives(result: Translation) -> None:
    """Remove stopped units from RequiresAny=, unless that leaves none. A start would pull them in."""
    for unit, keys in result.units.items():
        choice = keys.get("RequiresAny", [])
        stopped = [one for one in choice if not result.stopped.isdisjoint(result.reach(one, *NEEDS))]
        if 0 < len(stopped) < len(choice):
            for key in "RequiresAny", "AfterAny":
                keys[key] = [one for one in keys[key] if one not in stopped]
            hint = f"when you start it, add it to RequiresAny= and AfterAny= of {unit}"
            for one in stopped:
                result.change(
                    result.origins[unit], f"{unit} does not wait for {one}, which is stopped", hint
                )


def add_starts(result: Translation) -> None:
    """Add the commands. The start of a unit that has to wait for the administrator becomes a comment."""
    enables, starts, comments = [], [], []
    down = result.stopped | result.incomplete_units
    for unit, origin in result.origins.items():
        if unit in result.stopped or unit in result.owners:
            continue
        needed = result.reach(unit, *NEEDS) if down else {}
        if obstacle := next((name for name in needed if name in down), ""):
            state = "stays stopped" if obstacle in result.stopped else "is incomplete"
            command = shlex.join(["synodctl", "start", unit])
            comments.append(f"# {command}  # {'it' if obstacle == unit else obstacle} {state}")
            continue
        starts.append(unit)
        # Pacemaker needs its services disabled, and a package does not start those after an upgrade.
        if origin.get("class") in PACKAGED and unit.endswith(".service") and "@" not in unit:
            enables.append(shlex.join(["systemctl", "enable", unit]))
    result.commands += enables
    result.commands += [shlex.join(["synodctl", "start", *starts])] if starts else []
    result.commands += comments
