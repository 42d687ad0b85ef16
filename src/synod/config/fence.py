# SPDX-License-Identifier: LGPL-2.1-or-later
"""Parses the fence devices in /etc/synod/fence.d/NAME.fence (synod.fence(5)). It runs no fence agent.

A file with an error defines no device, because incomplete settings could switch off the wrong outlet. Other
files are not affected. It is an error if two devices name the same node: the node could have two power
supplies, and switching off only one of them proves nothing. The rules that need the fence agent's metadata
are in host/fence/rules.py.
"""

import hashlib
import os
import re
import stat
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from synod.base.errors import ConfigError
from synod.base.ids import NodeName, is_node_name
from synod.base.usec import Usec
from synod.config.finding import Finding, finding
from synod.config.ini import FILE_BYTES_MAX, Assignment, IniFile, parse
from synod.config.values import choice, parse_boolean, parse_timeout, words

DIRECTORY: Final = "etc/synod/fence.d"
SUFFIX: Final = ".fence"
OPTIONS_BYTES_MAX: Final = 16384
"""A fence agent reads its options from a pipe or a file. No real agent needs this many bytes."""

RESERVED: Final = ("action", "port", "plug", "nodename")
"""Options that Synod sets for each request, and that a file must not set."""

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
_AGENT: Final = re.compile(r"fence_[A-Za-z0-9_]{1,64}|/[^\0]{1,255}")
_OPTION: Final = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,63}")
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
    timeout_usec: Usec | None = None
    """The total time for switching the node off and verifying its state; None if the file states none."""
    action: FenceAction = FenceAction.OFF
    is_verified: bool = True
    """Whether the device must also report the node as off."""
    options: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    """The options for the fence agent. They may include passwords."""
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
        """Return the device's port for the node; by default that is the node's name."""
        return self.ports.get(node, node)

    def plugs(self, node: NodeName) -> tuple[str, ...]:
        """Split the node's port as fence agents do: "3,04" is the outlets 3 and 4."""
        separators = [value for key, value in self.options if key.replace("-", "_") == "plug_separator"]
        plugs = self.port(node).split("".join(separators[-1:]).strip('"') or ",")
        return tuple(plug.lstrip("0") or "0" if plug.isdecimal() else plug for plug in plugs)

    def line_of(self, node: NodeName) -> int:
        """Return the line of the setting that lists the node."""
        return self.lines.get("Device.PortMap" if node in self.ports else "Device.Nodes", 0)


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceConfig:
    """All devices below a root. ``problems`` describe rejected files, and ``warnings`` what is ignored."""

    devices: tuple[FenceDevice, ...] = ()
    problems: tuple[Finding, ...] = ()
    warnings: tuple[Finding, ...] = ()

    def device_of(self, node: NodeName) -> FenceDevice | None:
        """Return the device of a node, or None if no file names the node.

        Raises DeviceError if more than one file names the node.
        """
        found = [device for device in self.devices if device.covers(node)]
        if len(found) > 1:
            message = f"this file and {found[0].path} both name '{node}'"
            hint = "remove it from one: a node has a single device"
            raise DeviceError(found[1].path, found[1].line_of(node), message, hint)
        return found[0] if found else None


def load_fence(root: Path = Path("/")) -> FenceConfig:
    """Read the fence devices below a root. Errors are returned in ``FenceConfig.problems``, not raised."""
    try:
        paths = sorted((root / DIRECTORY).iterdir())
    except FileNotFoundError:
        return FenceConfig()
    except OSError as error:
        return FenceConfig(problems=(_unreadable(root / DIRECTORY, error),))
    return read_devices(path for path in paths if path.suffix == SUFFIX and not path.name.startswith("."))


def read_devices(paths: Iterable[Path]) -> FenceConfig:
    """Read device files. Errors are returned in ``FenceConfig.problems``, not raised."""
    devices: list[FenceDevice] = []
    problems: list[Finding] = []
    warnings: list[Finding] = []
    for path in paths:
        try:
            device, passed_over = _read(path)
        except DeviceError as error:
            problems.append(error.finding)
        except OSError as error:
            problems.append(_unreadable(path, error))
        else:
            devices.append(device)
            warnings += passed_over
    return FenceConfig(devices=tuple(devices), problems=tuple(problems), warnings=tuple(warnings))


def _unreadable(path: Path, error: OSError) -> Finding:
    message = f"cannot be read: {error.strerror}"
    if isinstance(error, PermissionError) and os.geteuid() != 0:
        return finding("doubtful-fence-device", message, file=str(path), hint="check it as root")
    return DeviceError(path, 0, message).finding


def parse_device(path: Path, data: bytes) -> tuple[FenceDevice, tuple[Finding, ...]]:
    """Parse the contents of a file, and return the device and the warnings about ignored lines.

    Raises DeviceError, with the position and the reason, if the file is invalid.
    """
    if _NAME.fullmatch(path.stem) is None:
        hint = "use letters, digits and '-'"
        raise DeviceError(path, 0, f"'{path.stem}' is not a valid device name", hint)
    file = parse(data, str(path))
    draft = _Draft(path)
    warnings: list[Finding] = []
    for problem in file.problems:
        # The parser's message quotes the line, which may contain a secret.
        message = "expected OPTION=VALUE" if problem.section == "Options" else problem.message
        raise DeviceError(path, problem.line, message)
    for assignment in file.assignments:
        if assignment.section == "Options":
            draft.option(assignment)
        elif assignment.section != "Device" or not draft.setting(assignment):
            message = f"unknown setting [{assignment.section[:80]}] {assignment.key[:80]}=, ignoring"
            warnings.append(finding("doubtful-fence-device", message, file=str(path), line=assignment.line))
    device = draft.device(file, hashlib.sha256(data).hexdigest())
    owners: dict[str, NodeName] = {}
    for node in device.named:
        for plug in device.plugs(node):
            if owners.setdefault(plug, node) != node:
                both = f"both '{owners[plug]}' and '{node}'"
                message = f"[Device] PortMap=: port '{plug[:80]}' is given to {both}"
                raise DeviceError(path, device.lines.get("Device.PortMap", 0), message)
    return device, tuple(warnings)


class _Draft:
    """Collects a device's settings while its file is parsed."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._agent = ""
        self._nodes: list[str] = []
        self._ports: dict[NodeName, str] = {}
        self._timeout: Usec | None = None
        self._action = FenceAction.OFF
        self._is_verified = True
        self._options: dict[str, str] = {}

    def setting(self, assignment: Assignment) -> bool:
        """Apply a line of [Device]; return False if the key is unknown."""
        value = assignment.value
        try:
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
                    self._action = FenceAction(choice(*FenceAction)(value or FenceAction.OFF))
                case "Verify":
                    self._is_verified = _boolean(value or "yes")
                case _:
                    return False
        except ValueError as error:
            raise self._mistake(assignment, str(error)) from error
        return True

    def option(self, assignment: Assignment) -> None:
        """Apply a line of [Options]. The last assignment of a key wins."""
        if _OPTION.fullmatch(assignment.key) is None:
            raise self._mistake(assignment, "the name may contain only letters, digits, '_', '.' and '-'")
        if assignment.key.lower() in RESERVED:
            raise self._mistake(assignment, "Synod sets this option; see Action=, Nodes= and PortMap=")
        if not assignment.value.isprintable():
            raise self._mistake(assignment, "the value must be one line of printable characters")
        self._options[assignment.key] = assignment.value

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
            name=self._path.stem, path=self._path, agent=self._agent, nodes=tuple(self._nodes),
            ports=dict(self._ports), timeout_usec=self._timeout, action=self._action,
            is_verified=self._is_verified, options=tuple(self._options.items()), digest=digest,
            lines={f"{line.section}.{line.key}": line.line for line in file.assignments},
        )  # fmt: skip

    def _map(self, value: str) -> None:
        if not value:
            self._ports.clear()
        for word in words(value):
            node, colon, port = word.partition(":")
            if not colon or not all(port.split(",")) or not port.isprintable() or not is_node_name(node):
                raise ValueError(f"'{word[:80]}' is not NODE:PORT")
            self._ports[NodeName(node)] = port

    def _mistake(self, assignment: Assignment, reason: str) -> DeviceError:
        # Do not quote the value, which may be a secret.
        message = f"[{assignment.section}] {assignment.key[:80]}=: {reason}"
        return DeviceError(self._path, assignment.line, message)


def _read(path: Path) -> tuple[FenceDevice, tuple[Finding, ...]]:
    with open(path, "rb", opener=_opener) as file:
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode):
            raise DeviceError(path, 0, "is not a regular file")
        if status.st_mode & 0o077 or status.st_uid not in (0, os.geteuid()):
            hint = f"try: chown root {path}; chmod 600 {path}"
            raise DeviceError(path, 0, "other users can access the passwords in this file", hint)
        data = file.read(FILE_BYTES_MAX + 1)
    return parse_device(path, data)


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


def _boolean(value: str) -> bool:
    parsed = parse_boolean(value)
    if parsed is None:
        raise ValueError(f"'{value[:80]}' is neither yes nor no")
    return parsed
