# SPDX-License-Identifier: LGPL-2.1-or-later
"""Why a connection has ended. Programs decide by the kind; the text is only for people."""

from dataclasses import dataclass
from enum import Enum, auto


class LossKind(Enum):
    """How a connection has ended. The leader chooses from this how long it waits for a node."""

    SILENT = auto()
    """The heartbeats have timed out, and the peer's kernel acknowledges nothing. The machine may be off."""
    HUNG = auto()
    """The heartbeats have timed out, but the peer's kernel acknowledges data. Only its agent is silent."""
    BROKEN = auto()
    """Any other end without a goodbye, such as a reset or a violation of the protocol."""
    CLOSED = auto()
    """This node has closed the connection on purpose, for a reason that is worth logging."""
    UNWANTED = auto()
    """This node has closed the connection because it no longer needs it."""
    CLOSED_BY_PEER = auto()
    """The peer has closed the connection on purpose."""

    @property
    def is_timeout(self) -> bool:
        """Whether the heartbeats have timed out."""
        return self in (LossKind.SILENT, LossKind.HUNG)

    @property
    def is_on_purpose(self) -> bool:
        """Whether nothing has failed."""
        return self in (LossKind.CLOSED, LossKind.UNWANTED, LossKind.CLOSED_BY_PEER)


@dataclass(frozen=True, slots=True)
class Loss:
    """The end of a connection, with a phrase for the journal."""

    kind: LossKind
    text: str
