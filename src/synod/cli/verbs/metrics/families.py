# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the agent's reply to ``metrics`` into the metric families of synod-exporter(8). Pure.

An unknown value has no sample, so that Prometheus ends its series instead of repeating an old value.
"""

from collections import Counter
from collections.abc import Iterator
from itertools import accumulate
from typing import Final

from prometheus_client import CollectorRegistry
from prometheus_client.metrics_core import HistogramMetricFamily, Metric

from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.problems import health_of, list_problems, worst
from synod.api.replies import CommitLatency, Metrics, is_shared
from synod.base.usec import USEC_PER_SEC

PREFIX: Final = "synod_"
HELP: Final = {
    "up": "Whether the agent has answered as a member of a cluster.",
    "agent_info": "The names of this node and its cluster, the version, and the backend of the log.",
    "health": "The result of synodctl is-healthy: 0 is OK, 1 is a warning, and 2 is critical.",
    "quorate": "Whether this node has a quorum.",
    "state_current": "Whether this node knows the present state of the cluster.",
    "is_leader": "Whether this node leads a quorum.",
    "votes": "The number of voters that this node reaches.",
    "votes_expected": "The number of voters.",
    "votes_required": "The number of votes that form a quorum.",
    "log_term": "The term of the log.",
    "log_applied_index": "The index of the last entry that this node has applied.",
    "lease_age_seconds": "The age of this node's lease.",
    "lease_stop_age_seconds": "The age of the lease at which exclusive units begin to stop.",
    "watchdog_state": "The state of this node's watchdog.",
    "certificate_expiry_timestamp_seconds": "When this node's certificate expires.",
    "link_state": "The state of a network link of a node.",
    "fencings_total": "The number of proofs, since the agent's start, that a node runs no exclusive unit.",
    "commit_duration_seconds": "The time from a proposal of this node until it has applied the entry.",
    "paused": "Whether the cluster is paused.",
    "tolerated_voter_losses": "The number of voters that may fail at once without a loss of the quorum.",
    "alarms": "The number of alarms that are not acknowledged.",
    "node_state": "The state and the role of a node.",
    "unit_health": "The health of a unit: 0 is OK, 1 is a warning, and 2 is critical.",
    "unit_desired_started": "Whether the desired state of a unit is started.",
    "unit_state": "The state of an instance of a unit that is not inactive.",
    "unit_failures": "The fail count of a unit on a node.",
    "unit_last_success_timestamp_seconds": "When a job has last succeeded on any node.",
    "ticket_state": "The state of a ticket in this cluster.",
    "ticket_holder": "The site that holds a shared ticket.",
    "site_reachable": "Whether this cluster reaches a site.",
}

Sample = tuple[str, dict[str, str], float | None]
"""A key of HELP, the labels, and the value."""


class Scrape(CollectorRegistry):
    """The metrics of a single reply, for the encoders of prometheus_client."""

    def __init__(self, reply: Metrics | None) -> None:
        """None stands for an agent that has not answered. Raises BadReplyError."""
        super().__init__()
        self._families: dict[str, Metric] = {}
        self._add("up", {}, reply is not None)
        if reply is None:
            return
        for sample in (*_of_node(reply), *(_of_cluster(reply) if reply["is_current"] else ())):
            self._add(*sample)
        try:
            self._add_histogram("commit_duration_seconds", reply["commits"])
        except ValueError:  # the counts do not match the buckets
            raise BadReplyError(BAD_REPLY) from None

    def collect(self) -> Iterator[Metric]:
        """Yield the families that have samples."""
        yield from self._families.values()

    def _add(self, name: str, labels: dict[str, str], value: float | None) -> None:
        if value is None:
            return
        if name not in self._families:
            kind = "counter" if name.endswith("_total") else "gauge"
            self._families[name] = Metric(PREFIX + name.removesuffix("_total"), HELP[name], kind)
        self._families[name].add_sample(PREFIX + name, labels, float(value))

    def _add_histogram(self, name: str, data: CommitLatency) -> None:
        bounds = [*(str(_seconds(usec)) for usec in data["bounds_usec"]), "+Inf"]
        buckets = list(zip(bounds, accumulate(data["counts"]), strict=True))
        total = _seconds(data["sum_usec"])
        self._families[name] = HistogramMetricFamily(PREFIX + name, HELP[name], buckets, total)


def _seconds(usec: int | None) -> float | None:
    return None if usec is None else usec / USEC_PER_SEC


def _of_node(reply: Metrics) -> Iterator[Sample]:
    """Yield what a node knows also without a quorum."""
    names = {"node": reply["node"], "cluster_name": reply["cluster"]}
    yield "agent_info", names | {"version": reply["version"], "log": reply["log"]}, 1
    if reply["is_current"] or not reply["quorate"]:  # otherwise the problems are those of an old state
        yield "health", {}, worst(list_problems(reply))
    yield "quorate", {}, reply["quorate"]
    yield "state_current", {}, reply["is_current"]
    yield "is_leader", {}, reply["is_leading"] and reply["quorate"]
    yield "votes", {}, reply["quorum"]["votes"]
    yield "votes_expected", {}, reply["quorum"]["expected_votes"]
    yield "votes_required", {}, reply["quorum"]["quorum"]
    yield "log_term", {}, reply["term"]
    yield "log_applied_index", {}, reply["applied_index"]
    yield "lease_age_seconds", {}, _seconds(reply["lease_age_usec"])
    yield "lease_stop_age_seconds", {}, _seconds(reply["lease_stop_age_usec"])
    yield "watchdog_state", {"state": reply["watchdog"]}, 1
    yield "certificate_expiry_timestamp_seconds", {}, _seconds(reply["certificate_expires"])
    for node in reply["nodes"]:
        for number, link in enumerate(node["links"]):
            yield "link_state", {"state": link["state"], "node": node["name"], "link": str(number)}, 1
    for fencing in reply["fencings"]:
        yield "fencings_total", {"node": fencing["node"], "proof": fencing["proof"]}, fencing["count"]


def _of_cluster(reply: Metrics) -> Iterator[Sample]:
    yield "paused", {}, reply["paused"]
    yield "tolerated_voter_losses", {}, reply["quorum"]["losses_at_once"]
    for kind, count in Counter(row["kind"] for row in reply["alarms"] if not row["acknowledged"]).items():
        yield "alarms", {"kind": kind}, count
    for node in reply["nodes"]:
        yield "node_state", {"role": node["role"], "state": node["state"], "node": node["name"]}, 1
    for row in reply["units"]:
        unit = {"unit": row["unit"]}
        yield "unit_health", unit, health_of(row)
        yield "unit_desired_started", unit, row["desired"] == "started"
        for instance in row["instances"]:
            yield "unit_state", {"node": instance["node"], "state": instance["state"], **unit}, 1
    for failed in reply["fail_counts"]:
        yield "unit_failures", {"unit": failed["unit"], "node": failed["node"]}, failed["count"]
    for job in reply.get("successes", ()):
        yield "unit_last_success_timestamp_seconds", {"unit": job["unit"]}, job["at_usec"] / USEC_PER_SEC
    for ticket in reply["tickets"]:
        yield "ticket_state", {"ticket": ticket["ticket"], "state": ticket["state"]}, 1
        if is_shared(ticket) and ticket["current"] and ticket["holder"]:
            yield "ticket_holder", {"ticket": ticket["ticket"], "site": ticket["holder"]}, 1
    for site in reply["sites"]:
        yield "site_reachable", {"site": site["site"]}, site["reachable"]
