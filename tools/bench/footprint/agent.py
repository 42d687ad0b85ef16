# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares the agent with that of the last release: its restart, and its longest step in a takeover."""

import contextlib
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from bench.footprint.figures import AGENT_RESTART, LONGEST_STEP, Figures
from bench.footprint.units import count_active, oneshots, start_all
from harness import builds, turns, usage
from harness.cluster import NODES, Cluster, boot, join_all
from harness.results import OURS

_UNITS: Final = 1000
_TAKEOVER_SEC: Final = 600.0
_POLL_SEC: Final = 0.002


def measure_restart(figures: Figures, release: str, deb: Path, rounds: int) -> None:
    """Kill the agent of a follower that holds an exclusive unit, under each build in turn."""
    with contextlib.ExitStack() as stack:
        clusters = {
            system: stack.enter_context(boot(f"bf{number}", release=release, deb=package))
            for number, (system, package) in enumerate(_packages(deb))
        }
        victims = {}
        for system, cluster in clusters.items():
            join_all(cluster, is_fast=False)
            victims[system] = node = _followers(cluster)[0]
            start_all(cluster, oneshots(1, f"[X-Synod]\nNodes={node}\n"), NODES)
        for _ in range(rounds):
            for system, cluster in clusters.items():
                figures.record(AGENT_RESTART, system, 1000 * _restart(cluster, victims[system]))


def measure_takeover(figures: Figures, release: str, deb: Path, _rounds: int) -> None:
    """Let a follower take over the units of the other follower, once under each build."""
    for system, package in _packages(deb):
        with boot("bft", release=release, deb=package) as cluster:
            figures.record(LONGEST_STEP, system, 1000 * _take_over(cluster))


def _packages(deb: Path) -> Iterator[tuple[str, Path]]:
    yield builds.LAST_RELEASE, builds.package_of(builds.LAST_RELEASE, deb.parent / "bench")
    yield OURS, deb


def _followers(cluster: Cluster) -> list[str]:
    leader = cluster.leader()
    return [node for node in NODES if node != leader]


def _restart(cluster: Cluster, node: str) -> float:
    """Return the seconds until the watchdog has a later deadline, which only a renewal gives it."""
    deadline = cluster.path(node, "/run/synod/watchdog-deadline")
    cluster.settle()
    usage.wait_for_rest(cluster, NODES)
    agent, begin = usage.Usage(cluster, node).agent(), time.monotonic()
    os.kill(agent, signal.SIGKILL)
    cluster.wait(lambda: not Path(f"/proc/{agent}").exists(), "the agent has ended", poll=_POLL_SEC)
    last = int(deadline.read_bytes())
    cluster.wait(lambda: int(deadline.read_bytes()) > last, "the lease is renewed", poll=_POLL_SEC)
    return time.monotonic() - begin


def _take_over(cluster: Cluster) -> float:
    cluster.ask_sec, cluster.wait_sec = 60.0, 120.0  # an agent is busy for long with 1,000 new units
    join_all(cluster, is_fast=False)
    victim, survivor = nodes = _followers(cluster)
    start_all(
        cluster, oneshots(_UNITS, f"[X-Synod]\nNodes={victim} {survivor}\nPrefer={victim}:10\n"), nodes
    )
    cluster.wait(lambda: count_active(cluster, victim) == _UNITS, f"{victim} runs all units")
    cluster.cut_power(victim)
    return _longest_step(cluster, survivor)


def _longest_step(cluster: Cluster, node: str) -> float:
    """Return the most processor seconds for which the agent has read no socket, until all units run."""
    probe = turns.Probe(cluster, node, _POLL_SEC)
    with probe.running():
        cluster.wait(
            lambda: count_active(cluster, node) == _UNITS, f"{node} runs all units", _TAKEOVER_SEC, poll=1
        )
    return max(turn.cpu_sec for turn in probe.take())
