# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods of the agent that users other than root may call, through org.synod1(5)."""

from typing import Final

QUERIES: Final = (
    "status",
    "list-nodes",
    "list-units",
    "list-tickets",
    "list-locks",
    "bounds",
    "show",
    "why",
    "quorum",
    "list-sites",
    "list-dependencies",
    "history",
    "metrics",
)
"""Open to all users."""

_UNITS: Final = "org.synod1.manage-units"
_NODES: Final = "org.synod1.manage-nodes"
_CLUSTER: Final = "org.synod1.manage-cluster"

CHANGES: Final[dict[str, tuple[str, tuple[str, ...]]]] = {
    "start": (_UNITS, ("unit", "wait")),
    "stop": (_UNITS, ("unit", "wait")),
    "restart": (_UNITS, ("unit", "wait")),
    "move": (_UNITS, ("unit", "node", "wait")),
    "reset-failed": (_UNITS, ("units",)),
    "drain": (_NODES, ("node", "wait")),
    "undrain": (_NODES, ("node",)),
    "set-attribute": (_NODES, ("node", "name", "value", "runtime")),
    "ticket": ("org.synod1.manage-tickets", ("ticket", "verb", "site")),
    "pause": (_CLUSTER, ()),
    "resume": (_CLUSTER, ()),
    "acknowledge": (_CLUSTER, ("ids",)),
}
"""The polkit action and the parameters of each change."""

NEEDS_ROOT: Final = "only root may make this request; try: sudo synodctl ..."
