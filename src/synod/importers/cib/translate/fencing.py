# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates stonith resources and fencing levels to the files of synod.fence(5).

A device gets a file only if synod-fenced would accept it. A level that lacks one of its devices is left out
as a whole, because the others may switch only one of two power supplies.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Final

from synod.base.usec import USEC_PER_MSEC, Usec, format_span
from synod.fence.config import DIRECTORY, RESERVED, SUFFIX, TOPOLOGY_SUFFIX, DeviceError, parse_device
from synod.fence.disk.agents import SBD, SCSI
from synod.fence.disk.method import UNIT, WATCHDOG
from synod.fence.metadata import Metadata
from synod.fence.rules import DISK_AGENTS, PORT_OPTIONS, Usage, judge
from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.translate import ocf
from synod.importers.cib.translate.machine import Machine
from synod.importers.cib.translate.nodes import Nodes
from synod.importers.cib.translate.translation import Translation, file_text
from synod.model.attributes import FENCE_PROOF
from synod.planner.core.facts import Role
from synod.planner.core.scores import read_integer

_TRANSLATED: Final = (
    "pcmk_host_list",
    "pcmk_host_map",
    "pcmk_host_check",
    "pcmk_off_action",
    "pcmk_reboot_action",
    "pcmk_off_timeout",
    "pcmk_reboot_timeout",
    "stonith-timeout",
    "action",
    "port",
    "plug",
)
_DELAYS: Final = ("delay", "pcmk_delay_base", "pcmk_delay_max")
_DISK_AGENTS: Final = {**DISK_AGENTS, "external/sbd": SBD}
_WATCHDOG_TIMEOUTS: Final = ("stonith-watchdog-timeout", "fencing-watchdog-timeout")
_TIMEOUTS: Final = ("stonith-timeout", "fencing-timeout")
_NO_OPTIONS: Final = (*RESERVED, *_DELAYS, "priority", "provides", "stonith-timeout")
"""Parameters that are not passed to the fence agent, like those that begin with "pcmk_"."""
_Level = tuple[str, ...]
"""The ids of a level's devices, sorted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Device:
    element: Element
    settings: list[str]
    """The lines of [Device] that name no node and no other device."""
    ports: Mapping[str, str]
    """The name of a node in Synod -> its port."""
    options: Mapping[str, str]
    delays: Mapping[str, tuple[int, int]]
    """The name of a node in Synod -> the fixed and the longest delay of its fencing, in milliseconds."""
    timeout_usec: int = 0

    def text(self, nodes: Sequence[str], requires: Sequence[str] = ()) -> str:
        """Return the device's file for some of its nodes."""
        lists = {
            "Nodes": [node for node in nodes if self.ports[node] == node],
            "PortMap": [f"{node}:{self.ports[node]}" for node in nodes if self.ports[node] != node],
            "Requires": requires,
        }
        lines = [f"{key}={' '.join(words)}" for key, words in lists.items() if words]
        options = [f"{name}={value}" for name, value in self.options.items()]
        return file_text(["[Device]", *self.settings, *lines, "[Options]", *options])


def translate_fencing(loaded: Loaded, machine: Machine, nodes: Nodes, result: Translation) -> None:
    """Add the files of all devices and levels, and report the nodes that are left without a device."""
    configured = (one for one in loaded.inventory.all.values() if not one.top.facts.is_orphan)
    resources = {one.facts.name: one for one in configured if one.facts.is_device}
    devices: dict[str, _Device] = {}
    for name, one in resources.items():
        if not loaded.options.tunables.fences or one.facts.next_role is Role.STOPPED:
            result.drop_all(one.element, f"fence device {name}", "it is disabled in the CIB")
            continue
        try:
            devices[name] = _read(loaded, one, machine, nodes, result)
        except ValueError as error:
            result.leave(one.element, f"fence device {name} has no file", f"{error}; see synod.fence(5)")
    levels = {node: _levels(loaded, host, node, devices, result) for host, node in nodes.names.items()}
    _write(devices, levels, result)
    result.fenced_nodes = [node for node in levels if levels[node]]
    if any(levels.values()):
        result.tick(*loaded.option_elements(*_TIMEOUTS))
        _translate_proof(loaded, result)
    used = dict.fromkeys(name for ones in levels.values() for level in ones for name in level)
    if on_disks := [name for name in used if {f"Agent={SBD}", f"Agent={SCSI}"} & {*devices[name].settings}]:
        result.commands.append(f"systemctl enable --now {UNIT}")
        hint = "each node needs a watchdog device, and resets if it loses the disks; see synod-fence-disk(8)"
        for name in on_disks:
            result.change(devices[name].element, f"fence device {name}", hint)
    if loaded.options.tunables.fences and (unfenced := [node for node in levels if not levels[node]]):
        what = f"no fence device for {' '.join(unfenced)}"
        result.change(loaded.configuration, what, "such a node relies on its watchdog, see synod(7)")


def _translate_proof(loaded: Loaded, result: Translation) -> None:
    """Demand the proof of a device, as Pacemaker does unless it has a timeout for watchdog fencing."""
    pairs = loaded.option_elements(*_WATCHDOG_TIMEOUTS)
    result.tick(*pairs)
    if not any(re.match(r"\s*-?0*[1-9]", pair.get("value") or "") for pair in pairs):
        result.commands.append(f"synodctl set-property {FENCE_PROOF}=device")


def _read(loaded: Loaded, one: Configured, machine: Machine, nodes: Nodes, result: Translation) -> _Device:
    """Read a device. Raises ValueError, which quotes no parameter's value, if it cannot have a file."""
    agent, given = one.agent[2] or "", ocf.common_parameters(loaded, one)
    agent = _DISK_AGENTS.get(agent, agent)
    if not agent.startswith("fence_"):
        raise ValueError(f"replace '{agent}' by an agent of the package fence-agents")
    metadata = machine.fence_metadata(agent)
    if isinstance(metadata, str):
        raise ValueError(metadata)
    if given is None or ocf.EXTERNAL_SECRET in given.values():
        raise ValueError("its parameters differ between nodes, or cibsecret has their values")
    port_names = ("plug", "port", PORT_OPTIONS.get(agent, ""))
    options = {
        name: value
        for name, value in given.items()
        if not name.startswith("pcmk_") and name not in (*_NO_OPTIONS, *port_names)
    }
    ports = _ports(given, next(filter(None, map(given.get, port_names)), ""), nodes)
    if agent in (SBD, SCSI):  # each node puts its own name on the disks
        ports, options = {node: node for node in ports}, _disk_options(agent, given, machine)
    delays = {node: _delay(given, host) for host, node in nodes.names.items()}
    settings = [f"Agent={agent}", *_settings(loaded, given, metadata)]
    device = _Device(element=one.element, settings=settings, ports=ports, options=options, delays=delays)
    unmapped = replace(device, ports={node: node for node in ports})
    if not _judge(unmapped, metadata).node_option:  # the agent controls a single machine
        device = unmapped
    device = replace(device, timeout_usec=_judge(device, metadata).timeout_usec)
    result.tick(*one.operations)
    if agent in (SBD, SCSI):
        result.tick(*(pair for pair in one.element.walk() if pair.get("name") in ("provides", "sbd_device")))
    for pair in (pair for block in ocf.parameter_blocks(one) for pair in block.children):
        name = pair.get("name")
        if name in _DELAYS:
            hint = "only one of two voters waits, the one with fewer units; see Two nodes in synod.fence(5)"
            result.change(pair, f"{one.facts.name}: {name}", hint)
        elif name in (*options, *_TRANSLATED, *port_names):
            result.tick(pair)
    return device


def _disk_options(agent: str, given: Mapping[str, str], machine: Machine) -> dict[str, str]:
    """Return the options of synod-fence-disk(8). Raises ValueError if the disks are unknown."""
    disks, watchdog = given.get("devices") or given.get("sbd_device", ""), ""
    if agent == SBD:
        disks, watchdog = disks or machine.sbd_setting("SBD_DEVICE"), machine.sbd_setting("SBD_WATCHDOG_DEV")
    if not (paths := re.findall(r"[^,;\s]+", disks)):
        where = ", nor SBD_DEVICE in /etc/default/sbd" if agent == SBD else ""
        raise ValueError(f"it has no parameter devices{where}")
    return {"devices": ",".join(paths)} | ({"watchdog": watchdog} if watchdog not in ("", WATCHDOG) else {})


def _delay(given: Mapping[str, str], host: str) -> tuple[int, int]:
    """Return the fixed and the longest delay for a node, in milliseconds (pacemaker-fenced(7))."""
    base = given.get("pcmk_delay_base", "")
    if ":" in base:  # a value for each node, as in "node1:5s;node2:0"
        base = dict(re.findall(r"([^;\s:]+):([^;\s]+)", base.lower())).get(host.lower(), "")
    own, fixed, longest = (
        max(read_msec(text), 0) for text in (given.get("delay"), base, given.get("pcmk_delay_max"))
    )
    return own + min(fixed, longest or fixed), own + (longest or fixed)


def _ports(given: Mapping[str, str], fixed: str, nodes: Nodes) -> dict[str, str]:
    """Return the port of each node. A device without a list of nodes is asked for all of them."""
    words = re.findall(r"[^;\s]+", given.get("pcmk_host_map", ""))
    pairs = [re.fullmatch(r"([^:=]+)[:=]([^\\]+)", word) for word in words]
    if not all(pairs) or not re.fullmatch(r"[^\s\\]*", fixed):
        raise ValueError("a port is missing, or contains a space or a backslash")
    mapped = {pair[1].lower(): pair[2] for pair in pairs if pair}
    listed = {*re.findall(r"[^,;\s]+", given.get("pcmk_host_list", "").lower()), *mapped}
    return {
        node: fixed or mapped.get(host.lower(), host)
        for host, node in nodes.names.items()
        if host.lower() in listed or not listed
    }


def _settings(loaded: Loaded, given: Mapping[str, str], metadata: Metadata) -> list[str]:
    asked = loaded.options.tunables.fence_action
    action = given.get(f"pcmk_{asked}_action") or (given.get("action") if asked == "reboot" else "") or asked
    if action not in ("off", "reboot"):
        raise ValueError("its action is neither off nor reboot")
    lines = [f"Action={action}"] if "on" in metadata.actions else []
    own = given.get(f"pcmk_{asked}_timeout") or given.get("stonith-timeout")
    if seconds := (read_msec(own) if own else loaded.options.msec("fencing-timeout")) // 1000:
        lines.append(f"TimeoutSec={seconds}")
    return lines if "status" in metadata.actions else [*lines, "Verify=no"]


def _judge(device: _Device, metadata: Metadata) -> Usage:
    """Apply the rules of synod-fenced to the device's file. Raises ValueError if they refuse it."""
    for name, value in device.options.items():
        is_plain = value.isprintable() and value == value.strip() and not value.endswith("\\")
        if not is_plain or not re.fullmatch(r"[\w.-]+", name):
            raise ValueError("a parameter has characters that a file cannot hold")
    try:
        return judge(parse_device(Path(f"device{SUFFIX}"), device.text([*device.ports]).encode()), metadata)
    except DeviceError as error:
        raise ValueError(error.finding.message) from None


def _levels(
    loaded: Loaded, host: str, node: str, devices: Mapping[str, _Device], result: Translation
) -> list[_Level]:
    """Return the usable levels of a node. Without a topology, Pacemaker tries one device after another."""
    able = [name for name, device in devices.items() if node in device.ports]
    by_index: dict[int, list[Element]] = {}
    for element in _targeting(loaded, host):
        by_index.setdefault(read_integer(element.get("index")), []).append(element)
    levels: list[_Level] = [] if by_index else [(name,) for name in able]
    for _, elements in sorted(by_index.items()):
        result.tick(*elements)
        names = sorted({name.strip() for one in elements for name in (one.get("devices") or "").split(",")})
        unverified = [name for name in able if len(names) > 1 and "Verify=no" in devices[name].settings]
        if missing := [name for name in names if name not in able or name in unverified]:
            hint = f"the device {missing[0]} cannot be used in it for {node}"
            result.drop(elements[0], f"fencing level {elements[0].id}", hint)
        else:
            levels.append(tuple(names))
    return list(dict.fromkeys(levels))


def _targeting(loaded: Loaded, host: str) -> list[Element]:
    """Return the levels that name a node; else those that match it by a pattern or an attribute."""
    levels = [one for part in loaded.configuration.all("fencing-topology") for one in part.children]
    attributes = loaded.inventory.members.nodes[host].attributes
    return [one for one in levels if (one.get("target") or "").lower() == host.lower()] or [
        one
        for one in levels
        if _matches(one.get("target-pattern"), host)
        or (one.get("target-attribute"), one.get("target-value")) in attributes.items()
    ]


def _matches(pattern: str | None, host: str) -> bool:
    """Match a POSIX pattern. One that Python cannot read matches, so that no level is split up."""
    try:
        return pattern is not None and ("[:" in pattern or re.search(pattern, host) is not None)
    except re.error:
        return True


def _spans(devices: Mapping[str, _Device], levels: Mapping[str, list[_Level]]) -> dict[str, dict[str, int]]:
    """Return the delays of each node, in microseconds by key.

    Of two nodes, only one gets a delay, which is long enough to leave a survivor (fence/delays.py).
    """
    used = {
        node: [devices[name] for level in ones for name in level] for node, ones in levels.items() if ones
    }
    delays = {node: max(device.delays[node] for device in ones) for node, ones in used.items()}
    spans = {
        node: {"DelaySec": fixed * USEC_PER_MSEC, "RandomizedDelaySec": (longest - fixed) * USEC_PER_MSEC}
        for node, (fixed, longest) in delays.items()
    }
    match sorted(delays, key=delays.__getitem__, reverse=True):
        case [first, second] if any(delays[first]):
            limit = sum(device.timeout_usec for device in used[second])
            return {first: {"DelaySec": max(sum(spans[first].values()), limit)}}
    return spans


def _write(devices: Mapping[str, _Device], levels: Mapping[str, list[_Level]], result: Translation) -> None:
    """Add the files. Requires= applies to a whole file, so a device has a file for each set of partners."""
    stems: dict[tuple[_Level, str], str] = {}
    for level in dict.fromkeys(level for ones in levels.values() for level in ones):
        for name in level:
            stem = re.sub(r"[^A-Za-z0-9_-]", "-", name).lstrip("_-")[:50] or "device"
            choices = (f"{stem}-{number}" if number > 1 else stem for number in count(1))
            stems[level, name] = next(one for one in choices if one not in stems.values())
    for (level, name), stem in stems.items():
        nodes = [node for node, ones in levels.items() if level in ones]
        partners = [stems[level, other] for other in level if other != name]
        result.add_private(f"{DIRECTORY}/{stem}{SUFFIX}", devices[name].text(nodes, partners))
    spans = _spans(devices, levels)
    for node, ones in levels.items():
        lines = [
            f"Level={' '.join(stems[level, name] for name in level)}" for level in ones if len(ones) > 1
        ]
        lines += [f"{key}={format_span(Usec(usec))}" for key, usec in spans.get(node, {}).items() if usec]
        if lines:
            text = file_text(["[Topology]", f"Nodes={node}", *lines])
            result.files[f"{DIRECTORY}/{node}{TOPOLOGY_SUFFIX}"] = text
    for name in sorted(devices.keys() - {name for _, name in stems}):
        result.drop(devices[name].element, f"fence device {name}", "no usable level includes it")
