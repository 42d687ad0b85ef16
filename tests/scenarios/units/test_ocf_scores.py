# SPDX-License-Identifier: LGPL-2.1-or-later
"""The shipped annotation of synod-ocf-promoted@.service: a role that needs a score."""

from simtest.world import CheckedWorld
from synod.config.annotation import parse_annotation
from synod.early.unit_syntax import parse
from synod.engine.protocol.requests import AttributeRequest
from synod.engine.status.units import describe_unit
from tests.generator.test_units import HOST, UNITS
from tests.scenarios.helpers import SEC, becomes, behave, cluster, node_of, row, spec, synodctl, u, where

DB, ROLE = "ocf@db", "role@db"  # the simulator ignores the behaviour of a unit named synod-*


def clone() -> CheckedWorld:
    file = parse((UNITS / "synod-ocf-promoted@.service").read_bytes().replace(b"synod-", b""), "role")
    role = parse_annotation(u(ROLE), [file], HOST).spec
    address = spec("address", requires=ROLE, after=ROLE, colocate_with=ROLE)
    return cluster(spec(DB, instances=None), role, address)


def rate(world: CheckedWorld, **scores: str) -> None:
    for node, score in scores.items():
        for name, value in (("ready-db", "yes"), ("master-db", score)):
            synodctl(world, "a", AttributeRequest(node=node, name=name, value=value, is_runtime=True))
        world.run(SEC)


def test_a_start_waits_for_a_score_and_a_failover_takes_the_next_one() -> None:
    world = clone()
    start = world.systemctl("a", "start", u("address"))
    world.run(10 * SEC)
    assert (where(world, DB), where(world, ROLE)) == ("abc", "")
    rate(world, a="-INFINITY", b="5", c="100")
    assert world.wait(start).status == 0
    assert where(world, "address") == "b"
    world["b"].power_cut()
    becomes(world, lambda: where(world, "address") == "c", "the role has moved")


def test_the_health_is_critical_while_no_node_may_be_promoted() -> None:
    def health() -> list[str]:
        return [describe_unit(node_of(world, "a"), row(world, name))["health"] for name in (ROLE, "address")]

    world = clone()
    rate(world, b="100")
    assert world.wait(world.systemctl("a", "start", u("address"))).status == 0
    world["b"].power_cut()
    world.run(30 * SEC)
    assert (where(world, "address"), health()) == ("", ["critical"] * 2)
    rate(world, c="5")
    world.run(SEC)
    assert (where(world, "address"), health()) == ("c", ["warning"] * 2)  # no other instance is ready
    synodctl(world, "a", AttributeRequest(node="a", name="ready-db", value="yes", is_runtime=True))
    assert health() == ["ok"] * 2


def test_a_node_that_has_declined_the_first_promotion_can_take_over() -> None:
    world = clone()
    rate(world, b="100", c="5")
    behave(world, ROLE, "b", failures=1)
    world.systemctl("a", "start", u("address"))
    becomes(world, lambda: where(world, "address") == "c", "c is promoted instead")
    world["c"].power_cut()
    becomes(world, lambda: where(world, "address") == "b", "b takes over")
