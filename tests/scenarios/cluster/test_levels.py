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
from synod.engine.protocol.requests import Commit, PauseAll
from synod.engine.status import cluster as status
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId
from synod.model.commands import Pause, RequestedRole
from synod.model.encoding import encode_command
from synod.model.generation import restoring
from synod.model.snapshot import decode_state, encode_state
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
    where,
)


class Versions:
    """Three voters and a satellite, which start with level 1."""

    def __init__(self) -> None:
        self.levels = dict.fromkeys("abcde", 1)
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
    """Pause stands for the command that level 2 has added."""
    monkeypatch.setattr(Pause, "LEVEL", 2)
    return Versions()


def test_a_new_command_waits_for_the_last_member_and_no_unit_restarts(versions: Versions) -> None:
    world = versions.world
    systemctl(world, "a", "start", "db")
    order = Order(world)
    versions.install("ab", 2)
    entries = len(world.log.committed)
    refused = synodctl(world, "a", PauseAll(is_paused=True))
    assert refused.status == ExitStatus.REFUSED
    assert refused.answer.endswith("level 2, but the cluster has level 1; upgrade Synod on c, d")
    assert len(world.log.committed) == entries
    warnings = str(status.status(node_of(world, "c"))["warnings"])
    assert "(level 2) on a, b; an unknown version (level 1) on c, d" in warnings
    versions.install("c", 2)
    assert synodctl(world, "a", PauseAll(is_paused=True)).answer.endswith("upgrade Synod on d")
    versions.install("d", 2)
    assert synodctl(world, "a", PauseAll(is_paused=True)).status == 0
    assert status.status(node_of(world, "c"))["warnings"] == []
    assert [line for line in order.lines if line.startswith("db ")] == []


def test_an_annotation_with_a_new_key_waits_and_holds_back_no_other(
    versions: Versions, monkeypatch: pytest.MonkeyPatch
) -> None:
    priority = next(field for field in fields(UnitSpec) if field.name == "priority")
    monkeypatch.setattr(priority, "metadata", {SINCE: 2})
    world, new, plain = versions.world, spec("new", priority=5), spec("plain")
    versions.install("abc", 2)
    world["a"].reload({one.unit: one for one in (DB, new, plain)})
    world.run(SEC)
    assert list(state(world).rows) == [DB.unit, plain.unit]
    warning = "the annotation of 'new.service' needs feature level 2"
    assert warning in str(status.status(node_of(world, "a"))["warnings"])
    versions.install("d", 2)
    assert state(world).rows[new.unit].spec == new


def test_a_version_that_is_too_old_neither_joins_nor_registers(versions: Versions) -> None:
    world = versions.world
    versions.install("abcd", 2)
    assert world.join("e", "a", level=1).answer.endswith("the cluster has level 2; upgrade Synod on e")
    since = state(world).nodes[NodeName("c")].since
    with pytest.raises(ViolationError, match=r"on c: .* supports only level 1; .* upgrade Synod on it"):
        versions.install("c", 1)
    assert node_of(world, "b").state.nodes[NodeName("c")].since == since
    versions.install("c", 2)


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


@pytest.mark.parametrize("is_restored", [False, True])
def test_an_upgraded_cluster_keeps_demanding_the_proof_of_its_devices(is_restored: bool) -> None:
    versions = Versions()
    world = versions.world
    assert systemctl(world, "a", "start", "db").status == 0
    home = where(world, "db")
    for name in "abc":
        world[name].devices = {other: "fails" for other in "abcd" if other != name}
    versions.install("abc", 1)
    backup = decode_state(encode_state(state(world)))
    versions.install("abcd", 2)
    for command in restoring(state(world), backup) if is_restored else ():
        assert synodctl(world, "a", Commit(command=command)).status == 0
    world.run(3 * SEC)
    world.network.isolate(lambda name: name == home, tuple(world.machines))
    world.run(30 * SEC)
    assert where(world, "db") == home


def test_an_upgrade_is_no_occasion_for_a_failback_by_the_scores_of_a_follower(versions: Versions) -> None:
    world = versions.world
    systemctl(world, "a", "start", "db")
    other = "b" if where(world, "db") == "a" else "a"
    specs = [spec("db", fails_back=True), spec("web", colocate_with="db", prefer=f"{other}:10")]
    for name in "abcd":
        world[name].reload({one.unit: one for one in specs})
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "web").status == 0
    order = Order(world)
    for name in "abcd":
        versions.levels[name] = 2
        world[name].stop_agent()
        world.run(3 * SEC)
        world[name].start_agent()
        world.run(3 * SEC)
    assert state(world).level == 2
    assert not [line for line in order.lines if line.startswith(("db", "web"))]
