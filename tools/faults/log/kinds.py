# SPDX-License-Identifier: LGPL-2.1-or-later
"""The faults of ``make faults-log``, one function each; it returns when the fault is complete.

Each gets the members, the target node, and the run's random generator. The recorder repairs afterwards.
"""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from faults.log.members import Members
from harness.cluster import NODES

_SHORT_SEC: Final = (0.0, 1.0)
"""From the loss of a member to its return: sometimes before anybody else could lead."""
_LONG_SEC: Final = (2.0, 3.5)
"""Longer than an election takes by its timer alone, which ends after 1.5 s."""

Inject = Callable[[Members, str, random.Random], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """Something that happens."""

    name: str
    text: str
    inject: Inject
    leads: bool
    """Whether it happens to the leader."""


def others(node: str) -> list[str]:
    """Name the other nodes."""
    return [name for name in NODES if name != node]


def kill(members: Members, node: str, rng: random.Random) -> None:
    """Kill the member with SIGKILL."""
    members.kill(node)
    time.sleep(rng.uniform(*_SHORT_SEC))


def freeze(members: Members, node: str, rng: random.Random) -> None:
    """Stop the member with SIGSTOP, for longer than an election."""
    members.freeze(node)
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_power(members: Members, node: str, rng: random.Random) -> None:
    """Cut the node's power."""
    members.cut_power([node])
    time.sleep(rng.uniform(*_SHORT_SEC))


def cut_all_power(members: Members, node: str, rng: random.Random) -> None:
    """Cut the power of all nodes at once, the given one first."""
    del rng
    members.cut_power([node, *others(node)])


def cut_one_link(members: Members, node: str, rng: random.Random) -> None:
    """Cut the node from one other."""
    other = rng.choice(others(node))
    members.hosts.cut((node, other), (other, node))
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_all_links(members: Members, node: str, rng: random.Random) -> None:
    """Cut the node from both others."""
    members.hosts.cut(*((node, other) for other in others(node)), *((other, node) for other in others(node)))
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_outgoing(members: Members, node: str, rng: random.Random) -> None:
    """Let nobody hear the node, which hears everybody."""
    members.hosts.cut(*((node, other) for other in others(node)))
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_incoming(members: Members, node: str, rng: random.Random) -> None:
    """Let the node hear nobody, while everybody hears it."""
    members.hosts.cut(*((other, node) for other in others(node)))
    time.sleep(rng.uniform(*_LONG_SEC))


def fill(members: Members, node: str, rng: random.Random) -> None:
    """Fill the node's disk."""
    members.fill(node)
    time.sleep(rng.uniform(*_SHORT_SEC))


_FAULTS: Final[tuple[tuple[str, str, Inject], ...]] = (
    ("killed", "kill -9 of", kill),
    ("stopped", "SIGSTOP of", freeze),
    ("power", "power loss of", cut_power),
    ("cut-one", "one link cut of", cut_one_link),
    ("cut-all", "all links cut of", cut_all_links),
    ("cut-out", "nobody hears", cut_outgoing),
    ("cut-in", "nothing is heard by", cut_incoming),
    ("full", "full disk of", fill),
)
KINDS: Final = (
    *(
        Kind(
            name=f"{name}-{role}",
            text=f"{text} {'the leader' if leads else 'a follower'}",
            inject=inject,
            leads=leads,
        )
        for name, text, inject in _FAULTS
        for role, leads in (("leader", True), ("follower", False))
    ),
    Kind(name="power-all", text="power loss of all at once", inject=cut_all_power, leads=True),
)
