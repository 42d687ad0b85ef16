# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which units get a gate: the facts about [X-Synod] on which the generator and the agent must agree."""

from synod.early.unit_names import OWN_UNITS, UNIT_NAME_LENGTH_MAX
from synod.early.unit_search import is_type_wide
from synod.early.unit_syntax import IniFile

SECTION = "X-Synod"

NAME_LENGTH_MAX = UNIT_NAME_LENGTH_MAX - len("synod-pending@.target")
"""The longest unit name that still fits into the names of its helper units, such as its gate and mirror."""

UNSTARTABLE = ("scope", "device")

SHARE_KEYS = ("After", "Requires", "Requisite", "BindsTo", "Wants", "RequiresAny", "AfterAny")
"""The keys that can select some of a unit's instances, as in ``zone=a/db.service+2``."""

PULLING = ("Requires", "BindsTo", "Wants", "Upholds")
"""The keys whose units are started together with the unit. A target is ordered after those units."""

TRIGGERS = {"socket": ("Socket", "Service"), "path": ("Path", "Unit"), "timer": ("Timer", "Unit")}
"""Type -> (section, key) that names the activated unit. The default is the service of the same name."""

STORAGE_TYPES = ("mount", "automount", "swap")
STORAGE_TARGETS = ("local-fs.target", "remote-fs.target", "swap.target")
"""The generator detaches gated units of the storage types from these targets."""


def is_own_unit(name: str) -> bool:
    """Return whether the unit is part of Synod. Such a unit cannot be gated: it would wait for itself."""
    return name.startswith(OWN_UNITS)


def annotation_line(file: IniFile) -> int:
    """Return the line at which a file annotates its unit, or 0 if it does not.

    A header in the part of a file that cannot be parsed counts too, so that the unit is gated. A drop-in for
    a whole type annotates nothing, because it would gate the agent itself.
    """
    lines = [header.line for header in file.headers if header.name == SECTION]
    if f"[{SECTION}]" in file.unread:
        lines.append(file.problems[-1].line)
    return lines[0] if lines and not is_type_wide(file.path) else 0
