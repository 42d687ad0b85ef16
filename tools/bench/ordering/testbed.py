# SPDX-License-Identifier: LGPL-2.1-or-later
"""Three nodes with a cluster and one without, on which the same units are started and stopped.

The node without one has the same package, which does nothing there. Everything is waited for within a limit.
"""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

from bench.ordering.figures import OURS
from bench.ordering.shapes import NODES, Shape, Unit
from harness import agent
from synod.base.errors import TimedOutError
from synod.lab.cluster import Lab
from synod.lab.process import wait_until

ALONE: Final = "node4"
"""The node that belongs to no cluster."""
DIRECTORY: Final = "/etc/systemd/system"

_STARTER: Final = Path(__file__).with_name("starter.py").read_text(encoding="utf-8")
_COMMAND_SEC: Final = 60.0
_SETTLE_SEC: Final = 120.0
_POLL_SEC: Final = 0.1


class Testbed:
    """The nodes of a lab."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab

    def set_up(self) -> None:
        """Make a cluster of three nodes, and let the agent of the fourth rest."""
        self.run(ALONE, "systemctl", "disable", "--now", "synod.service", "synod.target")
        first, *others = NODES
        self.run(first, "synodctl", "init", "--name", "bench", "--address", self.lab.state.address(first))
        for node in others:
            token = self.run(first, "synodctl", "token")
            self.run(node, "synodctl", "join", first, "--token", token)
        self.wait(lambda: len(self.ask("status")["voters"]) == len(NODES), "all nodes vote")

    def install(self, units: Sequence[Unit]) -> None:
        """Write unit files on all nodes, and wait until the cluster knows them."""
        self.write(ALONE, {unit.name: unit.alone() for unit in units})
        files = {unit.name: unit.annotated() for unit in units}
        with ThreadPoolExecutor(len(NODES)) as pool:
            list(pool.map(lambda node: self.write(node, files), NODES))
        agent.wait_reported(self.lab, NODES, files)

    def write(self, node: str, files: Mapping[str, str]) -> None:
        """Write unit files on one node, and let systemd read them."""
        root = Path(f"/proc/{self.lab.pid(node)}/root{DIRECTORY}")
        for name, text in files.items():
            (root / name).write_text(text, encoding="utf-8")
        self.run(node, "systemctl", "daemon-reload")

    def start(self, system: str, unit: Unit) -> float:
        """Start a unit where it belongs; return the seconds until systemctl said that it is active."""
        return float(self.run(_node(system, unit.node), "/usr/bin/python3", "-ISc", _STARTER, unit.name))

    def rest(self, system: str, shape: Shape) -> None:
        """Stop what is to be started, and wait until nothing of it is left to do.

        By a word for each unit: one that went down with another one would come back with it.
        """
        if system != OURS or not shape.last.is_exclusive:
            self.run(_node(system, shape.last.node), "systemctl", "stop", *shape.down)
            return
        for unit in shape.down:
            self.ask("stop", unit=unit)
        self.wait(lambda: not self._busy() & set(shape.down), "all units are stopped")

    def _busy(self) -> set[str]:
        rows = self.ask("list-units")
        return {row["unit"] for row in rows if row["desired"] == "started" or row["placed_on"]}

    def ask(self, method: str, **parameters: str) -> Any:
        """Ask an agent: return the answer, nothing for a refusal."""
        return agent.ask(self.lab, NODES[0], method, **parameters)

    def run(self, node: str, *argv: str) -> str:
        """Run a program on a node; return its output. A failure is an error."""
        return self.lab.exec(node, argv, timeout=_COMMAND_SEC).stdout.strip()

    def wait(self, condition: Callable[[], bool], what: str) -> None:
        """Wait until the condition is true."""
        if not wait_until(condition, timeout=_SETTLE_SEC, poll=_POLL_SEC):
            raise TimedOutError(f"not within {_SETTLE_SEC:g} s: {what}")


def _node(system: str, node: str) -> str:
    return node if system == OURS else ALONE
