# SPDX-License-Identifier: LGPL-2.1-or-later
"""The description of all units in time slices, on a node of the simulator."""

import asyncio
import cProfile

import pytest

from synod.agent.api.unit_list import describe_units
from synod.engine.status.cluster import iterate_units, list_units
from tests.scenarios.helpers import DB, SEC, WEB, cluster, node_of, spec, systemctl


async def test_a_loss_of_the_quorum_between_two_slices_leaves_no_old_state_in_the_reply() -> None:
    world = cluster(DB, WEB)
    world.run(3 * SEC)
    systemctl(world, "a", "start", "web")
    node = node_of(world, "a")
    assert await describe_units(node, slice_sec=0) == list_units(node)
    reply = asyncio.ensure_future(describe_units(node, slice_sec=0))
    await asyncio.sleep(0)
    assert not reply.done()
    for name in "bc":
        world[name].power_cut()
    world.run_until(lambda: not node.log_core.quorate, "a loses the quorum", 10 * SEC)
    assert [unit["health"] for unit in await reply] == ["unknown", "unknown"]


@pytest.mark.parametrize("last", ["", "missing", "p", "q"])
def test_cached_providers_change_no_description(last: str) -> None:
    needs = {"p": "q r", "q": "s", "r": "s", "s": last}
    world = cluster(*(spec(name, requires=names, after=names) for name, names in needs.items()))
    node = node_of(world, "a")
    uncached = list(iterate_units(node))
    assert len(uncached) == len(needs)
    assert list_units(node) == uncached


def test_the_work_for_a_chain_of_stopped_units_is_linear() -> None:
    chain = [spec(f"u{number}", requires=f"u{number - 1}" if number else "") for number in range(20)]
    profile = cProfile.Profile()
    profile.runcall(list_units, node_of(cluster(*chain), "a"))
    (calls,) = (one.callcount for one in profile.getstats() if " evaluate " in str(one.code))
    assert len(chain) <= calls <= 2 * len(chain)
