# SPDX-License-Identifier: LGPL-2.1-or-later
"""What agents tell each other directly: readiness, barriers and orders (safety section 5).

None of it is a decision. Readiness travels past the ordered log, so that no commit lies between a provider's
being up and its dependent's start; the log hears of it afterwards.
"""

from dataclasses import dataclass

from synod.base.ids import Epoch, NodeName, UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class Export:
    """One unit that is up and may be depended upon; epoch 0 for a unit without grants."""

    unit: UnitName
    epoch: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Announce:
    """All that the sender exports: its first message by a new way, replacing what was known."""

    boot: str
    agent: int
    """Incarnation of the agent: grows with every restart within one boot."""
    exports: tuple[Export, ...]
    sequence: int = 0
    """Of the last change in it, since a detour may take longer, and 1 before any; 0: an older version."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ready:
    """One export changed."""

    boot: str
    agent: int
    sequence: int
    unit: UnitName
    epoch: Epoch
    is_up: bool
    is_stopping: bool
    """Whether it goes down by a stop or restart job, which Requires= dependents follow; else it crashed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Barrier:
    """The sender is about to stop a provider: stop what depends on it, then answer."""

    barrier: int
    unit: UnitName
    epoch: Epoch
    is_restart: bool = False
    """Whether the same job starts it again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BarrierDone:
    """Nothing that depends on the provider runs here any more."""

    barrier: int
    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteJob:
    """Restart or reload a unit that runs on the receiver."""

    order: int
    unit: UnitName
    verb: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoteJobDone:
    """What became of an order: a job result of systemd, or why there was no job."""

    order: int
    result: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PrefetchHint:
    """The receiver is likely to be granted a unit in a moment; a hint, which may be lost or wrong."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseRequest:
    """Ask the leader to confirm that it leads; the lease counts from the moment this was sent."""

    nonce: int
    can_wait: bool = False
    """Whether it is a renewal in its turn, for which no start waits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseReply:
    """A majority has followed the sender since the request came."""

    nonce: int
    again_usec: int = 0
    """In how much time to ask, so as to share the sender's next confirmation; 0: whenever it is due."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reachability:
    """Whether the sender hears a node: the leader believes no silence that somebody contradicts."""

    node: NodeName
    is_heard: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceOrder:
    """Fence a node: the receiver has a device for it."""

    order: int
    target: NodeName
    boot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceDone:
    """What came of it; only ``is_confirmed`` proves anything."""

    order: int
    target: NodeName
    boot: str
    is_confirmed: bool
    text: str


Passable = Announce | Ready | Barrier | BarrierDone | RemoteJob | RemoteJobDone
"""What may go by way of another node."""
Safety = LeaseRequest | LeaseReply | Reachability | FenceOrder | FenceDone
"""What a takeover hangs on."""
Direct = Passable | Safety | PrefetchHint


@dataclass(frozen=True, slots=True, kw_only=True)
class Relay:
    """A message for a node to which the sender has no stream, by way of one that both have."""

    source: NodeName
    target: NodeName
    message: Passable
