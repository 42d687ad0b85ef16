# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-status``: the times of status, of a scrape and of simulate, and their effect on leases.

Prints a table and, as the last line, one JSON object, whose ratios are above 1 where Synod is faster. The
exit status is 0, also if a target is missed, or as in synodctl(1) after a failure.
"""

import argparse
import sys
import time
from collections.abc import Iterator, Sequence
from statistics import median
from typing import Final

from bench.status import simulation, systems
from harness import command, peers
from harness.cluster import NODES, Cluster, boot
from harness.packages import PACEMAKER_AND_PCS
from harness.results import Measure, last_line, table
from synod.bus.cache import REPLY_SEC

STATUS: Final = Measure(name="status", text="synodctl status", unit="s", goal="< 0.5")
SCRAPE: Final = Measure(name="scrape", text="scrape of the exporter", unit="s", goal="< 0.5")
LEASE: Final = Measure(name="lease", text="delay of a renewal by queries", unit="s", goal="< 0.1")
VS_PCS: Final = Measure(name="status_vs_pcs", text="pcs status / synodctl status", unit="", goal=">= 3")
SIMULATION: Final = Measure(name="simulation", text="simulate --each-failure", unit="s", goal="< 20")
KEYS: Final = (STATUS, SCRAPE, LEASE, VS_PCS, SIMULATION)

IDLE: Final = Measure(name="renewal_idle", text="longest renewal interval, idle", unit="s")
BUSY: Final = Measure(name="renewal_queried", text="longest renewal interval, with queries", unit="s")
SYNODCTL: Final = Measure(name="compared_synodctl", text="synodctl status", unit="s")
CRM_MON: Final = Measure(name="compared_crm_mon", text="crm_mon -1", unit="s")
PCS: Final = Measure(name="compared_pcs", text="pcs status", unit="s")
VS_CRM_MON: Final = Measure(name="status_vs_crm_mon", text="crm_mon -1 / synodctl status", unit="")

COMPARED_UNITS: Final = 100
LIMIT_SEC: Final = 900.0
LEASE_ROUND_SEC: Final = 2.0
"""For how long each round extends the observation of the leases: four renewals of each node."""

_NOTES: Final = """\
The times of commands and scrapes are medians over three nodes, after a first run on each. Each scrape
reaches the agent. For the lease, status and scrapes alternate on the leader without a pause; a renewal is
due every 0.5 s. synodctl status checks all units but lists 20, and Pacemaker's programs list all. Only one
system runs at a time. All nodes share the processors of one computer."""

Figure = tuple[Measure, int, float]
"""A measure, the number of units, and the value."""


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser(
        "bench-status", "How fast a cluster is shown.", "bench", release=peers.RELEASE
    )
    parser.add_argument("--keys", default="", help=f"some of {','.join(key.name for key in KEYS)}")
    parser.add_argument("--units", type=command.positive, default=1000, help="active units (default: 1000)")
    parser.add_argument("--rounds", type=command.positive, default=5, help="runs on each node (default: 5)")
    return command.run(parser, _report)


def _report(options: argparse.Namespace) -> int:
    rows, figures, ratios = [], dict[str, float](), dict[str, float]()
    for measure, units, value in _measure(options, command.select(KEYS, options.keys, "key")):
        print(f"{measure.name}: {value:.3f} {measure.unit}", flush=True)
        rows.append((measure.name, measure.text, units, value, measure.unit, measure.goal))
        (figures if measure.unit else ratios)[measure.name] = round(value, 3)
    print("", *table(("key", "", "units:d", "value:.3f", "", "goal"), rows), "", _NOTES, sep="\n")
    print(last_line("status", {"units": options.units, **figures}, ratios), flush=True)
    return 0


def _measure(options: argparse.Namespace, keys: Sequence[Measure]) -> Iterator[Figure]:
    if set(keys) != {SIMULATION}:
        with boot("bst", release=options.release, deb=options.deb, packages=PACEMAKER_AND_PCS) as cluster:
            cluster.command_sec = cluster.ask_sec = cluster.wait_sec = LIMIT_SEC
            if VS_PCS in keys:
                peers.announce(options.release, PACEMAKER_AND_PCS, "pacemaker", "pcs")
                yield from _compare(cluster, min(options.units, COMPARED_UNITS), options.rounds)
            else:
                systems.replace_pacemaker(cluster)
            if {STATUS, SCRAPE, LEASE} & set(keys):
                systems.run_under_synod(cluster, options.units)
                yield from _measure_queries(cluster, keys, options.units, options.rounds)
    if SIMULATION in keys:
        yield SIMULATION, simulation.APPLICATIONS * len(simulation.UNITS), simulation.measure()


def _median_time(cluster: Cluster, measure: Measure, rounds: int) -> float:
    times = [systems.time_command(cluster, node, measure.text) for node in NODES * (1 + rounds)]
    return median(times[len(NODES) :])


def _measure_queries(cluster: Cluster, keys: Sequence[Measure], units: int, rounds: int) -> Iterator[Figure]:
    def scrape_all() -> list[float]:
        time.sleep(REPLY_SEC)  # the bus service would reuse its last reply
        return [systems.time_scrape(cluster, node, units) for node in NODES]

    def query_leader() -> None:
        systems.time_command(cluster, leader, STATUS.text)
        systems.time_scrape(cluster, leader, units)

    leader, seconds = cluster.leader(), rounds * LEASE_ROUND_SEC
    if STATUS in keys:
        yield STATUS, units, _median_time(cluster, STATUS, rounds)
    if LEASE in keys:  # before the start of the bus service, which queries the agent too
        idle = systems.longest_renewal_interval(cluster, lambda: time.sleep(seconds), seconds)
    cluster.everywhere("systemctl", "start", "synod-exporter.service", "synod-bus.service")
    scrape_all()
    if SCRAPE in keys:
        yield SCRAPE, units, median(value for _ in range(rounds) for value in scrape_all())
    if LEASE in keys:
        busy = systems.longest_renewal_interval(cluster, query_leader, seconds)
        yield from ((IDLE, units, idle), (BUSY, units, busy), (LEASE, units, max(busy - idle, 0)))


def _compare(cluster: Cluster, units: int, rounds: int) -> Iterator[Figure]:
    systems.run_under_pacemaker(cluster, units)
    crm_mon, pcs = _median_time(cluster, CRM_MON, rounds), _median_time(cluster, PCS, rounds)
    yield from ((CRM_MON, units, crm_mon), (PCS, units, pcs))
    systems.replace_pacemaker(cluster)
    systems.run_under_synod(cluster, units)
    ours = _median_time(cluster, SYNODCTL, rounds)
    yield from ((SYNODCTL, units, ours), (VS_CRM_MON, units, crm_mon / ours), (VS_PCS, units, pcs / ours))


if __name__ == "__main__":
    sys.exit(main())
