# SPDX-License-Identifier: LGPL-2.1-or-later
"""The kinds of callers that a method of the agent admits, and the questions that polkit is asked."""

from collections.abc import Mapping
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from synod.api.parameters import InhibitParams, LockParams

NEEDS_ROOT: Final = "only root may make this request; try: sudo synodctl ..."
CALLER_UID: Final = "uid"
"""The key that synod-bus.service adds to the parameters of a POLKIT method, to name the user who asks."""


class Access(Enum):
    """Who may call a method, besides root. Every kind but ROOT is served on the restricted socket.

    No method there may return a secret, run code of the caller's choice, or declare a node to be off.
    """

    ROOT = auto()
    GROUPS = auto()
    """Any service on the restricted socket, including synod-groups.service, which faces the network."""
    BUS = auto()
    """synod-bus.service, for its own members. It chooses the parameters."""
    POLKIT = auto()
    """A user whom polkit authorizes, through synod-bus.service."""
    ANYONE = auto()
    """Any user, through synod-bus.service, which may reuse the reply. The method must change nothing."""

    @property
    def is_relayed(self) -> bool:
        """Whether org.synod1.Control passes on the request of a user."""
        return self in (Access.POLKIT, Access.ANYONE)


Permissions = list[tuple[str, dict[str, str]]]
"""The polkit actions that a request needs, each with the details for polkit's rules; see org.synod1(5)."""

_DETAILS: Final = {name: name for name in ("unit", "node", "ticket", "site", "verb")} | {"name": "attribute"}
"""The names under which the rules see the parameters of a change."""


def _manage(action: str, method: str, params: Mapping[str, Any]) -> Permissions:
    details = {"verb": method} | {key: params[name] for name, key in _DETAILS.items() if params.get(name)}
    return [(action, details | {"unit": unit}) for unit in params.get("units", ())] or [(action, details)]


manage_units: Final = partial(_manage, "org.synod1.manage-units")
manage_nodes: Final = partial(_manage, "org.synod1.manage-nodes")
manage_tickets: Final = partial(_manage, "org.synod1.manage-tickets")
manage_cluster: Final = partial(_manage, "org.synod1.manage-cluster")


def start_units(_: str, params: Mapping[str, Any]) -> Permissions:
    """Return the permissions for a start of several units, which are those for a start of each."""
    return manage_units("start", params)


def take_lock(_: str, params: LockParams) -> Permissions:
    """Return the permission for a lock."""
    action = "org.synod1.lock-advisory" if params["is_advisory"] else "org.synod1.lock"
    return [(action, {"lock": params["name"], "mode": "shared" if params["is_shared"] else "exclusive"})]


def inhibit_recovery(_: str, __: InhibitParams) -> Permissions:
    """Return the permission for a recovery inhibitor."""
    return [("org.synod1.inhibit-recovery", {})]
