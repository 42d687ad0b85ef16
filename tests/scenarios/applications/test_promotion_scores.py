# SPDX-License-Identifier: LGPL-2.1-or-later
"""The annotation of synod-ocf-promoted@.service: a role that needs a score."""

from synod.engine.protocol.requests import AttributeRequest
from tests.scenarios.helpers import SEC, becomes, cluster, spec, synodctl, u, where

ROLE = spec("role", binds_to="db", after="db", colocate_with="db", where="score>=0", prefer="@score:1")
ADDRESS = spec("address", requires="role", after="role", colocate_with="role")


def test_a_start_waits_for_a_score_and_a_failover_takes_the_next_one() -> None:
    world = cluster(spec("db", instances=None), ROLE, ADDRESS)
    start = world.systemctl("a", "start", u("address"))
    world.run(10 * SEC)
    assert (where(world, "db"), where(world, "role")) == ("abc", "")
    for node, score in (("a", "-INFINITY"), ("b", "5"), ("c", "100")):
        synodctl(world, "a", AttributeRequest(node=node, name="score", value=score, is_runtime=True))
        world.run(SEC)
    assert world.wait(start).status == 0
    assert where(world, "address") == "b"
    world["b"].power_cut()
    becomes(world, lambda: where(world, "address") == "c", "the role has moved")
