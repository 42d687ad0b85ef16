# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs of 3 to 200 nodes, with and without faults. A failure names the seed that reproduces it."""

import subprocess
import sys

import pytest

from tests.gossip.fuzz import cluster, death, loss, news, partition, play_seed, stalls, starvation
from tests.gossip.world import SEC
from tests.paths import ROOT, SRC

SEEDS = 60
PER_TEST = 12


@pytest.mark.sweep
@pytest.mark.parametrize("first", range(0, SEEDS, PER_TEST))
def test_no_fuzz_run_breaks_a_property_and_the_members_converge(first: int) -> None:
    for seed in range(first, first + PER_TEST):
        play_seed(seed)


@pytest.mark.sweep
@pytest.mark.parametrize("nodes", [3, 4, 5, 10, 30])
def test_a_dead_node_and_other_news_are_known_to_all_in_time(nodes: int) -> None:
    for seed in range(5):
        world = cluster(nodes, seed)
        news(world)
        death(world, list(world.hosts.values())[seed % nodes])


@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize("nodes", [100, 200])
def test_the_same_in_a_large_cluster(nodes: int) -> None:
    world = cluster(nodes, 1)
    news(world)
    death(world, list(world.hosts.values())[-1])
    packets = world.packets
    world.run(5 * SEC)
    assert (world.packets - packets) / nodes / 5 < 20  # a second, of each node, in the wake of a death


@pytest.mark.sweep
@pytest.mark.parametrize("nodes", [3, 4, 7])
def test_with_streams_nobody_is_slandered_at_five_percent_loss(nodes: int) -> None:
    for seed in range(4):
        loss(nodes, seed, 120 * SEC)


@pytest.mark.sweep
@pytest.mark.parametrize("nodes", [3, 5, 20, 60])
def test_without_streams_nobody_is_buried_at_five_percent_loss(nodes: int) -> None:
    """The checker would raise; suspicions there are, few, and each refuted in time."""
    world = cluster(nodes, 1, loss=0.05)
    world.run(60 * SEC)
    assert len(world.checker.suspected) <= 6 * nodes
    world.loss = 0.0
    world.run_until(world.is_content, 10 * SEC)


@pytest.mark.sweep(over_all=True)
@pytest.mark.parametrize("has_streams", [True, False])
@pytest.mark.parametrize("is_timer_first", [True, False])
def test_a_node_that_stalls_accuses_nobody(has_streams: bool, is_timer_first: bool) -> None:
    """Whatever the length of the stall, and whether it reads its packets first or looks at the time."""
    for seed in range(6):
        stalls(seed, has_streams=has_streams, is_timer_first=is_timer_first)


def test_a_starved_node_accuses_nobody() -> None:
    for seed in range(5):
        starvation(seed)


@pytest.mark.sweep
@pytest.mark.parametrize("nodes", [3, 10, 30])
def test_who_was_cut_off_refutes_and_is_alive_for_all_again(nodes: int) -> None:
    partition(nodes)


# Determinism

TRACE = """
import hashlib
from tests.gossip.fuzz import FuzzRun

class Traced(FuzzRun):
    def __init__(self, seed):
        super().__init__(seed)
        self.trace = hashlib.sha256()

    def step(self, host, event):
        effects = super().step(host, event)
        self.trace.update(repr((self.now, host.name, event, effects)).encode())
        return effects

run = Traced(3)
run.inject_faults(40)
print(run.packets, run.trace.hexdigest())
"""


def test_one_seed_is_one_run_whatever_the_hash_seed() -> None:
    command = [sys.executable, "-c", TRACE]
    runs = [
        subprocess.run(
            command,
            capture_output=True,
            text=True,
            check=True,
            timeout=60,
            env={"PYTHONHASHSEED": seed, "PYTHONPATH": f"{ROOT}:{SRC}"},
        ).stdout
        for seed in ("1", "2")
    ]
    assert runs[0] == runs[1]
    assert int(runs[0].split()[0]) > 300
