# SPDX-License-Identifier: LGPL-2.1-or-later
"""Messages between agents: readiness, barriers, remote jobs, leases and fencing.

These messages do not change the replicated state. Readiness bypasses the log, so that a dependent can start
without waiting for a commit; the provider's state is reported to the log afterwards. The rules are in
docs/safety.md, sections 3 and 5.

A field ``boot`` holds an incarnation of a node. The fields ``barrier``, ``order`` and ``nonce`` hold a
number that the sender of a request chooses, and that the reply repeats.
"""

from dataclasses import dataclass

from synod.base.ids import Epoch, NodeName, UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class Export:
    """A unit that is up on the sender, so that its dependents may start. A per-node unit has the epoch 0."""

    unit: UnitName
    epoch: Epoch


@dataclass(frozen=True, slots=True, kw_only=True)
class Announce:
    """All exports of the sender. This is the first message on a new route, and replaces earlier exports."""

    boot: str
    agent: int
    """The number of the sender's agent, which increases with every agent restart within one boot."""
    exports: tuple[Export, ...]
    sequence: int = 0
    """The sequence number of the last change that is included, because a relayed message may arrive late.

    It is 1 before the first change, and 0 if the sender runs an older version.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class Ready:
    """One export of the sender has changed: the unit is now up, or is no longer up."""

    boot: str
    agent: int
    sequence: int
    unit: UnitName
    epoch: Epoch
    is_up: bool
    is_stopping: bool
    """True for a stop or restart job, which propagates to Requires= dependents; False for a crash."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Barrier:
    """The sender is about to stop a provider. The receiver stops its dependents and sends BarrierDone."""

    barrier: int
    unit: UnitName
    epoch: Epoch
    is_restart: bool = False
    """Whether the same job starts the provider again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BarrierDone:
    """No dependent of the provider runs on the sender any more."""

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
    """The outcome of a RemoteJob: a systemd job result, or the reason why no job was created."""

    order: int
    result: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PrefetchHint:
    """The receiver will probably be granted a unit soon. The hint may be lost or wrong."""

    unit: UnitName


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseRequest:
    """Request a renewal of the sender's lease. Its age is counted from the sending of this message."""

    nonce: int
    can_wait: bool = False
    """True for a scheduled renewal, which no start is waiting for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseReply:
    """The lease is renewed: a majority has confirmed the sender as leader since the request arrived."""

    nonce: int
    again_usec: int = 0
    """The delay after which a request would share the sender's next confirmation; 0 for no preference."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Reachability:
    """Whether the sender is connected to ``node``.

    The leader does not declare a node lost after a heartbeat timeout while a peer is still connected to that
    node.
    """

    node: NodeName
    is_heard: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceOrder:
    """Request that the receiver fence the incarnation ``boot`` of ``target`` with its fence device."""

    order: int
    target: NodeName
    boot: str


@dataclass(frozen=True, slots=True, kw_only=True)
class FenceDone:
    """The outcome of a FenceOrder. Only ``is_confirmed`` proves that the target is off."""

    order: int
    target: NodeName
    boot: str
    is_confirmed: bool
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class StateChecksum:
    """The SHA-256 of the sender's replicated state after the entry ``index``. It needs no reply."""

    index: int
    digest: bytes


Relayable = Announce | Ready | Barrier | BarrierDone | RemoteJob | RemoteJobDone
"""The messages that may be relayed through another node."""
Safety = LeaseRequest | LeaseReply | Reachability | FenceOrder | FenceDone
"""The messages that a takeover depends on."""
PeerMessage = Relayable | Safety | PrefetchHint | StateChecksum


@dataclass(frozen=True, slots=True, kw_only=True)
class Relay:
    """A message to a node that the sender has no stream to, relayed by a peer that is connected to both."""

    source: NodeName
    target: NodeName
    message: Relayable
