# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the result of linter.errors() up to date, by checking only the changed units and their neighbours.

An error may follow from a chain of any length, such as a cycle. So the *neighbours* of a unit are all
annotated units that a chain of names leads to, in either direction.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from synod.base.ids import UnitName
from synod.config.dropins import UnitIndex
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.config.verify.linter import errors, related_names
from synod.config.verify.nfs import NFS_SERVER
from synod.model.unit_state import is_address


@dataclass(frozen=True, slots=True, kw_only=True)
class IncrementalErrors:
    """The errors of a set of annotated units."""

    found: Mapping[UnitName, Finding] = field(default_factory=dict)
    units: Mapping[UnitName, LoadedUnit] = field(default_factory=dict)
    related: Mapping[UnitName, frozenset[UnitName]] = field(default_factory=dict)
    """The related_names() of each unit."""

    def updated(
        self, units: Mapping[UnitName, LoadedUnit], index: UnitIndex, host: Host
    ) -> "IncrementalErrors":
        """Return the errors of ``units``. A unit has changed unless it is the same object as before."""
        changed = changed_units(self.units, units)
        changed += [NFS_SERVER] if NFS_SERVER in units else []  # its errors follow from other files too
        if not changed:
            return self
        related = {name: self.related.get(name, frozenset()) for name in units}
        related |= {name: related_names(units[name], host) for name in changed if name in units}
        named_by: dict[UnitName, list[UnitName]] = {}
        for name, others in related.items():
            for other in others:
                named_by.setdefault(other, []).append(name)
        # A name that a unit no longer has may have caused an error in the other unit.
        former = (one for name in changed for one in self.related.get(name, ()))
        queue = [*changed, *(one for one in former if one in units or is_address(one))]
        reached = set(queue)
        for name in queue:
            for other in (*related.get(name, ()), *named_by.get(name, ())):
                # Two units can be neighbours through an address that is no unit here.
                if (other in units or is_address(other)) and other not in reached:
                    reached.add(other)
                    queue.append(other)
        found = {name: one for name, one in self.found.items() if name not in reached}
        found |= errors({name: units[name] for name in sorted(reached) if name in units}, index, host)
        return IncrementalErrors(found=found, units=units, related=related)


def changed_units(old: Mapping[UnitName, LoadedUnit], new: Mapping[UnitName, LoadedUnit]) -> list[UnitName]:
    """List the units that are new, gone or another object."""
    return [name for name in {**old, **new} if old.get(name) is not new.get(name)]
