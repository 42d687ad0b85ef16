# SPDX-License-Identifier: LGPL-2.1-or-later
"""The messages between group daemons. Daemons are named by their ids (model/groups.py)."""

from dataclasses import dataclass
from typing import Final

from synod.base.codec import Codec
from synod.net.group_frames import Member, Reason


@dataclass(frozen=True, slots=True)
class Join:
    """A process joins a group."""

    client: int
    """The number that the process's daemon gave to its socket."""
    group: str
    pid: int
    uid: int


@dataclass(frozen=True, slots=True)
class Leave:
    """A membership ends."""

    client: int
    reason: Reason


@dataclass(frozen=True, slots=True)
class Data:
    """Messages of a member."""

    client: int
    block: bytes
    """In the format of net/group_frames.py. The core does not look into it."""


@dataclass(frozen=True, slots=True)
class Membership:
    """A member, and where its socket is."""

    daemon: int
    client: int
    group: str
    member: Member


@dataclass(frozen=True, slots=True)
class Memberships:
    """The members of all groups, oldest first. This is the first batch of each view, for its new daemons."""

    rows: tuple[Membership, ...]
    last_id: int


Item = Join | Leave | Data


@dataclass(frozen=True, slots=True)
class Submit:
    """Asks the sequencer to order an item. A daemon numbers its items from 1 in each view."""

    view: int
    number: int
    item: Item


@dataclass(frozen=True, slots=True)
class Batch:
    """An item of the daemon ``origin`` at its position in a view, counted from 1."""

    view: int
    number: int
    origin: int
    item: Item | Memberships


@dataclass(frozen=True, slots=True)
class Status:
    """A heartbeat, which also carries the acknowledgements."""

    view: int
    """0 from a candidate."""
    acknowledged: int
    """The sender has all batches up to this number."""
    stable: int
    """From the sequencer: all daemons have acknowledged the batches up to this number."""
    is_quorate: bool
    congested: tuple[str, ...]
    """The groups whose senders must wait for a reader on the sender's node."""


Message = Submit | Batch | Status

MESSAGES: Final = Codec({1: Submit, 2: Batch, 3: Status, 4: Join, 5: Leave, 6: Data, 7: Memberships})
