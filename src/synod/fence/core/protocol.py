# SPDX-License-Identifier: LGPL-2.1-or-later
"""Everything that enters or leaves the scheduler.

A request carries its levels, and these carry all that is needed to run the agents. So a request is not
affected by a configuration that is loaded later.
"""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field

from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.fence.core.results import Action, Power, Result


@dataclass(frozen=True, slots=True, kw_only=True)
class Device:
    """A device that the rules accept, as it is used for one node."""

    name: str
    agent: str
    node: NodeName
    address: Hashable = field(repr=False)
    """Equal for devices that are the same piece of equipment, and so share ``parallel_actions``."""
    timeout_usec: Usec
    retries: int = 0
    parallel_actions: int = 1
    actions: tuple[str, ...] = ("on", "off", "status")
    """The actions of the agent."""
    check_action: str = "status"
    is_auxiliary: bool = False
    needs_silence: bool = False
    """Whether "off" is a proof only with ``Answer.silence_usec``, which only a cluster can judge."""
    reboots: bool = False
    plugs: tuple[str, ...] = ()
    """The node's ports; empty if the agent controls a single machine."""
    mapping: str = ""
    """The setting that selects the node's machine, for messages."""
    digest: str = field(default="", repr=False)
    options: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    """The agent's input apart from the action."""
    secrets: tuple[str, ...] = field(default=(), repr=False)

    def __str__(self) -> str:
        """Name the device in a message."""
        return f"fence device '{self.name}' ({self.agent})"


@dataclass(frozen=True, slots=True, kw_only=True)
class Level:
    """Devices that must all succeed. Requests with equal levels share their attempts."""

    number: int = field(compare=False)
    devices: tuple[Device, ...]

    @property
    def timeout_usec(self) -> Usec:
        """The time limit, retries included. It is a sum, because each device waits for the others."""
        return Usec(sum(device.timeout_usec for device in self.devices))

    @property
    def is_auxiliary(self) -> bool:
        """Whether the level cannot confirm every loss of its node."""
        return any(device.is_auxiliary for device in self.devices)

    def supports(self, action: str) -> bool:
        """Return whether the agents of all devices have an action."""
        return all(action in device.actions for device in self.devices)


def total_timeout(levels: Iterable[Level]) -> Usec:
    """Return the time limit for trying all of these levels."""
    return Usec(sum(level.timeout_usec for level in levels))


@dataclass(frozen=True, slots=True, kw_only=True)
class Answer:
    """What a run of a fence agent has shown."""

    problem: str = ""
    """Why the action has failed; empty after a success."""
    is_timeout: bool = False
    power: Power = Power.UNKNOWN
    """The state that the agent found: that of "status", or OFF if "off" had nothing to switch."""
    realtime_usec: int = 0
    silence_usec: int = 0
    """For how long a node that is reported as off must not have renewed its lease (docs/safety.md, 3.20)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Requested:
    """Event: switch a node. The numbers of requests and queries rise in the order of their arrival."""

    number: int
    node: NodeName
    action: Action
    levels: tuple[Level, ...]
    """At least one, in the order in which they are used."""
    delay_usec: int = 0
    is_checked: bool = False
    """Whether the devices have reported the node as on before, so that its ports are known to exist."""
    unseen: frozenset[Device] = frozenset()
    """The devices that have never reported the node as on. They must do so before they switch it off."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Withdrawn:
    """Event: begin no further level to switch the node off for this request, or drop this query."""

    number: int
    node: NodeName


@dataclass(frozen=True, slots=True, kw_only=True)
class Queried:
    """Event: run an action that switches nothing, when no request needs the device."""

    number: int
    device: Device
    action: str
    checks_port: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Answered:
    """Event: the agent of a ``Run`` has ended."""

    run: int
    answer: Answer


@dataclass(frozen=True, slots=True)
class Tick:
    """Event: the scheduler's deadline has come."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """Effect: run an agent, and kill it at ``deadline``. ``Answered`` must follow unless ``Kill`` does."""

    run: int
    device: Device
    action: str
    deadline: Usec
    limit_usec: Usec
    """The time limit that ends at ``deadline``, for messages."""
    checks_port: bool
    """Whether a port that is found off must be looked up in the device's list."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kill:
    """Effect: kill the agent of a ``Run``. It never concerns an action that switches."""

    run: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Reported:
    """Effect: a result of a request. The proof of a reboot is not final: the result of "on" follows."""

    number: int
    result: Result
    is_final: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Replied:
    """Effect: the answer to a query."""

    number: int
    answer: Answer


Event = Requested | Withdrawn | Queried | Answered | Tick
Effect = Run | Kill | Reported | Replied
