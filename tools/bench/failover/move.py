# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures a planned move of the group, in the same way for both systems.

The clock starts just before the administrator's command is executed, so it includes that program's start.
"""

from pathlib import Path

from bench.failover.system import GROUP_ADDRESS, SERVICE, System
from bench.failover.trial import RECOVERY_SEC, is_served, read_replies
from harness.cluster import NODES
from harness.jobs import TIMED
from harness.witness import silence
from synod.base.errors import SynodError


def move_group(system: System, replies: Path) -> tuple[int, float]:
    """Move the group to the next node.

    Return when the command began, in microseconds, and the seconds until the client was answered again.
    """
    cluster = system.cluster
    cluster.wait(lambda: is_served(replies), "the group's client is served", RECOVERY_SEC)
    system.settle()
    (source,) = cluster.active(SERVICE)
    target = NODES[(NODES.index(source) + 1) % len(NODES)]
    begin = int(cluster.ok(NODES[0], *TIMED, *system.move_command(target)))
    if cluster.active(SERVICE) != [target] or f" {GROUP_ADDRESS}/" not in cluster.ok(target, "ip", "addr"):
        raise SynodError(f"{system.name}: the move has ended, but the group does not run on {target}")
    cluster.wait(lambda: is_served(replies), "the group's client is served again", RECOVERY_SEC)
    gap = silence.longest(read_replies(replies), begin)
    if gap is None:
        raise SynodError(f"{system.name}: the client got no reply before the move")
    return begin, (gap.end - begin) / 1e6
