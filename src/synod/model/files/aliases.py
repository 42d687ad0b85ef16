# SPDX-License-Identifier: LGPL-2.1-or-later
"""The aliases and annotated templates of each node, so that nodes without these files can use the names."""

from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName, is_unit_name

REPORTED_NAMES_MAX: Final = 1000
"""The maximum number of aliases, and of templates, in a report, so that it always fits into a log entry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Alias:
    """Another name of an annotated unit or template."""

    name: str
    unit: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportNames:
    """Replaces the aliases and the annotated templates of a node."""

    TAG = 41
    LEVEL = 1

    node: NodeName
    aliases: tuple[Alias, ...] = ()
    templates: tuple[str, ...] = ()

    @property
    def is_valid(self) -> bool:
        """Whether it has only unit names, and not too many. Other nodes write them into drop-ins."""
        names = (*self.templates, *(name for one in self.aliases for name in (one.name, one.unit)))
        is_short = max(len(self.aliases), len(self.templates)) <= REPORTED_NAMES_MAX
        return is_short and all(map(is_unit_name, names))


def agreed_aliases(reports: Iterable[ReportNames], units: Container[str]) -> dict[str, str]:
    """Map each alias to its unit, sorted. Omit ambiguous names, and those that ``units`` has as a unit."""
    targets: dict[str, set[str]] = {}
    for report in reports:
        for alias in report.aliases:
            targets.setdefault(alias.name, set()).add(alias.unit)
    return {name: min(one) for name, one in sorted(targets.items()) if len(one) == 1 and name not in units}
