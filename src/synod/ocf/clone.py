# SPDX-License-Identifier: LGPL-2.1-or-later
"""The meta attributes that tell a resource agent that it has several instances.

Filesystem, LVM, Raid1, nfsserver, sfex and others refuse to start as a clone where that would destroy data.
They recognize a clone by these attributes. Source: Pacemaker Explained, "Clones".
"""

from typing import Final

from synod.config.ocf import Resource
from synod.early.agent_call import call
from synod.host.paths import Paths

_AGENT_SEC: Final = 5
_SEVERAL: Final = 2
"""Stands for the number of nodes if the agent does not reply. IPaddr2 takes 1 for no clone."""


def clone_max(name: str, resource: Resource, paths: Paths) -> int:
    """Return the number of instances that the resource may have, or 0 if it is no clone.

    Only the agent can count the nodes for Instances=all, and knows whether the cluster has adopted another
    node's annotation. If it disagrees with this node's files, the resource is a clone if either says so.
    """
    count: object = 1
    if paths.member.exists():
        count = call("ocf-clone-max", {"resource": name}, _AGENT_SEC, str(paths.agent_socket))[1]
    if isinstance(count, int) and count > 1:
        return count
    if resource.instances is None:
        return 1 if isinstance(count, int) else _SEVERAL
    return resource.instances if resource.instances > 1 or resource.has_peers else 0


def clone_meta(resource: Resource, promoted_max: int) -> dict[str, str]:
    """Return the meta attributes of a clone, except clone_max, which can change while it runs."""
    # The instances are interchangeable, as in an anonymous clone. The guards only test that "clone" is set.
    meta = {"clone": "0", "clone_node_max": "1", "globally_unique": "false"}
    meta["notify"] = str(resource.notifies).lower()
    if resource.is_promotable:
        meta["promotable"] = "true"
        for word in ("promoted", "master"):
            meta |= {f"{word}_max": str(promoted_max), f"{word}_node_max": "1"}
    return meta
