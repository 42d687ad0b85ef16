# SPDX-License-Identifier: LGPL-2.1-or-later
"""The names of distributed files: ``UNIT`` or ``UNIT.d/NAME.conf``, and the same for Quadlet files.

A name has no other directory, so the sender cannot choose where a node writes the file.
Source: systemd.unit(5), podman-systemd.unit(5).
"""

import re
from typing import Final

from synod.base.ids import is_unit_name
from synod.early.unit_names import OWN_UNITS

QUADLET_TYPES: Final = ("container", "pod", "kube", "volume", "network", "image", "build")
SITE_VARIABLES: Final = "site.env"
"""The only distributed file that belongs to no unit: a site's own variables (synod-sites(7))."""

_DROPIN: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@+-]{0,200}\.conf")
_DAEMONS: Final = (
    "synod-bus.",
    "synod-dlm.",
    "synod-fence-bus.",
    "synod-fence-disk.",
    "synod-fenced.",
    "synod-groups.",
    "synod-hooks.",
    "synod-kubernetes.",
)
"""Synod's other daemons. Unlike OWN_UNITS, they may be named in an annotation."""
_STEMS: Final = frozenset(re.split("[.@]", prefix)[0] for prefix in (*OWN_UNITS, *_DAEMONS))


def stem_of(name: str) -> str:
    """Return the unit, template, prefix or Quadlet file that a file belongs to."""
    directory, slash, _ = name.partition("/")
    return directory.removesuffix(".d") if slash else name


def is_quadlet(name: str) -> bool:
    """Whether a name is that of a Quadlet file or of one of its drop-ins."""
    prefix, _, suffix = stem_of(name).rpartition(".")
    return suffix in QUADLET_TYPES and is_unit_name(f"{prefix}.service")


def is_site_file(name: str) -> bool:
    """Whether a file has a site's own values, so that no push sends, changes or removes it."""
    return name == SITE_VARIABLES or name.endswith(("/site.conf", "-site.conf"))


def _changes_own_units(name: str) -> bool:
    """Whether a file belongs to one of Synod's units, or to a prefix such as ``synod-.service``."""
    stem = re.split("[.@]", name)[0]
    is_prefix = stem.endswith("-") and stem != "synod-ocf-"  # which also configures the OCF roles
    return stem in _STEMS or (is_prefix and any(own.startswith(stem) for own in _STEMS))


def name_problem(name: str) -> str:
    """Return why no file may be installed under a name, as one line; "" if the name is valid."""
    if name == SITE_VARIABLES:
        return ""
    directory, slash, dropin = name.partition("/")
    is_shaped = not slash or (directory.endswith(".d") and _DROPIN.fullmatch(dropin) is not None)
    if not is_shaped or name.startswith(".") or not (is_unit_name(stem_of(name)) or is_quadlet(name)):
        return f"{name[:300]!r} is not the name of a unit file, a Quadlet file or a drop-in UNIT.d/NAME.conf"
    if dropin.startswith("zzzz-synod"):
        return f"the name '{name}' is reserved for the drop-ins that Synod writes; rename the file"
    if _changes_own_units(name):
        # A mistake in such a file could stop every agent, and with them the means to undo it.
        return f"'{name}' changes Synod's own units; install it by hand, on one node at a time"
    return ""
