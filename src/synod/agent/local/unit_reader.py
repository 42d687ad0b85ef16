# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads and checks the files that PID 1 has loaded for each unit, and repeats that only after a change.

PID 1 is asked for the paths of a unit (FragmentPath and DropInPaths), which costs up to four calls. The
result is kept until the next rescan(). It outlasts that too if it is *confirmed*, that is, if the rules of
systemd.unit(5) gave the same files with the same contents, and still give them. So a file that was changed
without a reload leaves its unit unconfirmed, until a reload has made PID 1 and the disk agree.

Invariant: after rescan(), the results are those of a new reader (docs/safety.md, 7.10).
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from synod.base.ids import UnitName
from synod.config.dropins import UnitIndex, root_prefix
from synod.config.finding import Finding
from synod.config.load import LoadedUnit, host_below, parse_unit
from synod.config.specifiers import Host
from synod.config.unit_tree import UnitTree, Versions, without_fallback
from synod.config.verify.files import generator_run
from synod.config.verify.incremental import IncrementalErrors
from synod.config.verify.linter import index_of, ungated_errors
from synod.config.verify.settings import socket_of
from synod.early.unit_search import read_cluster_aliases
from synod.host.systemd.manager import Manager


@dataclass(frozen=True, slots=True, kw_only=True)
class _Result:
    unit: LoadedUnit | None
    """None if PID 1 cannot load the unit."""
    inputs: tuple[Versions, ...] | None
    """The result of _inputs(); None unless the result is confirmed."""
    resolved: Mapping[str, str]
    """The names in the annotation, each with the unit that it stood for."""
    was_loaded: bool
    """Whether PID 1 may have answered from older contents, so that it might refuse the present ones."""


class UnitReader:
    """The files of this node's units. Calls must not overlap, except those of read()."""

    def __init__(self, manager: Manager, root: Path, defaults: Mapping[str, Any]) -> None:
        """``defaults`` are those of synod.conf(5), for keys that an annotation does not set."""
        self._manager = manager
        self._root = root
        self._defaults = defaults
        self.tree = UnitTree(UnitIndex(root, ()))
        """The unit directories at the last rescan()."""
        self.host = Host()
        self._results: dict[UnitName, _Result] = {}
        self._errors = IncrementalErrors()
        self._ungated: tuple[bytes, Mapping[UnitName, Finding]] = b"", {}
        """The result of ungated_errors(), after the digest of the tree for which it holds."""

    def has_other_names(self) -> bool:
        """Whether the host name or the aliases of other nodes differ from those of the last rescan()."""
        is_renamed = not _is_same_machine(self.host, host_below(self._root))
        return is_renamed or read_cluster_aliases(root_prefix(self._root)) != self.tree.index.cluster_aliases

    async def rescan(self, load_states: Mapping[UnitName, str]) -> None:
        """Drop the results that may be outdated. ``load_states`` has the units that PID 1 has listed."""
        scan = partial(self._scan, load_states, dict(self._results))  # a thread outlives a canceled call
        self.tree, self.host, self._results, self._ungated = await asyncio.to_thread(scan)

    def _scan(
        self, load_states: Mapping[UnitName, str], results: Mapping[UnitName, _Result]
    ) -> tuple[UnitTree, Host, dict[UnitName, _Result], tuple[bytes, Mapping[UnitName, Finding]]]:
        run, tree = generator_run(self._root), UnitTree(index_of(self._root)[0])
        host = replace(host_below(self._root), defaults=self._defaults, resolve=tree.index.cluster_name)
        is_same, ungated = _is_same_machine(self.host, host), self._ungated
        kept = {
            name: one
            for name, one in results.items()
            if is_same and _holds(one, name, tree, load_states.get(name))
        }
        if not is_same or ungated[0] != tree.digest:
            found = ungated_errors(tree.index, host, run)
            ungated = (b"", {}) if found is None else (tree.digest, found)
        return tree, host, kept, ungated

    def __contains__(self, unit: UnitName) -> bool:
        """Whether get() has a result for the unit."""
        return unit in self._results

    def get(self, unit: UnitName) -> LoadedUnit | None:
        """Return what read() has found: the same object until the unit is read again."""
        return self._results[unit].unit

    async def read(self, unit: UnitName, load_states: Mapping[UnitName, str] | None) -> None:
        """Ask PID 1 for a unit's files, and parse them. Raises the errors of Bus.call().

        ``load_states`` is as for rescan(), or None if PID 1 has not been asked for its units.
        """
        is_loaded = load_states is not None and load_states.get(unit) == "loaded"
        ask = self._manager.loaded_files if is_loaded else self._manager.unit_files
        files, resolved = without_fallback(await ask(unit)), dict[str, str]()
        host = replace(self.host, resolve=partial(_record, resolved, self.host.resolve))
        loaded = parse_unit(files[0], files[1:], unit=unit, host=host) if files else None
        inputs = _inputs(unit, self.tree)
        self._results[unit] = _Result(
            unit=loaded,
            inputs=inputs if files and self.tree.versions_now(files) == inputs[0] else None,
            resolved=resolved,
            was_loaded=load_states is None or unit in load_states,
        )

    def keep_only(self, units: Collection[UnitName]) -> None:
        """Drop the results of all other units."""
        self._results = {name: one for name, one in self._results.items() if name in units}

    async def errors(self, units: Mapping[UnitName, LoadedUnit]) -> dict[UnitName, Finding]:
        """Return the first error of each of the annotated units, and of those that have no gate."""
        self._errors = await asyncio.to_thread(self._errors.updated, units, self.tree.index, self.host)
        return {**self._ungated[1], **self._errors.found}


def _inputs(unit: UnitName, tree: UnitTree) -> tuple[Versions, ...]:
    """Return the files of a unit, and then those of the unannotated unit that can cause an error in it."""
    names: Iterable[str] = filter(None, (unit, socket_of(unit)))
    return tuple(map(tree.versions, names))


def _holds(result: _Result, unit: UnitName, tree: UnitTree, load_state: str | None) -> bool:
    is_accepted = load_state == "loaded" or (load_state is None and not result.was_loaded)
    has_same_names = all(tree.index.cluster_name(name) == known for name, known in result.resolved.items())
    return is_accepted and has_same_names and result.inputs == _inputs(unit, tree)


def _record(resolved: dict[str, str], resolve: Callable[[str], str], name: str) -> str:
    return resolved.setdefault(name, resolve(name))


def _is_same_machine(one: Host, other: Host) -> bool:
    return (one.host_name, one.machine_id) == (other.host_name, other.machine_id)
