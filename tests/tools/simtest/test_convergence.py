# SPDX-License-Identifier: LGPL-2.1-or-later
"""When a simulated cluster counts as being at rest."""

from simtest.convergence import converge, switch_on
from synod.base.ids import NodeName
from synod.engine.protocol.requests import MoveTo
from tests.scenarios.helpers import SEC, becomes, behave, cluster, spec, systemctl, u, where


def test_a_cluster_is_not_at_rest_while_a_node_waits_for_its_own_reset() -> None:
    """The stop ends just after the node has given up its lease, so nothing but the reset is pending."""
    world = cluster(spec("db", prefer="b:10", fences_when_stuck=True))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    behave(world, "db", "b", linger_usec=5_200_000)
    world.synodctl("a", MoveTo(unit=u("db"), node=NodeName("c")))
    becomes(world, lambda: where(world, "db") == "c", "db has moved", 20 * SEC)
    assert world["b"].boots == 1
    converge(world, rest_usec=SEC, attend=switch_on)
    boots = world["b"].boots
    world.run(30 * SEC)
    assert boots == world["b"].boots == 2
