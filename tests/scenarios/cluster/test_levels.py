# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster whose agents support different feature levels, and entries that an agent cannot read."""

from dataclasses import fields
from typing import Any

import pytest

from simtest.core.violation import ViolationError
from simtest.world import CheckedWorld
from synod.base.codec import SINCE
from synod.base.errors import ReplicaError
from synod.base.exits import ExitStatus
from synod.base.ids import Index, NodeName, Term
from synod.engine.node import Node
from synod.engine.protocol.requests import PauseAll
from synod.engine.status import cluster as status
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId
from synod.model.commands import Pause, RequestedRole
from synod.model.encoding import encode_command
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.spec import UnitSpec
from tests.scenarios.helpers import (
    DB,
    SEC,
    Order,
    becomes,
    cluster,
    node_of,
    spec,
    state,
    synodctl,
    systemctl,
)

NOW, NEXT = SUPPORTED_LEVEL, SUPPORTED_LEVEL + 1


class Versions:
    """Three voters and a satellite, which start with the level of this version."""

    def __init__(self) -> None:
        self.levels = dict.fromkeys("abcde", NOW)
        self.world = world = CheckedWorld(0, "abcde", [DB], make_node=self._make_node)
        world.form("bc")
        world.join("d", "a", RequestedRole.SATELLITE)
        world.run(3 * SEC)

    def _make_node(self, **arguments: Any) -> Node:
        return Node(level=self.levels[arguments["name"]], **arguments)

    def install(self, names: str, level: int) -> None:
        for name in names:
            self.levels[name] = level
            self.world[name].kill_agent()
            becomes(self.world, lambda name=name: self.world.is_settled(name), f"{name} has registered")


@pytest.fixture
def versions(monkeypatch: pytest.MonkeyPatch) -> Versions:
    """Pause stands for the command that the next level has added."""
    monkeypatch.setattr(Pause, "LEVEL", NEXT)
    return Versions()


def test_a_new_command_waits_for_the_last_member_and_no_unit_restarts(versions: Versions) -> None:
    world = versions.world
    systemctl(world, "a", "start", "db")
    order = Order(world)
    versions.install("ab", NEXT)
    entries = len(world.log.committed)
    refused = synodctl(world, "a", PauseAll(is_paused=True))
    assert refused.status == ExitStatus.REFUSED
    assert refused.answer.endswith(f"level {NEXT}, but the cluster has level {NOW}; upgrade Synod on c, d")
    assert len(world.log.committed) == entries
    warnings = str(status.status(node_of(world, "c"))["warnings"])
    assert f"(level {NEXT}) on a, b; an unknown version (level {NOW}) on c, d" in warnings
    versions.install("c", NEXT)
    assert synodctl(world, "a", PauseAll(is_paused=True)).answer.endswith("upgrade Synod on d")
    versions.install("d", NEXT)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    assert status.status(node_of(world, "c"))["warnings"] == []
    assert [line for line in order.lines if line.startswith("db ")] == []


def test_an_annotation_with_a_new_key_waits_and_holds_back_no_other(
    versions: Versions, monkeypatch: pytest.MonkeyPatch
) -> None:
    priority = next(field for field in fields(UnitSpec) if field.name == "priority")
    monkeypatch.setattr(priority, "metadata", {SINCE: NEXT})
    world, new, plain = versions.world, spec("new", priority=5), spec("plain")
    versions.install("abc", NEXT)
    world["a"].reload({one.unit: one for one in (DB, new, plain)})
    world.run(SEC)
    assert list(state(world).rows) == [DB.unit, plain.unit]
    warning = f"the annotation of 'new.service' needs feature level {NEXT}"
    assert warning in str(status.status(node_of(world, "a"))["warnings"])
    versions.install("d", NEXT)
    assert state(world).rows[new.unit].spec == new


def test_a_version_that_is_too_old_neither_joins_nor_registers(versions: Versions) -> None:
    world = versions.world
    versions.install("abcd", NEXT)
    assert world.join("e", "a", level=NOW).answer.endswith(
        f"the cluster has level {NEXT}; upgrade Synod on e"
    )
    since = state(world).nodes[NodeName("c")].since
    with pytest.raises(ViolationError, match=rf"on c: .* supports only level {NOW}; .* upgrade Synod on it"):
        versions.install("c", NOW)
    assert node_of(world, "b").state.nodes[NodeName("c")].since == since
    versions.install("c", NEXT)


KNOWN = encode_command(Pause(is_paused=True))


@pytest.mark.parametrize(
    ("payload", "reason"),
    [(b"\x91\xcd\xff\xff", "unknown tag 65535"), (b"\x93" + KNOWN[1:] + b"\x01", "Pause: unknown field 2")],
)
def test_an_entry_with_an_unknown_command_or_field_is_not_skipped(payload: bytes, reason: str) -> None:
    node = node_of(cluster(DB, nodes="a"), "a")
    applied, req = node.state.applied, ReqId(client=NodeName("b"), boot="b", seq=1)
    with pytest.raises(ReplicaError, match=rf"entry 99 of the log cannot be read \({reason}\)"):
        node.applied(Committed(index=Index(99), term=Term(1), req=req, payload=payload, duplicate=False))
    assert (node.state.applied, node.state.is_paused) == (applied, False)


def test_nor_is_a_snapshot_of_an_unknown_format() -> None:
    node = node_of(cluster(DB, nodes="a"), "a")
    with pytest.raises(ReplicaError, match=r"up to entry 99 cannot be read .* it has format 99"):
        node.installed(Install(index=Index(99), term=Term(1), state=b"\x92\x63\x00"))
