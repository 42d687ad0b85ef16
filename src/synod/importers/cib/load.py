# SPDX-License-Identifier: LGPL-2.1-or-later
"""Loads a CIB into the ``Cluster`` that is the input of the planner's Pacemaker front end."""

from dataclasses import dataclass
from pathlib import Path

from synod.base.errors import ConfigError
from synod.importers.cib.parse.bundles import unfold
from synod.importers.cib.parse.constraints import Constraints
from synod.importers.cib.parse.document import Element, ExcessError, read
from synod.importers.cib.parse.members import Members
from synod.importers.cib.parse.names import Names
from synod.importers.cib.parse.options import Options, read_options
from synod.importers.cib.parse.references import resolve
from synod.importers.cib.parse.resources import Inventory
from synod.importers.cib.status.changes import find_changes
from synod.importers.cib.status.replay import Replay
from synod.planner.core.facts import Cluster


@dataclass(frozen=True, slots=True, kw_only=True)
class Loaded:
    """The planner's input, together with the parsed configuration from which it was built."""

    cluster: Cluster
    configuration: Element
    options: Options
    inventory: Inventory
    names: Names
    constraints: Constraints
    status: Element
    file: str
    """The name of the file, for messages."""

    def option_elements(self, *names: str) -> list[Element]:
        """Return the elements that set any of these cluster options."""
        sections = self.configuration.all("crm_config")
        return [one for section in sections for one in section.walk() if one.get("name") in names]

    def constraint_elements(self, *tags: str) -> list[Element]:
        """Return the constraints with any of these tags, in document order."""
        return [one for section in self.configuration.all("constraints") for one in section.all(*tags)]

    def is_fence_device(self, resource: str) -> bool:
        """Return whether the resource with this id is a fence device, or consists only of such."""
        facts = self.inventory.all[resource].facts
        members = [self.is_fence_device(child.id) for child in facts.children]
        return all(members) if members else facts.is_device


def load_file(path: Path, now: str = "") -> Loaded:
    """Load a CIB file; ``now`` is as for load().

    Raises OSError if the file cannot be read, and ConfigError, with file and line, if it is invalid.
    """
    cib = read(path)
    try:
        return load(cib, now, str(path))
    except ExcessError as error:
        raise ConfigError(f"{path}:{error}") from None


def load(cib: Element, now: str = "", file: str = "") -> Loaded:
    """Load a parsed CIB.

    Time-based rules are evaluated at ``now`` if that is given, else at the CIB's execution date, else at the
    current time. Raises UsageError if ``now`` is not a date.
    """
    configuration = cib.first("configuration") or Element("configuration", {})
    resolve(configuration)
    options = read_options(cib, configuration, now)
    members = Members(cib, configuration, options)
    inventory = Inventory(configuration, options, members)
    inventory.read(unfold)
    Replay(cib, inventory).run()
    find_changes(cib, inventory)
    names = Names(configuration, inventory)
    constraints = Constraints(cib, configuration, names)
    cluster = Cluster(
        nodes=members.sorted(),
        resources=[one.facts for one in inventory.tops],
        locations=constraints.locations,
        pairs=constraints.pairs,
        orders=constraints.orders,
        tickets=constraints.tickets,
        tunables=options.tunables,
    )
    return Loaded(
        cluster=cluster,
        configuration=configuration,
        options=options,
        inventory=inventory,
        names=names,
        constraints=constraints,
        status=cib.first("status") or Element("status", {}),
        file=file,
    )
