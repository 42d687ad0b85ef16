# SPDX-License-Identifier: LGPL-2.1-or-later
"""Judges a configuration as a whole, and builds the levels of each node. It runs no program.

The daemon and ``synodctl verify`` both get their findings here. There is no other way to a Level, so no
device is used before its agent's metadata was judged.

A level is used completely or not at all. Each of its devices names the others in Requires=, so no set of
missing or rejected files leaves a level with only one of two power supplies. A rejected file also keeps its
place in a level, in case the other file lacks Requires=.
"""

import re
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from synod.base.ids import NodeName, is_node_name
from synod.config.finding import Finding, finding
from synod.fence.config import DIRECTORY, SUFFIX, DeviceError, FenceConfig, FenceDevice, Topology
from synod.fence.core.protocol import Device, Level, total_timeout
from synod.fence.delays import race_errors
from synod.fence.disk.agents import SCSI
from synod.fence.metadata import Metadata
from synod.fence.reports import DeviceInfo, LevelInfo, NodeInfo
from synod.fence.rules import Usage, judge
from synod.model.commands import SBD_DISK, SCSI_DISK


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The usable levels of a node, their description, and the findings about the others."""

    levels: tuple[Level, ...]
    info: NodeInfo
    findings: tuple[Finding, ...]


class FenceRegistry:
    """A judged configuration. It never changes: create a new registry when the files have changed."""

    def __init__(
        self, config: FenceConfig, metadata: Mapping[str, Metadata | str], members: Iterable[NodeName]
    ) -> None:
        """``metadata`` has each agent's metadata, or why it gave none. Patterns apply to ``members``."""
        self._config = config
        self._files = {device.name: device for device in config.devices}
        self._usages: dict[str, Usage] = {}
        self._refused = {
            Path(found.file).stem: found for found in config.problems if found.file.endswith(SUFFIX)
        }
        for device in config.devices:
            try:
                self._usages[device.name] = judge(device, metadata[device.agent])
            except DeviceError as error:
                self._refused[device.name] = error.finding
        self.lacks_metadata = any(isinstance(found, str) for found in metadata.values())
        files: list[FenceDevice | Topology] = [*config.devices, *config.topologies]
        known = {*members, *(node for file in files for node in file.named)}
        self.nodes = sorted(node for node in known if any(file.covers(node) for file in files))
        self._owners: dict[Hashable, dict[NodeName, FenceDevice]] = {}
        for node, usage in self._pairs():
            for outlet in usage.outlets(node):
                self._owners.setdefault(outlet, {}).setdefault(node, usage.device)

    def findings(self) -> list[Finding]:
        """Return all errors, warnings and notes, by file and line."""
        plans = [self.plan(node) for node in self.nodes]
        found = [*self._config.problems, *self._config.warnings, *self._refused.values()]
        found += [one for usage in self._usages.values() for one in usage.findings]
        found += [one for plan in plans for one in plan.findings]
        found += race_errors(self._config, [plan.info for plan in plans if plan.levels])
        return sorted(dict.fromkeys(found), key=lambda one: (one.file, one.line))

    def unmatched(self) -> list[Finding]:
        """Return a warning for each device whose patterns match no known node, so that it has no port."""
        message, hint = "no known node matches, so the device was not contacted", "list the nodes by name"
        return [
            finding("doubtful-fence-device", message, file=str(usage.device.path), hint=hint)
            for usage in self._usages.values()
            if not any(map(usage.device.covers, self.nodes))
        ]

    def devices(self) -> list[DeviceInfo]:
        """Describe the device files that could be parsed."""
        return [
            DeviceInfo(
                name=name,
                agent=file.agent,
                nodes=tuple(dict.fromkeys((*file.nodes, *file.ports))),
                path=str(file.path),
                problem=str(self._refused.get(name, "")),
            )
            for name, file in self._files.items()
        ]

    def ports(self) -> list[Device]:
        """Return each accepted device once for each of its known nodes."""
        return [usage.for_node(node) for node, usage in self._pairs()]

    def plan(self, node: NodeName, passed: Collection[str] | None = None, boot: str = "") -> Plan:
        """Return the levels of any node. With ``passed``, only devices with these digests may be used."""
        topology = self._config.topology_of(node)
        findings = [topology.error] if topology.error else []
        levels: list[Level] = []
        infos: list[LevelInfo] = []
        # A pattern would also match "node1,node2", which an agent takes for two ports.
        listed = [] if findings or not is_node_name(node) else self._listed(node, topology)
        for number, (names, path, line) in enumerate(listed, 1):
            if (error := next(self._errors(node, names, path, line), None)) is not None:
                findings.append(error)
                infos.append(LevelInfo(number=number, devices=names, problem=str(error)))
                continue
            devices = tuple(self._usages[name].for_node(node, boot) for name in names)
            level = Level(number=number, devices=devices)
            infos.append(self._describe(level, passed))
            if not infos[-1].problem:
                levels.append(level)
        problem = "" if levels else infos[-1].problem if infos else str(topology.error or self._lack(node))
        info = NodeInfo(
            node=node,
            levels=tuple(infos),
            problem=problem,
            timeout_usec=total_timeout(levels),
            is_auxiliary=all(level.is_auxiliary for level in levels),
            delay_usec=topology.delay_usec,
            randomized_delay_usec=topology.randomized_delay_usec,
        )
        return Plan(levels=tuple(levels), info=info, findings=tuple(findings))

    def _pairs(self) -> list[tuple[NodeName, Usage]]:
        usages = self._usages.values()
        return [(node, usage) for usage in usages for node in self.nodes if usage.device.covers(node)]

    def _listed(self, node: NodeName, topology: Topology) -> list[tuple[tuple[str, ...], Path, int]]:
        """Return the device names of each level, with the file and the line that define it."""
        if topology.levels:
            # "%n" can make two lines equal.
            lines = {
                tuple(sorted({self._expand(name, node) for name in names})): line
                for line, names in topology.levels
            }
            return [(names, topology.path, line) for names, line in lines.items()]
        files = [file for file in self._files.values() if file.covers(node)]
        rejected = [file.path for file in self._config.rejected if file.covers(node)]
        names = {name for file in files for name in (file.name, *file.requires)}
        names.update(file.stem for file in rejected)
        if not files:
            return [(tuple(sorted(names)), rejected[0], 0)] if rejected else []
        last = files[-1]
        return [(tuple(sorted(names)), last.path, last.lines.get("Device.Requires", last.line_of(node)))]

    def _expand(self, name: str, node: NodeName) -> str:
        """Replace "%n" in a device's name by the node's name, in any spelling that a device has."""
        pattern = f"(?i:{node})".join(map(re.escape, name.split("%n")))
        plain = name.replace("%n", node)
        return next(
            (one for one in self._files if plain not in self._files and re.fullmatch(pattern, one)), plain
        )

    def _errors(self, node: NodeName, names: tuple[str, ...], path: Path, line: int) -> Iterator[Finding]:
        """Yield why a level cannot be used. Take only the first: each test relies on those before it."""

        def error(message: str, hint: str) -> Finding:
            return DeviceError(path, line, message, hint).finding

        for name in names:
            if name in self._refused:
                yield self._refused[name]
            if name not in self._usages:
                hint = f"create {name}{SUFFIX}, or correct the name"
                yield error(f"there is no device '{name}', so its level is not used", hint)
            if not self._files[name].covers(node):
                hint = f"add it to Nodes= or PortMap= in {name}{SUFFIX}"
                yield error(f"device '{name}' does not name '{node}', so its level is not used", hint)
        for name in names:
            required = {name, *self._files[name].requires}
            # Either file is enough to show that the node has a second supply.
            peers = [one.name for one in self._files.values() if name in one.requires and one.covers(node)]
            for other in sorted(required.union(peers).difference(names)):
                yield error(f"device '{name}' requires '{other}', which this level lacks", "add it")
            for other in sorted(set(names) - required):
                hint = (
                    f"for two power supplies, add Requires={other} to {name}{SUFFIX};"
                    " for alternatives, give each its own Level= (see synod.fence(5))"
                )
                yield error(f"devices '{name}' and '{other}' both name '{node}'", hint)
        yield from self._outlet_errors(node, names)
        yield from self._rejected_supplies(node, names)

    def _rejected_supplies(self, node: NodeName, names: tuple[str, ...]) -> Iterator[Finding]:
        """Yield an error for each rejected file outside a level that may switch another power supply."""
        for file in self._config.rejected:
            if (file.covers(node) or not file.nodes) and not set(names).isdisjoint(file.requires):
                yield self._refused[file.path.stem]
            if not file.nodes and not self._config.topology_of(node).levels:
                message = "this rejected file may name any node, so only nodes with Level= are fenced"
                yield DeviceError(file.path, 0, message, "correct or remove it").finding

    def _outlet_errors(self, node: NodeName, names: tuple[str, ...]) -> Iterator[Finding]:
        outlets: dict[Hashable, str] = {}
        for name in names:
            file = self._files[name]
            for outlet in self._usages[name].outlets(node):
                if outlets.setdefault(outlet, name) != name:
                    message = f"'{node}' has the same address and port as in device '{outlets[outlet]}'"
                    hint = "each device of a level must switch another power supply"
                    yield DeviceError(file.path, file.line_of(node), message, hint).finding
                yield from _shared(self._owners.get(outlet, {}) | {node: file})

    def _describe(self, level: Level, passed: Collection[str] | None) -> LevelInfo:
        unchecked = (
            f"{self._files[device.name].path} has not passed a check while '{device.node}' was online"
            for device in level.devices
            if passed is not None and device.digest not in passed
        )
        return LevelInfo(
            number=level.number,
            devices=tuple(device.name for device in level.devices),
            digests=tuple(device.digest for device in level.devices),
            problem=next(unchecked, ""),
            timeout_usec=level.timeout_usec,
            is_auxiliary=level.is_auxiliary,
            disk=_disk_of(level),
        )

    def _lack(self, node: NodeName) -> str:
        if not is_node_name(node):
            return f"{node[:80]!r} is not a valid node name"
        unrelated = {str(file.path) for file in self._config.rejected if file.nodes}
        unrelated.update(str(file.path) for file in self._config.topologies)
        broken = next((f"; {found}" for found in self._config.problems if found.file not in unrelated), "")
        hint = f"add a file to /{DIRECTORY}/, see synod.fence(5)"
        return f"no fence device is configured for '{node}': {hint}{broken}"


def _shared(owners: Mapping[NodeName, FenceDevice]) -> Iterator[Finding]:
    """Yield an error if an outlet belongs to several nodes."""
    first, *others = sorted(owners)
    for node in others:
        file = owners[node]
        where = "" if owners[first] is file else f" in {owners[first].path}"
        message = f"'{node}' has the same device and port as '{first}'{where}"
        hint = "correct the address in [Options], or PortMap="
        yield DeviceError(file.path, file.line_of(node), message, hint).finding


def _disk_of(level: Level) -> str:
    if not all(device.needs_silence for device in level.devices):
        return ""
    return SCSI_DISK if any(device.agent == SCSI for device in level.devices) else SBD_DISK
