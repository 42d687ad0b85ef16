# SPDX-License-Identifier: LGPL-2.1-or-later
"""Helpers that the scenarios share: unit specs, simulated clusters and queries of their state."""

import os
from collections.abc import Callable

import pytest

from simtest.world import Call, CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.config.terms import parse_affinity, parse_condition, parse_preference, parse_use
from synod.engine.node import Node
from synod.engine.protocol.events import DevicesLoaded
from synod.engine.protocol.requests import PropertyRequest, Request, RoleRequest
from synod.model.commands import NodeState, RequestedRole
from synod.model.rows import Row
from synod.model.spec import UNIT_LISTS, UnitSpec
from synod.model.state import ClusterState
from synod.sim.machine.machine import Machine
from synod.sim.machine.unit_files import Behaviour

MSEC = USEC_PER_MSEC
SEC = USEC_PER_SEC


def u(name: str) -> UnitName:
    return UnitName(name if name.endswith((".mount", ".timer")) else f"{name}.service")


def spec(name: str, **keys: object) -> UnitSpec:
    """Annotate NAME.service; names in lists are short as well."""
    values = {
        key: tuple(u(word) for word in str(value).split()) if key in UNIT_LISTS else value
        for key, value in keys.items()
    }
    for key in ("nodes", "avoid_nodes"):
        if key in values:
            values[key] = tuple(str(values[key]).split())
    terms = {
        "where": parse_condition,
        "prefer": parse_preference,
        "uses": parse_use,
        "prefer_with": parse_affinity,
        "prefer_apart": parse_affinity,
    }
    for key, parse in terms.items():
        if key in values:
            values[key] = tuple(parse(word) for word in str(values[key]).split())
    return UnitSpec(unit=u(name), **values)  # type: ignore[arg-type]


DB = spec("db")
WEB = spec("web", requires="db", after="db")
BOUND_WEB = spec("web", binds_to="db", after="db")


def on(name: str, *nodes: str, **keys: object) -> UnitSpec:
    """Annotate NAME.service with Nodes=."""
    return spec(name, nodes=" ".join(nodes), **keys)


def leased_on(name: str, node: str, **keys: object) -> UnitSpec:
    """Allow only one node, but by Where=, so that the unit needs the lease (docs/safety.md, 3.22)."""
    return spec(name, where=f"name={node}", **keys)


def cluster(*specs: UnitSpec, nodes: str = "abc", seed: object = 0) -> CheckedWorld:
    """Return a formed cluster with these units on every node."""
    world = CheckedWorld(seed, nodes, specs)
    world.form()
    return world


def systemctl(world: CheckedWorld, node: str, verb: str, name: str) -> Call:
    """Run systemctl to its end, and let the journal be written."""
    call = world.wait(world.systemctl(node, verb, u(name)))
    world.run(10 * MSEC)
    return call


def synodctl(world: CheckedWorld, node: str, request: Request) -> Call:
    """Run synodctl to its end."""
    return world.wait(world.synodctl(node, request), 400 * SEC)


def behave(world: CheckedWorld, name: str, node: str | None = None, **settings: int | str | None) -> None:
    """Set how a service behaves, on all nodes or on one node."""
    for machine in world.machines.values():
        if node in (None, machine.name):
            behaviour = machine.behaviours.setdefault(u(name), Behaviour())
            for key, value in settings.items():
                setattr(behaviour, key, value)


def row(world: CheckedWorld, name: str) -> Row:
    """Return a unit's row as the leader knows it."""
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    return leader.agent.node.state.rows[u(name)]


def where(world: CheckedWorld, name: str) -> str:
    """Return the names of the nodes on which a unit is active, concatenated."""
    return "".join(world.active(u(name)))


def node_of(world: CheckedWorld, name: str) -> Node:
    """Return a node's state machine; its agent has to run."""
    agent = world[name].agent
    assert agent is not None
    return agent.node


def voters(world: CheckedWorld) -> tuple[str, ...]:
    """Return the voters according to the leader; empty while there is no leader."""
    leader = world.leader()
    return tuple(sorted(node_of(world, leader.name).log_core.voters)) if leader is not None else ()


def becomes(world: CheckedWorld, condition: Callable[[], bool], what: str, usec: int = 30 * SEC) -> None:
    """Wait for a condition, and check that it holds for a second."""
    world.run_until(condition, what, usec)
    world.run(SEC)
    assert condition(), f"{what}: it did not last"


def premise(is_given: object, what: str) -> None:
    """Check a scenario's precondition, which may not arise with another timing (SYNOD_SALT=)."""
    if not is_given and os.environ.get("SYNOD_SALT"):
        pytest.skip(f"not with this salt: {what}")
    assert is_given, what


def said(machine: Machine, message: MessageId, name: str | None = None) -> list[str]:
    """Return the texts of journal records of one kind."""
    unit = u(name) if name is not None else None
    return [text for _, text, about, kind in machine.journal if kind is message and unit in (None, about)]


def gate_text(machine: Machine, name: str) -> list[str]:
    """Return what the gate of a unit printed."""
    gate = f"synod-gate@{u(name)}.service"
    return [text for _, text, about, _ in machine.journal if about == gate]


class Order:
    """Notes the changes of state of all units, in order of time."""

    def __init__(self, world: CheckedWorld) -> None:
        self.lines: list[str] = []
        for machine in world.machines.values():
            self._listen(machine)

    def _listen(self, machine: Machine) -> None:
        inner = machine.moved

        def moved(unit: UnitName, old: str, new: str) -> None:
            self.lines.append(f"{unit.removesuffix('.service')} {new} {machine.name}")
            inner(unit, old, new)

        machine.moved = moved  # type: ignore[method-assign]

    def index(self, text: str) -> int:
        """Return the index of the first line that begins with ``text``."""
        return next(place for place, line in enumerate(self.lines) if line.startswith(text))


def places(world: CheckedWorld) -> tuple[str, str]:
    return where(world, "db"), where(world, "web")


def web_on_b_and_db_on_a(*, web: str = "requires", seed: int = 0, nodes: str = "abc") -> CheckedWorld:
    keys = {web: "db", "after": "db"}
    world = cluster(on("db", "a"), on("web", "b", **keys), nodes=nodes, seed=seed)
    world.run(3 * SEC)  # until there are three voters
    return world


def state(world: CheckedWorld) -> ClusterState:
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    return leader.agent.node.state


def state_of(world: CheckedWorld, node: str) -> NodeState:
    leader = world.leader()
    assert leader is not None
    assert leader.agent is not None
    return leader.agent.node.state.nodes[NodeName(node)].state


def with_one_voter(world: CheckedWorld) -> None:
    """Let only a vote in a cluster of a and b, so that b depends on its lease."""
    assert synodctl(world, "a", RoleRequest(node=NodeName("b"), role=RequestedRole.SATELLITE)).status == 0
    world.run(2 * SEC)
    assert voters(world) == ("a",)


def demand_devices(world: CheckedWorld) -> None:
    """Set FenceProof=device, so that fence devices replace the watchdogs."""
    world.run_until(lambda: world.leader() is not None, "there is a leader")
    assert (
        synodctl(world, world.leader().name, PropertyRequest(name="FenceProof", value="device")).status == 0
    )


def with_devices(world: CheckedWorld, target: str, behaviour: str, *fencers: str) -> None:
    """Give the fencers a fence device for ``target`` that replaces its watchdog."""
    demand_devices(world)
    for name in fencers:
        world[name].devices[NodeName(target)] = behaviour
        agent = world[name].agent
        assert agent is not None
        agent.step(DevicesLoaded(targets=tuple(world[name].devices)))
    world.run(2 * SEC)
    assert not state(world).nodes[NodeName(target)].has_watchdog
