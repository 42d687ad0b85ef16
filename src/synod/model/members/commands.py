# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands for joining and roles. model/commands.py exports them, and has the rules for fields."""

from dataclasses import dataclass
from enum import StrEnum

from synod.base.ids import NodeName


class RequestedRole(StrEnum):
    """The role that ``synodctl join --role`` or ``synodctl set-role`` requested."""

    AUTOMATIC = "automatic"
    VOTER = "voter"
    SATELLITE = "satellite"
    WITNESS = "witness"

    @property
    def may_administer(self) -> bool:
        """Whether a node with this role may administer the cluster, and so gets the authority's key."""
        return self in (RequestedRole.AUTOMATIC, RequestedRole.VOTER)


@dataclass(frozen=True, slots=True, kw_only=True)
class InitCluster:
    """The first entry of the log, which names the cluster and its first node."""

    cluster: str
    cluster_id: str
    node: NodeName
    address: str
    port: int
    fingerprint: str


@dataclass(frozen=True, slots=True, kw_only=True)
class AddToken:
    """A one-time join token; only the hash of its secret is kept. The state keeps this command as it is.

    The log has no clock. So the times are microseconds since 1970 on the clock of the proposer, and an
    expired token is dropped when the next token is added.
    """

    token: str
    secret_hash: bytes
    node: str = ""
    """The node that made the token. The token ends when that node leaves or is removed."""
    role: RequestedRole = RequestedRole.AUTOMATIC
    """The role of the node that uses the token. AUTOMATIC lets that node choose."""
    at_usec: int = 0
    expires_usec: int = 0
    """The last time at which the token is valid."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RevokeToken:
    """Ends a join token that has not been used."""

    token: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RotateKeys:
    """Asks the leader to replace the gossip key. The key itself never enters the log."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PreferParent:
    """Replaces what ``synodctl set-parent`` has set for some nodes. The defaults remove that setting."""

    nodes: tuple[NodeName, ...]
    parent: str = ""
    """The parent that these children prefer."""
    is_avoided: bool = False
    """Whether all children avoid these parents."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Join:
    """Adds a node to the cluster, and consumes its join token."""

    token: str
    secret_hash: bytes
    node: NodeName
    address: str
    port: int
    fingerprint: str
    role: RequestedRole
    level: int = 1
    """The feature level that the node's agent supports."""
    at_usec: int = 0
    """The time of the request in microseconds since 1970, on the clock of the member that admits it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetRole:
    """Sets the role by which the leader decides whether a node votes. The node's rights do not change."""

    node: NodeName
    role: RequestedRole
