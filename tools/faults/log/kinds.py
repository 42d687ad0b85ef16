# SPDX-License-Identifier: LGPL-2.1-or-later
"""What can happen to the members of a log, one function each: it returns when nothing more is to come.

Each gets the stage, the node that it is for, and the dice of this run. What is undone at the end is the
recorder's business.
"""

import random
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from bench.log.hosts import NODES
from faults.log.members import Stage

_SHORT_SEC: Final = (0.0, 1.0)
"""From the loss of a member to its return: sometimes before anybody else could lead."""
_LONG_SEC: Final = (2.0, 3.5)
"""Longer than an election takes by its timer alone, which ends after 1.5 s."""

Act = Callable[[Stage, str, random.Random], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """Something that happens."""

    name: str
    text: str
    act: Act
    leads: bool
    """Whether it happens to the leader."""


def others(node: str) -> list[str]:
    """Name the other nodes."""
    return [name for name in NODES if name != node]


def kill(stage: Stage, node: str, rng: random.Random) -> None:
    """Kill the member with SIGKILL."""
    stage.kill(node)
    time.sleep(rng.uniform(*_SHORT_SEC))


def freeze(stage: Stage, node: str, rng: random.Random) -> None:
    """Stop the member with SIGSTOP, for longer than an election."""
    stage.freeze(node)
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_power(stage: Stage, node: str, rng: random.Random) -> None:
    """Cut the node's power."""
    stage.cut_power([node])
    time.sleep(rng.uniform(*_SHORT_SEC))


def cut_all_power(stage: Stage, node: str, rng: random.Random) -> None:
    """Cut the power of all nodes at once, the given one first."""
    del rng
    stage.cut_power([node, *others(node)])


def cut_one_link(stage: Stage, node: str, rng: random.Random) -> None:
    """Cut the node from one other."""
    other = rng.choice(others(node))
    stage.site.cut((node, other), (other, node))
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_all_links(stage: Stage, node: str, rng: random.Random) -> None:
    """Cut the node from both others."""
    stage.site.cut(*((node, other) for other in others(node)), *((other, node) for other in others(node)))
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_what_it_says(stage: Stage, node: str, rng: random.Random) -> None:
    """Let nobody hear the node, which hears everybody."""
    stage.site.cut(*((node, other) for other in others(node)))
    time.sleep(rng.uniform(*_LONG_SEC))


def cut_what_it_hears(stage: Stage, node: str, rng: random.Random) -> None:
    """Let the node hear nobody, while everybody hears it."""
    stage.site.cut(*((other, node) for other in others(node)))
    time.sleep(rng.uniform(*_LONG_SEC))


def fill(stage: Stage, node: str, rng: random.Random) -> None:
    """Fill the node's disk."""
    stage.fill(node)
    time.sleep(rng.uniform(*_SHORT_SEC))


_DEEDS: Final[tuple[tuple[str, str, Act], ...]] = (
    ("killed", "kill -9 of", kill),
    ("stopped", "SIGSTOP of", freeze),
    ("power", "power loss of", cut_power),
    ("cut-one", "one link cut of", cut_one_link),
    ("cut-all", "all links cut of", cut_all_links),
    ("cut-out", "nobody hears", cut_what_it_says),
    ("cut-in", "nothing is heard by", cut_what_it_hears),
    ("full", "full disk of", fill),
)
KINDS: Final = (
    *(Kind(name=f"{name}-{role}", text=f"{text} {'the leader' if leads else 'a follower'}", act=act,
           leads=leads)
      for name, text, act in _DEEDS for role, leads in (("leader", True), ("follower", False))),
    Kind(name="power-all", text="power loss of all at once", act=cut_all_power, leads=True),
)
