# SPDX-License-Identifier: LGPL-2.1-or-later
"""A join request reaches the log only with a valid token."""

from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.engine.protocol.requests import Admit, DropToken, KeepToken, StartUnits
from synod.engine.status import cluster as status
from synod.model.commands import RequestedRole
from synod.model.levels import SUPPORTED_LEVEL
from tests.log.etcd.cluster import Service
from tests.scenarios.helpers import MSEC, SEC, cluster, node_of, on, state, synodctl, u

TOKEN = KeepToken(token="t", secret_hash=b"secret", role=RequestedRole.SATELLITE, at_usec=1, expires_usec=9)
ADMIT = Admit(
    level=SUPPORTED_LEVEL,
    token="t",
    secret_hash=b"secret",
    node=NodeName("d"),
    address="d",
    port=1,
    fingerprint="f",
    role=RequestedRole.AUTOMATIC,
    at_usec=5,
)


@pytest.fixture
def world() -> CheckedWorld:
    made = cluster()
    made.run(3 * SEC)
    return made


@pytest.mark.parametrize("node", "ab")
def test_a_request_that_would_be_refused_writes_nothing(world: CheckedWorld, node: str) -> None:
    assert synodctl(world, "a", TOKEN).status == 0
    last = node_of(world, "a").log_core.last_index
    for request in (
        replace(ADMIT, token="other"),
        replace(ADMIT, secret_hash=b"guess"),
        replace(ADMIT, at_usec=10),
        replace(ADMIT, role=RequestedRole.VOTER),
        replace(ADMIT, node=NodeName("c")),
    ):
        assert synodctl(world, node, request).status == ExitStatus.REFUSED, request
    assert synodctl(world, node, replace(ADMIT, is_trial=True)).status == 0
    assert node_of(world, "a").log_core.last_index == last
    assert synodctl(world, node, ADMIT).status == 0
    assert state(world).nodes[ADMIT.node].role is RequestedRole.SATELLITE


@pytest.mark.parametrize(
    ("running", "role", "is_refused"),
    [("db", "voter", True), ("db", "witness", False), ("pool idle web other", "voter", False)],
)
def test_a_node_must_not_bring_an_instance_too_many(running: str, role: str, is_refused: bool) -> None:
    world = cluster(on("db", "b"), on("pool", "b", instances=2), on("idle"), on("web", instances=None))
    for name in "db", "pool", "web":
        synodctl(world, "a", StartUnits(unit=u(name), is_waiting=True))
    world.run(3 * SEC)
    assert synodctl(world, "a", replace(TOKEN, role=RequestedRole(role))).status == 0
    call = synodctl(world, "a", replace(ADMIT, is_trial=True, running=tuple(map(u, running.split()))))
    assert call.status == (ExitStatus.REFUSED if is_refused else 0)
    assert call.answer.endswith("systemctl stop db.service") is is_refused


def test_a_token_is_checked_against_a_log_in_etcd_too() -> None:
    service = Service("tokens")
    world = CheckedWorld("tokens", "abc", make_node=service.make_node)
    service.serve(world)
    world.form()
    world.run(3 * SEC)
    applied = state(world).applied
    assert [synodctl(world, node, ADMIT).status for node in "abc"] == [ExitStatus.REFUSED] * 3
    assert state(world).applied == applied


def test_a_member_that_lacks_a_new_token_waits_for_it(world: CheckedWorld) -> None:
    world["b"].freeze_agent(200 * MSEC)
    early = world.synodctl("b", replace(ADMIT, is_trial=True))  # b reads it before the token's entry
    assert synodctl(world, "a", TOKEN).status == 0
    assert "t" not in node_of(world, "b").state.tokens
    assert world.wait(early).status == 0


def test_a_token_that_cannot_be_checked_is_not_called_invalid(world: CheckedWorld) -> None:
    world["a"].freeze_agent(5 * SEC)
    assert synodctl(world, "b", ADMIT).status == ExitStatus.NOT_QUORATE


def test_tokens_are_listed_until_they_expire_or_are_revoked(world: CheckedWorld) -> None:
    assert synodctl(world, "b", TOKEN).status == 0
    node = node_of(world, "b")
    assert status.list_tokens(node, 9) == [{"id": "t", "role": "satellite", "expires": 9, "node": "b"}]
    assert status.list_tokens(node, 10) == []
    assert synodctl(world, "b", DropToken(token="t")).status == 0
    assert status.list_tokens(node, 9) == []


def test_only_a_node_that_joined_as_a_satellite_is_listed_as_one() -> None:
    world = CheckedWorld(0, "abs")
    world.form("b")
    world.join("s", "a", RequestedRole.SATELLITE)
    world.run(SEC)
    rows = status.list_nodes(node_of(world, "a"))
    assert [row["role"] for row in rows if isinstance(row, dict)] == ["voter", "learner", "satellite"]
