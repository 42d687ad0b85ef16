# SPDX-License-Identifier: LGPL-2.1-or-later
"""Power losses and busy processors, which Synod and serf observe at the same time on the same nodes."""

import os
import random
import time
from typing import Final

from bench.scale.figures import DETECTION_PARENT, REATTACH, REATTACH_TOTAL, SERF, Figures, Kind
from bench.scale.records import DETACHED, LOST, Record, named, reattachment
from bench.scale.testbed import POLL_SEC, SERF_UNIT, Testbed
from harness.cluster import Cluster, at_once, clock
from harness.results import OURS, Measure
from harness.witness import journal
from synod.host import unit_messages

_PAUSE_SEC: Final = (1.0, 3.0)
"""The range of the pause before a power loss, so that losses fall at any phase of heartbeats and probes."""
_BUSY_UNIT: Final = "busy.service"


def lose_power(testbed: Testbed, figures: Figures, measure: Measure, victim: str) -> int:
    """Cut a node's power, record when the last other node knew of it, and bring the node back.

    Returns the time of the power loss, in microseconds of the journals' clock.
    """
    cluster = testbed.cluster
    time.sleep(random.uniform(*_PAUSE_SEC))
    begin = clock()
    cluster.cut_power(victim)
    # One node after the other, so that only a single journal is polled while the systems work.
    known = [_wait_known(cluster, node, victim, begin) for node in cluster.members if node != victim]
    for system in LOST:
        figures.add(measure, system, seconds := max(times[system] for times in known))
        print(f"{measure.name}: {victim:<7} {system:<6} {seconds:6.2f} s", flush=True)
    testbed.bring_back(victim)
    return begin


def lose_parent(testbed: Testbed, figures: Figures) -> None:
    """Cut the power of the parent with the most children, and record when each was attached again."""
    parent, children = max(testbed.families().items(), key=lambda family: len(family[1]))
    begin = lose_power(testbed, figures, DETECTION_PARENT, parent)
    for child in children:
        # A child that has moved to balance the load just before the power loss has lost no parent.
        if times := reattachment(_read(testbed.cluster, child, begin), parent):
            figures.add(REATTACH, OURS, times[1] - times[0])
            figures.add(REATTACH_TOTAL, OURS, times[1])
        else:
            print(f"{child} has not logged the loss of {parent}, and is not counted", flush=True)


def keep_busy(testbed: Testbed, figures: Figures, seconds: float) -> None:
    """Run a busy loop per processor on a third of the nodes, among them the leader and a parent.

    Counts the nodes that any node held to be lost, that the leader listed as suspect, and that lost their
    parent.
    """
    cluster, begin = testbed.cluster, clock()
    busy = [node for kind in (Kind.LEADER, Kind.PARENT, Kind.CHILD) for node in testbed.nodes(kind)][::3]
    loops = "while :; do :; done & " * len(os.sched_getaffinity(0)) + "wait"
    at_once(lambda node: cluster.ok(node, "systemd-run", f"--unit={_BUSY_UNIT}", "sh", "-c", loops), busy)
    suspects, end = set(), time.monotonic() + seconds
    while time.monotonic() < end:
        suspects.update(row["name"] for row in testbed.rows() if row["state"] == "suspect")
        time.sleep(POLL_SEC)
    at_once(lambda node: cluster.ok(node, "systemctl", "stop", _BUSY_UNIT), busy)
    testbed.settle()
    journals = [_read(cluster, node, begin) for node in cluster.members]
    records = [record for one in journals for record in one]
    figures.more |= {
        "false_accusations": len(named(records, LOST[OURS])),
        "false_accusations_serf": len(named(records, LOST[SERF])),
        "busy_nodes": len(busy),
        "busy_s": seconds,
        "busy_suspects": len(suspects),
        "busy_detached_children": sum(bool(named(one, DETACHED)) for one in journals),
    }


def _wait_known(cluster: Cluster, node: str, victim: str, begin: int) -> dict[str, float]:
    """Return by system after how many seconds a node knew of a loss."""
    times: dict[str, float] = {}

    def is_known() -> bool:
        records = _read(cluster, node, begin)
        for system, pattern in LOST.items():
            if victim in (lost := named(records, pattern)):
                times[system] = lost[victim]
        return len(times) == len(LOST)

    cluster.wait(is_known, f"Synod and serf on {node} log the loss of {victim}", poll=POLL_SEC)
    return times


def _read(cluster: Cluster, node: str, begin: int) -> list[Record]:
    """Return the records of both systems from ``begin`` on. A sync of the journal would delay commits."""
    units = (f"_SYSTEMD_UNIT={unit}" for unit in ("synod.service", SERF_UNIT))
    text = cluster.ok(node, "journalctl", "--output=json", f"--since=@{begin // 1_000_000}", *units)
    return [
        Record((unit_messages.stamp(entry) - begin) / 1e6, str(entry["MESSAGE"]))
        for entry in journal.entries(text)
        if unit_messages.stamp(entry) >= begin
    ]
