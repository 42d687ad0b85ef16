# SPDX-License-Identifier: LGPL-2.1-or-later
"""A Synod cluster at its default settings that grows over the nodes of a lab, and serf beside it."""

import contextlib
import json
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from bench.scale.figures import Kind
from harness.cluster import Cluster, at_once
from synod.base.errors import SynodError

SERF_UNIT: Final = "serf.service"
POLL_SEC: Final = 0.5
"""No figure depends on this interval: times come from the journals."""
WAIT_SEC: Final = 90.0
_VOTERS: Final = 5
_EXCLUSIVE: Final = "exclusive.service"


class Testbed:
    """The nodes of a lab, of which ``cluster.members`` have joined. Methods raise SynodError."""

    def __init__(self, cluster: Cluster, *, has_tiers: bool) -> None:
        self.cluster = cluster
        self._has_tiers = has_tiers
        cluster.members, cluster.wait_sec = (), WAIT_SEC
        # Debian starts serf at boot, but it must have no part in the idle costs.
        at_once(lambda node: cluster.ok(node, "systemctl", "stop", SERF_UNIT), cluster.lab.state.nodes)

    def grow(self, size: int) -> None:
        """Join nodes one after the other until the cluster has this size, and settle."""
        cluster, lab = self.cluster, self.cluster.lab.state
        first = lab.nodes[0]
        for node in lab.nodes[len(cluster.members) : size]:
            cluster.members += (node,)
            if node == first:
                cluster.ok(node, "synodctl", "init", "--name", "bench", "--address", lab.address(node))
            else:
                cluster.wait(partial(self._join, node), f"{node} joins", poll=POLL_SEC)
        self.settle()

    def _join(self, node: str) -> bool:
        """Try to join. That may time out, because a full mesh of 48 nodes nearly fills two processors."""
        first = self.cluster.members[0]
        done = self.cluster.run(first, "synodctl", "token")
        if done.returncode == 0:
            done = self.cluster.run(node, "synodctl", "join", first, "--token", done.stdout.strip())
        if done.returncode != 0:
            print(f"{node} has not joined yet: {done.stderr.strip()}", flush=True)
        return done.returncode == 0

    def settle(self) -> None:
        """Wait until five nodes vote, every child has a parent, and each member sees all members online."""

        def is_formed() -> bool:
            rows = self.rows()
            children = [row for row in rows if row["role"] != "voter"]
            are_attached = not self._has_tiers or all(row.get("parent") for row in children)
            return len(rows) - len(children) == _VOTERS and are_attached

        def sees_all(node: str) -> bool:
            return self.cluster.states(node) == dict.fromkeys(self.cluster.members, "online")

        self.cluster.wait(is_formed, "five nodes vote, and all others have a parent", poll=POLL_SEC)
        for node in self.cluster.members:
            self.cluster.wait(partial(sees_all, node), f"{node} sees all nodes online", poll=POLL_SEC)

    def rows(self) -> list[dict[str, Any]]:
        """Return the leader's ``synodctl list-nodes``; empty without an answer."""
        leader = self.cluster.status().get("leader")
        return (leader and self.cluster.ask(leader, "list-nodes")[1]) or []

    def nodes(self, kind: Kind) -> list[str]:
        """Return the leader, the other voters, or the children."""
        if found := [row["name"] for row in self.rows() if _kind(row) is kind]:
            return found
        raise SynodError(f"the cluster has no {kind}; repeat the run on a quiet machine")

    def families(self) -> dict[str, list[str]]:
        """Return the children of each parent that has any."""
        found: dict[str, list[str]] = {}
        for row in self.rows():
            if row["parent"]:
                found.setdefault(row["parent"], []).append(row["name"])
        return found

    @contextlib.contextmanager
    def holder(self) -> Iterator[str]:
        """Run an exclusive unit on a child for the time of a block; yield that child."""
        node = self.nodes(Kind.CHILD)[-1]
        text = f"[X-Synod]\nNodes={node}\n[Service]\nExecStart=/bin/sleep infinity\n"
        self.cluster.place({_EXCLUSIVE: text}, [node])
        self.cluster.ok(node, "systemctl", "start", _EXCLUSIVE)
        yield node
        self.cluster.stop(_EXCLUSIVE)

    def start_serf(self) -> None:
        """Start serf with its default profile on all members, and wait until each knows all."""
        for node in self.cluster.members:
            settings = {"bind": self.cluster.lab.state.address(node), "retry_join": self.cluster.members[:2]}
            self.cluster.lab.write(node, "/etc/serf/serf.json", json.dumps(settings))
            self.cluster.ok(node, "systemctl", "start", SERF_UNIT)
        self._settle_serf()

    def bring_back(self, node: str) -> None:
        """Boot a node, and wait until it is a live member for Synod and serf on all nodes."""
        self.cluster.power_on([node])
        self.settle()
        self._settle_serf()

    def _settle_serf(self) -> None:
        cluster = self.cluster

        def knows_all(node: str) -> bool:
            alive = cluster.run(node, "serf", "members", "-status=alive").stdout.splitlines()
            return len(alive) == len(cluster.members)

        for node in cluster.members:
            cluster.wait(partial(knows_all, node), f"serf on {node} knows all nodes", poll=POLL_SEC)


def _kind(row: dict[str, Any]) -> Kind:
    if row["role"] != "voter":
        return Kind.CHILD
    return Kind.LEADER if row["leader"] else Kind.PARENT
