# SPDX-License-Identifier: LGPL-2.1-or-later
"""What FenceDevices says about its configuration and its devices. No report contains an option's value.

A ``problem`` may end with a fence agent's output, as in core/results.py. A ``digest`` is only for root,
because it allows to test guesses of a password.
"""

from dataclasses import dataclass, field

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.config.finding import Finding, Severity
from synod.fence.core.results import Power


@dataclass(frozen=True, slots=True, kw_only=True)
class DeviceInfo:
    """A device file that could be parsed."""

    name: str
    agent: str
    path: str
    nodes: tuple[str, ...]
    """Names and patterns."""
    problem: str
    """Why the device is refused; empty if it is accepted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LevelInfo:
    """A level of a node."""

    number: int
    devices: tuple[str, ...]
    problem: str = ""
    """Why the level is not used; empty if it is used."""
    digests: tuple[str, ...] = field(default=(), repr=False)
    """The digest of each device. This and the next fields are not set if the level has an error."""
    timeout_usec: int = 0
    is_auxiliary: bool = False
    disk: str = ""
    """SBD_DISK or SCSI_DISK if no device of the level switches the power."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeInfo:
    """How a node would be fenced."""

    node: NodeName
    levels: tuple[LevelInfo, ...]
    problem: str
    """Why no level can be used; empty if the node can be fenced."""
    is_auxiliary: bool
    """Whether all usable levels are auxiliary, so that the node has to keep its watchdog."""
    timeout_usec: Usec
    """The longest time from the end of the delays to the result of "off", plus at most a second."""
    delay_usec: int
    randomized_delay_usec: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PortReport:
    """A device's answer about a node."""

    device: str
    node: NodeName
    port: str
    """Empty if the agent controls a single machine."""
    power: Power
    problem: str
    """Empty if the device has passed."""
    realtime_usec: int
    digest: str = field(repr=False)


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The power state of a node. It is no proof, because the devices answer at different times."""

    node: NodeName
    power: Power
    """OFF if all devices of one level report "off". Otherwise ON if any device reports "on", or UNKNOWN."""
    ports: tuple[PortReport, ...]
    problem: str
    """Why the state is unknown; otherwise empty."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """The findings about the files, and the answer of each accepted device about each of its nodes."""

    findings: tuple[Finding, ...]
    ports: tuple[PortReport, ...]

    @property
    def has_errors(self) -> bool:
        """Whether a file, a device or a port cannot be used."""
        is_refused = any(found.severity is Severity.ERROR for found in self.findings)
        return is_refused or any(port.problem for port in self.ports)
