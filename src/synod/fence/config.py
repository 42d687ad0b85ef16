# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses NAME.fence and NAME.topology in /etc/synod/fence.d (synod.fence(5)). It runs no fence agent.

A file with an error defines no device, because incomplete settings could switch off the wrong outlet. The
rules that need the fence agent's metadata are in rules.py, and those that span files in registry.py.
"""

import difflib
import hashlib
import os
import re
import stat
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from synod.base.errors import ConfigError
from synod.base.ids import NodeName, is_node_name, node_name
from synod.base.usec import Usec, parse_span
from synod.config.finding import Finding, finding
from synod.config.values import choice, parse_timeout
from synod.early.unit_syntax import (
    FILE_BYTES_MAX,
    Assignment,
    IniFile,
    continuations,
    parse,
    parse_boolean,
    words,
)

DIRECTORY: Final = "etc/synod/fence.d"
SUFFIX: Final = ".fence"
TOPOLOGY_SUFFIX: Final = ".topology"
SUFFIXES: Final = (SUFFIX, TOPOLOGY_SUFFIX)
COUNT_MAX: Final = 100
"""The limit of Retries= and ParallelActions=. A larger number is a mistake."""
OPTIONS_BYTES_MAX: Final = 16384
"""A fence agent reads its options from a pipe or a file. No real agent needs this many bytes."""

RESERVED: Final = ("action", "port", "plug", "nodename")
"""Options that Synod sets for each request, and that a file must not set."""

AGENT_NAME: Final = re.compile(r"fence_[A-Za-z0-9_]{1,64}")

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_AGENT: Final = re.compile(AGENT_NAME.pattern + r"|/[^\0]{1,255}")
_OPTION: Final = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,63}")
_OWN_LINE: Final = re.compile(rf"$|\[\w+]$|{_OPTION.pattern}\s*=")
"""An empty line, a header or an option: a line that is not meant to continue a value."""
_OPTION_SECTIONS: Final = ("Options", "Credentials")
_NODE_KEYS: Final = ("Nodes", "PortMap")
_KEYS: Final = (
    *_NODE_KEYS,
    "Agent",
    "TimeoutSec",
    "Action",
    "Verify",
    "Requires",
    "Retries",
    "ParallelActions",
)
_PACEMAKER_KEYS: Final = {
    "pcmk_host_list": "Nodes= in [Device]",
    "pcmk_host_map": "PortMap= in [Device]",
    "pcmk_delay_base": "DelaySec= in a .topology file",
    "pcmk_delay_max": "RandomizedDelaySec= in a .topology file",
}
_PATTERN: Final = re.compile(r"[A-Za-z0-9?*\[\]!-]{1,100}")


class DeviceError(ConfigError):
    """An error that keeps a device from being used. ``line`` is 0 if it concerns the whole file."""

    def __init__(self, path: Path, line: int, message: str, hint: str = "") -> None:
        place = f"{path}:{line}" if line else str(path)
        super().__init__(f"{place}: {message}; {hint}" if hint else f"{place}: {message}")
        self.finding: Final = finding("bad-fence-device", message, file=str(path), line=line, hint=hint)


class FenceAction(StrEnum):
    """The action that fences a node."""

    OFF = "off"
    REBOOT = "reboot"


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceDevice:
    """A fence device, as defined by a valid file."""

    name: str
    """The file's name without its suffix."""
    path: Path
    agent: str
    """Name of a program such as ``fence_ipmilan``, or its absolute path."""
    nodes: tuple[str, ...] = ()
    """The nodes that the device can fence, as names or shell patterns."""
    ports: Mapping[NodeName, str] = field(default_factory=dict)
    """The device's port for each node whose port differs from its name."""
    spellings: Mapping[NodeName, str] = field(default_factory=dict)
    """Each name as Nodes= has it. The device may distinguish case, as libvirt does."""
    timeout_usec: Usec | None = None
    """The total time for switching the node off and verifying its state; None if the file states none."""
    action: FenceAction | None = None
    """None stands for a reboot if the agent can switch a node on."""
    is_verified: bool = True
    """Whether the device must also report the node as off."""
    options: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    """The options for the fence agent. They may include passwords."""
    credentials: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The name of a credential, by option. That name is the option's value until the credential is read."""
    requires: tuple[str, ...] = ()
    """The devices that switch the other power supplies of the nodes."""
    retries: int = 0
    parallel_actions: int = 1
    lines: Mapping[str, int] = field(default_factory=dict)
    """The last line that assigns each key, by ``SECTION.KEY``."""
    digest: str = field(default="", repr=False)
    """The SHA-256 of the file, in hexadecimal."""

    @property
    def named(self) -> tuple[NodeName, ...]:
        """The nodes that the file lists by name, not by a pattern."""
        literal = (NodeName(word) for word in self.nodes if is_node_name(word))
        return tuple(dict.fromkeys((*literal, *self.ports)))

    def covers(self, node: NodeName) -> bool:
        """Return whether the device can fence the node."""
        return node in self.ports or any(fnmatchcase(node, pattern) for pattern in self.nodes)

    def port(self, node: NodeName) -> str:
        """Return the device's port for the node; by default that is the node's name, as written."""
        return self.ports.get(node) or self.spellings.get(node, node)

    def plugs(self, node: NodeName) -> tuple[str, ...]:
        """Split the node's port as fence agents do: "3,04" is the outlets 3 and 4."""
        separators = [value for key, value in self.options if key.replace("-", "_") == "plug_separator"]
        plugs = self.port(node).split("".join(separators[-1:]).strip('"') or ",")
        return tuple(map(plain_plug, plugs))

    def setting_of(self, option: str) -> str:
        """Return ``SECTION.KEY`` of an option."""
        return f"{'Credentials' if option in self.credentials else 'Options'}.{option}"

    def line_of(self, node: NodeName) -> int:
        """Return the line of the setting that lists the node."""
        return self.lines.get("Device.PortMap" if node in self.ports else "Device.Nodes", 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class RejectedDevice:
    """What a rejected file may have meant. It only disables levels. Its words may include a password."""

    path: Path
    nodes: tuple[str, ...] = field(default=(), repr=False)
    """Names or shell patterns; empty if they cannot be read."""
    requires: tuple[str, ...] = field(default=(), repr=False)

    def covers(self, node: NodeName) -> bool:
        """Return whether the file names the node."""
        return any(fnmatchcase(node, pattern) for pattern in self.nodes)


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """The levels and delays of some nodes. The defaults apply to a node without such a file."""

    path: Path = Path()
    nodes: tuple[str, ...] = ()
    """Names or shell patterns."""
    levels: tuple[tuple[int, tuple[str, ...]], ...] = ()
    """The line and the device names of each level. "%n" stands for the node's name."""
    delay_usec: int = 0
    randomized_delay_usec: int = 0
    delay_line: int = 0
    """The line of DelaySec=, or else that of RandomizedDelaySec=."""
    error: Finding | None = None
    """Why the file is rejected. Its nodes are then not fenced, because they might need its delay."""

    @property
    def named(self) -> tuple[NodeName, ...]:
        """The nodes that the file lists by name, not by a pattern."""
        return tuple(NodeName(word) for word in self.nodes if is_node_name(word))

    def covers(self, node: NodeName) -> bool:
        """Return whether the file applies to the node."""
        return any(fnmatchcase(node, pattern) for pattern in self.nodes)


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceConfig:
    """All devices below a root. ``problems`` describe rejected files, and ``warnings`` what is ignored."""

    devices: tuple[FenceDevice, ...] = ()
    rejected: tuple[RejectedDevice, ...] = ()
    topologies: tuple[Topology, ...] = ()
    problems: tuple[Finding, ...] = ()
    warnings: tuple[Finding, ...] = ()

    def topology_of(self, node: NodeName) -> Topology:
        """Return the file that names a node, or else one with a pattern for it. Two are an error."""
        found = (
            [one for one in self.topologies if node in one.nodes]
            or [one for one in self.topologies if one.covers(node)]
            or [one for one in self.topologies if not one.nodes][:1]  # rejected, and may mean any node
        )
        if len(found) > 1:
            message = f"this file and {found[0].path} both name '{node}'"
            return Topology(error=DeviceError(found[1].path, 0, message, "remove it from one").finding)
        return found[0] if found else Topology()


def plain_plug(plug: str) -> str:
    """Remove the leading zeros of a port that is a number."""
    return plug.lstrip("0") or "0" if plug.isdecimal() else plug


def load_fence(root: Path = Path("/")) -> FenceConfig:
    """Read the fence devices below a root. Errors are returned in ``FenceConfig.problems``, not raised."""
    try:
        paths = sorted(path for path in (root / DIRECTORY).iterdir() if not path.name.startswith("."))
    except FileNotFoundError:
        return FenceConfig()
    except OSError as error:
        return FenceConfig(problems=(_unreadable(root / DIRECTORY, error),))
    message = f"the name ends neither in {SUFFIX} nor in {TOPOLOGY_SUFFIX}, ignoring"
    warnings = tuple(
        finding("doubtful-fence-device", message, file=str(path), hint="rename or remove the file")
        for path in paths
        if not any(suffix.rstrip("~") in SUFFIXES for suffix in path.suffixes)  # a.fence.bak is deliberate
    )
    return replace(read_devices(path for path in paths if path.suffix in SUFFIXES), warnings=warnings)


def read_devices(paths: Iterable[Path]) -> FenceConfig:
    """Read device and topology files. Errors are returned in ``FenceConfig.problems``, not raised."""
    devices: list[FenceDevice] = []
    topologies: list[Topology] = []
    problems: list[Finding] = []
    rejected: list[RejectedDevice] = []
    for path in paths:
        data = b""
        try:
            data, status = _read(path)
            _check_access(path, status)
            if path.suffix == TOPOLOGY_SUFFIX:
                topologies.append(parse_topology(path, data))
            else:
                devices.append(parse_device(path, data))
        except (DeviceError, OSError) as error:
            problem = error.finding if isinstance(error, DeviceError) else _unreadable(path, error)
            if path.suffix == TOPOLOGY_SUFFIX:
                topologies.append(Topology(path=path, error=problem))
            else:
                problems.append(problem)
                rejected.append(_rejected(path, data))
    problems += [topology.error for topology in topologies if topology.error]
    return FenceConfig(
        devices=tuple(devices),
        topologies=tuple(topologies),
        problems=tuple(problems),
        rejected=tuple(rejected),
    )


def _rejected(path: Path, data: bytes) -> RejectedDevice:
    """Find the names in an invalid file. An unknown key may be a misspelled Nodes= or Requires=."""
    file = parse(data, str(path))
    lines = file.assignments
    unknown = [one.value for one in lines if one.section not in _OPTION_SECTIONS and one.key not in _KEYS]
    nodes = [one.value for one in lines if one.key in _NODE_KEYS and one.value]
    requires = [one.value for one in lines if one.key == "Requires"]
    is_malformed = any(bad.is_fatal or bad.section not in _OPTION_SECTIONS for bad in file.problems)
    return RejectedDevice(
        path=path,
        nodes=tuple(map(node_name, _PATTERN.findall(" ".join(nodes + unknown))))
        if nodes and not is_malformed
        else (),
        requires=tuple(name.removesuffix(SUFFIX) for name in _NAME.findall(" ".join(requires + unknown))),
    )


def parse_topology(path: Path, data: bytes) -> Topology:
    """Parse the contents of a topology file. The first error is returned in ``Topology.error``."""
    file = parse(data, str(path))
    topology = Topology(path=path)
    errors = [DeviceError(path, bad.line, "expected [Topology] or KEY=VALUE") for bad in file.problems]
    for line in file.assignments:
        try:
            topology = _with_setting(topology, line)
        except DeviceError as error:
            errors.append(error)
        except ValueError as error:
            errors.append(DeviceError(path, line.line, f"[Topology] {line.key}=: {_reason(line, error)}"))
    if not topology.nodes:
        errors.append(DeviceError(path, 0, "[Topology] names no node", "for example Nodes=node1"))
    return replace(topology, error=errors[0].finding) if errors else topology


def _with_setting(topology: Topology, line: Assignment) -> Topology:
    value = line.value
    match line.section, line.key:
        case "Topology", "Nodes":
            patterns = map(node_name, map(_pattern, words(value)))
            return replace(topology, nodes=(*topology.nodes, *patterns) if value else ())
        case "Topology", "Level":
            names = tuple(words(value.replace(",", " ")))
            for name in names or words(value):  # a comma alone must not reset the list
                _device_name(name.replace("%n", "NODE"))
            return replace(topology, levels=(*topology.levels, (line.line, names)) if names else ())
        case "Topology", "DelaySec":
            return replace(topology, delay_usec=_delay(value), delay_line=line.line)
        case "Topology", "RandomizedDelaySec":
            number = topology.delay_line or line.line
            return replace(topology, randomized_delay_usec=_delay(value), delay_line=number)
    hint = "[Topology] takes Nodes=, Level=, DelaySec= and RandomizedDelaySec="
    raise DeviceError(topology.path, line.line, "unknown setting", hint)


def _reason(line: Assignment, error: ValueError) -> str:
    """Explain a bad value. It is not quoted if it includes another assignment, such as a password."""
    return "the value is invalid; give each setting its own line" if "=" in line.value else str(error)


def _unreadable(path: Path, error: OSError) -> Finding:
    message = f"cannot be read: {error.strerror}"
    if isinstance(error, PermissionError) and os.geteuid() != 0:
        return finding("doubtful-fence-device", message, file=str(path), hint="check it as root")
    return DeviceError(path, 0, message).finding


def parse_device(path: Path, data: bytes) -> FenceDevice:
    """Parse the contents of a device file.

    Raises DeviceError, with the position and the reason, if the file is invalid.
    """
    if _NAME.fullmatch(path.stem) is None:
        hint = "use letters, digits and '-'"
        raise DeviceError(path, 0, f"'{path.stem}' is not a valid device name", hint)
    file = parse(data, str(path))
    draft = _Draft(path)
    for problem in file.problems:
        # The parser's message quotes the line, which may contain a secret. So may an unknown name.
        message = "expected a header such as [Device], or NAME=VALUE below a header, in UTF-8"
        raise DeviceError(path, problem.line, problem.message if len(data) > FILE_BYTES_MAX else message)
    for one, text in continuations(file):
        if one.section in _OPTION_SECTIONS and _OWN_LINE.match(text):
            message = "this option ends in a backslash, which joins the next line to it"
            hint = "remove it, or pass such a value in [Credentials]"
            raise DeviceError(path, one.line, message, hint)
    for assignment in file.assignments:
        draft.apply(assignment)
    device = draft.device(file, hashlib.sha256(data).hexdigest())
    owners: dict[str, NodeName] = {}
    for node in device.named:
        for plug in device.plugs(node):
            if owners.setdefault(plug, node) != node:
                both = f"both '{owners[plug]}' and '{node}'"
                message = f"[Device] PortMap=: port '{plug[:80]}' is given to {both}"
                raise DeviceError(path, device.lines.get("Device.PortMap", 0), message)
    return device


class _Draft:
    """Collects a device's settings while its file is parsed."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._agent = ""
        self._nodes: list[str] = []
        self._ports: dict[NodeName, str] = {}
        self._timeout: Usec | None = None
        self._action: FenceAction | None = None
        self._is_verified = True
        self._options: dict[str, str] = {}
        self._credentials: dict[str, str] = {}
        self._requires: list[str] = []
        self._retries = 0
        self._parallel_actions = 1

    def apply(self, assignment: Assignment) -> None:
        """Apply a line of any section. Raises DeviceError if it is invalid or unknown."""
        path = self._path
        if assignment.key in _PACEMAKER_KEYS:
            message = f"{assignment.key}= is a setting of Pacemaker"
            raise DeviceError(path, assignment.line, message, f"use {_PACEMAKER_KEYS[assignment.key]}")
        if assignment.section in _OPTION_SECTIONS:
            self.option(assignment)
        elif assignment.section != "Device":
            raise DeviceError(path, assignment.line, "this is not in [Device], [Options] or [Credentials]")
        elif not self.setting(assignment):
            # Not a warning as in a unit file: a misspelled Requires= would leave a power supply on.
            similar = difflib.get_close_matches(assignment.key, _KEYS, n=1)
            hint = f"did you mean {similar[0]}=?" if similar else "the agent's options belong in [Options]"
            raise DeviceError(path, assignment.line, "unknown setting in [Device]", hint)

    def setting(self, assignment: Assignment) -> bool:
        """Apply a line of [Device]; return False if the key is unknown."""
        try:
            return self._set(assignment)
        except ValueError as error:
            raise self._mistake(assignment, _reason(assignment, error)) from error

    def _set(self, assignment: Assignment) -> bool:
        value = assignment.value
        match assignment.key:
            case "Agent":
                self._agent = _agent(value)
            case "Nodes":
                self._nodes = [*self._nodes, *map(_pattern, words(value))] if value else []
            case "PortMap":
                self._map(value)
            case "TimeoutSec":
                self._timeout = parse_timeout(value) if value else None
            case "Action":
                self._action = FenceAction(choice(*FenceAction)(value)) if value else None
            case "Verify":
                self._is_verified = _boolean(value or "yes")
            case "Requires":
                self._requires = [*self._requires, *map(_device_name, words(value))] if value else []
            case "Retries":
                self._retries = _count(value, 0)
            case "ParallelActions":
                self._parallel_actions = _count(value, 1)
            case _:
                return False
        return True

    def option(self, assignment: Assignment) -> None:
        """Apply a line of [Options] or [Credentials]. The last assignment of a key wins."""
        if _OPTION.fullmatch(assignment.key) is None:
            # Do not quote the name: in "password: c2VjcmV0==", it includes the secret.
            message = "an option's name may contain only letters, digits, '_', '.' and '-'"
            raise DeviceError(self._path, assignment.line, message)
        if assignment.key.lower() in RESERVED:
            raise self._mistake(assignment, "Synod sets this option; see Action=, Nodes= and PortMap=")
        if not assignment.value.isprintable():
            raise self._mistake(assignment, "the value must be one line of printable characters")
        self._options[assignment.key] = assignment.value
        self._credentials.pop(assignment.key, None)
        if assignment.section == "Credentials":
            if _NAME.fullmatch(assignment.value) is None:
                raise self._mistake(assignment, "expected the name of a credential, such as pdu-password")
            self._credentials[assignment.key] = assignment.value

    def device(self, file: IniFile, digest: str) -> FenceDevice:
        """Return the device. Raises DeviceError if a setting is missing or the options are too long."""
        if not self._agent:
            raise DeviceError(self._path, 0, "[Device] Agent= is missing", "for example Agent=fence_ipmilan")
        if not self._nodes and not self._ports:
            raise DeviceError(self._path, 0, "[Device] names no node", "for example Nodes=node1")
        size = sum(len(key) + len(value.encode()) + 2 for key, value in self._options.items())
        if size > OPTIONS_BYTES_MAX:
            raise DeviceError(self._path, 0, f"[Options] are longer than {OPTIONS_BYTES_MAX} bytes")
        return FenceDevice(
            name=self._path.stem,
            path=self._path,
            agent=self._agent,
            nodes=tuple(map(node_name, self._nodes)),
            spellings={node_name(word): word for word in self._nodes},
            ports=dict(self._ports),
            timeout_usec=self._timeout,
            action=self._action,
            is_verified=self._is_verified,
            options=tuple(self._options.items()),
            digest=digest,
            credentials=dict(self._credentials),
            requires=tuple(self._requires),
            retries=self._retries,
            parallel_actions=self._parallel_actions,
            lines={f"{line.section}.{line.key}": line.line for line in file.assignments},
        )

    def _map(self, value: str) -> None:
        if not value:
            self._ports.clear()
        for word in words(value):
            if ";" in word:
                raise ValueError("separate the NODE:PORT pairs by spaces, not by ';'")
            node, colon, port = word.partition(":")
            if not colon or not all(port.split(",")) or not port.isprintable() or not is_node_name(node):
                raise ValueError(f"'{word[:80]}' is not NODE:PORT")
            self._ports[node_name(node)] = port

    def _mistake(self, assignment: Assignment, reason: str) -> DeviceError:
        # Do not quote the value, which may be a secret.
        message = f"[{assignment.section}] {assignment.key[:80]}=: {reason}"
        return DeviceError(self._path, assignment.line, message)


def _read(path: Path) -> tuple[bytes, os.stat_result]:
    with open(path, "rb", opener=_opener) as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode):
            raise DeviceError(path, 0, "is not a regular file")
        return file.read(FILE_BYTES_MAX + 1), status


def _check_access(path: Path, status: os.stat_result) -> None:
    mask, risk = (0o077, "access the passwords in") if path.suffix == SUFFIX else (0o022, "change")
    if status.st_mode & mask or status.st_uid not in (0, os.geteuid()):
        hint = f"try: chown root {path}; chmod 600 {path}"
        raise DeviceError(path, 0, f"other users can {risk} this file", hint)


def _opener(path: str, flags: int) -> int:
    # Without O_NONBLOCK, opening a FIFO would block.
    return os.open(path, flags | os.O_NONBLOCK)


def _agent(value: str) -> str:
    if _AGENT.fullmatch(value) is None or not value.isprintable():
        raise ValueError(f"'{value[:80]}' is neither the name of a fence_ agent nor an absolute path")
    return value


def _pattern(word: str) -> str:
    if _PATTERN.fullmatch(word) is None:
        raise ValueError(f"'{word[:80]}' is neither a node name nor a pattern of node names")
    return word


def _device_name(word: str) -> str:
    if _NAME.fullmatch(word) is None or word.endswith(SUFFIX):
        raise ValueError(f"'{word[:80]}' is not a device name; omit {SUFFIX}, and separate names by spaces")
    return word


def _count(value: str, least: int) -> int:
    if value and value not in map(str, range(least, COUNT_MAX + 1)):
        raise ValueError(f"'{value[:80]}' is not a number from {least} to {COUNT_MAX}")
    return int(value or least)


def _delay(value: str) -> int:
    return parse_timeout(value) if value and parse_span(value) else 0


def _boolean(value: str) -> bool:
    parsed = parse_boolean(value)
    if parsed is None:
        raise ValueError(f"'{value[:80]}' is neither yes nor no")
    return parsed
