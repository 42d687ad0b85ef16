# SPDX-License-Identifier: LGPL-2.1-or-later
"""The embedded log with its defaults, on the agent's path."""

from typing import ClassVar

from bench.log.system import System, agreed
from harness.cluster import NODES
from harness.results import OURS


class Ours(System):
    """Three processes, each a member with the proposers inside."""

    name: ClassVar[str] = OURS
    driven: ClassVar[str] = (
        "as the agent ships it: through the engine, the executor, the writer and the streams"
    )

    def start_node(self, node: str) -> None:
        """Start the member."""
        self.start_proposer(
            node, "bench.log.agent_member", *(f"{one}={self.hosts.address(one)}" for one in NODES)
        )

    def leader(self) -> str:
        """Return the leader that all members name."""
        return agreed([str(self.request(node, "leader")) for node in NODES])
