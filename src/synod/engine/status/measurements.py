# SPDX-License-Identifier: LGPL-2.1-or-later
"""The data that the reply to ``metrics`` has in addition to those of ``status``."""

from synod.api.replies import Measurements
from synod.base.usec import Usec
from synod.engine.context.histogram import BOUNDS_USEC
from synod.engine.node import Node
from synod.engine.status.cluster import list_tickets
from synod.engine.status.quorum import describe_quorum
from synod.model.commands import Proof


def describe_measurements(node: Node, now: Usec) -> Measurements:
    """Return the data for synod-exporter(8). ``now`` is on the engine's clock; times are in microseconds."""
    latency = node.commit_latency
    return {
        "quorum": describe_quorum(node),
        "tickets": list_tickets(node),
        "lease_age_usec": node.lease.age_at(now),
        "lease_stop_age_usec": node.lease.timing.stop_at,
        "commits": {
            "bounds_usec": [*BOUNDS_USEC],
            "counts": [*latency.counts],
            "sum_usec": latency.sum_usec,
        },
        # With the zeros, because Prometheus sees no increase in a series that begins at 1.
        "fencings": [
            {"node": name, "proof": proof.value, "count": node.fencings[name, proof.value]}
            for name in sorted(node.state.nodes)
            for proof in Proof
        ],
        "successes": [
            {"unit": unit, "at_usec": row.succeeded_usec}
            for unit, row in node.state.rows.items()
            if row.succeeded_usec
        ],
        "fail_counts": [
            {"unit": unit, "node": name, "count": fail_count.count}
            for unit, row in node.state.rows.items()
            for name, fail_count in row.fail_counts.items()
        ],
    }
