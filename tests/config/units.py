# SPDX-License-Identifier: LGPL-2.1-or-later
"""Loads the units of a test's directory tree."""

from collections.abc import Iterable
from pathlib import Path

from synod.base.ids import UnitName, is_unit_name
from synod.config.dropins import scan
from synod.config.load import LoadedUnit, host_below, load_unit
from synod.config.specifiers import Host
from synod.early.unit_names import split_name


def load_units(
    root: Path, names: Iterable[str] | None = None, host: Host | None = None
) -> dict[UnitName, LoadedUnit]:
    """Return the named units below a root; without names, all units but templates."""
    index = scan(root)
    if names is None:
        names = [name for name in index.unit_names() if split_name(name).instance != ""]
    host = host or host_below(root)
    units = (load_unit(index, name, host) for name in sorted(names) if is_unit_name(name))
    return {unit.name: unit for unit in units}
