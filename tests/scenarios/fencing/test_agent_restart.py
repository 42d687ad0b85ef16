# SPDX-License-Identifier: LGPL-2.1-or-later
"""A new agent renews the lease of its predecessor as soon as it has a stream to the leader."""

from tests.scenarios.helpers import MSEC, SEC, cluster, leased_on, node_of, systemctl

ROUND_TRIPS = 60 * MSEC
"""Enough to connect, and for a few messages. The leader's heartbeats are 250 ms apart."""


def test_a_new_agent_does_not_wait_for_the_next_heartbeat() -> None:
    world = cluster(leased_on("db", "b"))
    world.run(3 * SEC)
    assert systemctl(world, "a", "start", "db").status == 0
    assert node_of(world, "b").lease.leader == "a"
    machine = world["b"]
    for _ in range(8):
        world.run(2 * SEC)
        machine.kill_agent()
        while machine.agent is None:
            world.run(MSEC)
        deadline = machine.watchdog.deadline
        world.run(ROUND_TRIPS)
        assert deadline is not None
        assert machine.watchdog.deadline > deadline
