# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files of ``synodctl import cib --handover``, which keep each unit where Pacemaker runs its resource.

A drop-in excludes all other nodes, and each node that has not run ``synodctl handover prepare``. Since that
is a part of the annotation, it holds for any order of commands, and after any failure (docs/safety.md, 7.2).
"""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import ConfigError
from synod.config import ocf
from synod.host.paths import Paths
from synod.importers.cib.load import Loaded
from synod.importers.cib.translate.nodes import node_name
from synod.importers.cib.translate.translation import Translation, file_text
from synod.planner.core.facts import Kind, Resource, Role

ATTRIBUTE: Final = "handover"
"""The node attribute that has ``Handover.id`` on a prepared node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """A unit, and the nodes on which Pacemaker runs its resource."""

    unit: str
    resource: str
    is_role: bool
    """Whether the unit stands for the promoted role."""
    nodes: list[str]
    dependents: list[str]
    """The running units that a restart of this unit also restarts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Handover:
    """The contents of /etc/synod/handover.json."""

    id: str
    """A digest of the CIB, so that a node must be prepared again after another import."""
    nodes: list[str]
    entries: list[Entry]


def dropin_of(unit: str) -> str:
    """Return the relative path of a unit's drop-in. It follows override.conf, which may reset Where=."""
    return f"etc/systemd/system/{unit}.d/zz-handover.conf"


def instances(loaded: Loaded, resource: str) -> Iterator[Resource]:
    """Yield the instances of a primitive, or the primitives within a group or clone."""
    queue = [one.facts for one in loaded.inventory.all.values() if one.facts.name == resource]
    for facts in queue:
        queue += facts.children
        if facts.kind is Kind.PRIMITIVE:
            yield facts


def running_on(loaded: Loaded, resource: str, *, is_role: bool = False) -> list[str]:
    """List the nodes on which a resource is active, or with ``is_role`` promoted, by their Synod names."""
    found = (one for one in instances(loaded, resource) if not is_role or one.role is Role.PROMOTED)
    return sorted({node_name(host) for one in found for host in one.active})


def require_settled(loaded: Loaded, source: str) -> None:
    """Raise ConfigError if Pacemaker may still act, or if a running resource cannot be adopted."""
    if not loaded.options.is_on("maintenance-mode"):
        raise ConfigError(
            f"{source}:{loaded.configuration.line}: Pacemaker is not in maintenance mode, and may move "
            "resources; run 'crm_attribute --name maintenance-mode --update true', and import its CIB again"
        )
    for one in loaded.inventory.all.values():
        facts = one.facts
        if facts.kind is not Kind.PRIMITIVE or facts.is_device or not facts.active:
            continue
        if one.is_bundled:
            problem = "belongs to a bundle, which cannot be adopted; stop the bundle"
        elif one.top.facts.kind is Kind.CLONE and one.top.facts.is_unique:
            problem = "belongs to a globally unique clone, which cannot be adopted; stop the clone"
        elif facts.is_connection:
            problem = "connects a remote node, whose resources cannot be adopted; stop it"
        elif len(facts.active) > 1:
            problem = f"runs on {' and '.join(sorted(facts.active))}; have Pacemaker recover it"
        elif facts.is_failed:
            problem = f"has failed on {facts.active[0]}; repair or stop it"
        else:
            continue
        line = one.element.line or one.top.element.line or loaded.status.line
        raise ConfigError(f"{source}:{line}: resource {facts.name} {problem}, and import the CIB again")


def require_units(loaded: Loaded, handover: Handover, source: str) -> None:
    """Raise ConfigError for a running resource without an entry. A unit for it could start on any node."""
    covered = {one.id for entry in handover.entries for one in instances(loaded, entry.resource)}
    for one in loaded.inventory.all.values():
        facts = one.facts
        if facts.kind is Kind.PRIMITIVE and facts.active and not facts.is_device and facts.id not in covered:
            raise ConfigError(
                f"{source}:{one.element.line or loaded.status.line}: resource {facts.name} runs, but the "
                "import has no unit for it; stop it unless it is new, and import the CIB again"
            )


def files(file: Path, loaded: Loaded, translation: Translation) -> dict[str, str]:
    """Return the drop-ins and handover.json for a CIB: relative path -> text. Raises ConfigError."""
    require_settled(loaded, str(file))
    if not loaded.status.children:
        raise ConfigError(f"{file}:1: the CIB does not say where resources run; use: cibadmin --query")
    hosts = [host for host, node in loaded.inventory.members.nodes.items() if not node.connection]
    contents = [one.attributes for one in (*loaded.configuration.walk(), *loaded.status.walk())]
    handover = Handover(
        id=hashlib.sha256(json.dumps(contents).encode()).hexdigest()[:12],
        nodes=sorted(filter(None, map(node_name, hosts))),
        entries=_entries(loaded, translation),
    )
    require_units(loaded, handover, str(file))
    texts = {str(Paths(root=Path()).handover): json.dumps(asdict(handover), indent=2) + "\n"}
    for entry in handover.entries:
        others = "".join(f" name!={node}" for node in handover.nodes if node not in entry.nodes)
        texts[dropin_of(entry.unit)] = file_text(
            [
                "# 'synodctl handover finish' removes this file.",
                "[X-Synod]",
                f"Where={ATTRIBUTE}={handover.id}{others}",
            ]
        )
    return texts


def _entries(loaded: Loaded, translation: Translation) -> list[Entry]:
    origins, roles = translation.origins, set(filter(ocf.is_role, translation.origins))
    nodes = {unit: running_on(loaded, origins[unit].id, is_role=unit in roles) for unit in origins}
    needs = {unit: translation.reach(unit, "Requires", "RequiresAny", "BindsTo") for unit in origins}
    return [
        Entry(
            unit=unit,
            resource=origin.id,
            is_role=unit in roles,
            nodes=nodes[unit],
            dependents=[one for one in origins if one != unit and nodes[one] and unit in needs[one]],
        )
        for unit, origin in origins.items()
    ]


def read(path: Path) -> Handover:
    """Read handover.json. Raises ConfigError if it is missing or damaged, or OSError."""
    hint = "install the files of 'synodctl import cib --handover'; see synod-from-pacemaker(7)"
    try:
        fields = json.loads(path.read_bytes())
        return Handover(**fields | {"entries": [Entry(**one) for one in fields["entries"]]})
    except FileNotFoundError:
        raise ConfigError(f"{path} does not exist; {hint}") from None
    except (ValueError, TypeError, KeyError):
        raise ConfigError(f"{path} is damaged; {hint}") from None
