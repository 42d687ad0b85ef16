# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the same units under Synod or Pacemaker, and measures queries. Times are in seconds."""

import contextlib
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from typing import Final

from harness.cluster import NODES, Cluster, join_all
from harness.pacemaker import reset_pacemaker, start_pacemaker
from harness.witness.outside import fetch
from synod.base.errors import SynodError

GROUP: Final = 50
"""Under Synod, the first of so many units requires the others, so that few requests start all units."""
EXPORTER_PORT: Final = 8479
POLL_SEC: Final = 0.005
"""The resolution of the times of renewals."""

_UNIT: Final = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
_TIMED: Final = 'begun=$EPOCHREALTIME; "$@" && echo $begun $EPOCHREALTIME'


def _units(count: int) -> dict[str, str]:
    return {f"load{number}.service": _UNIT for number in range(count)}


def replace_pacemaker(cluster: Cluster) -> None:
    """Stop Pacemaker and its units, and form a cluster of Synod with the default settings."""
    reset_pacemaker(cluster)
    cluster.everywhere("systemctl", "stop", "pcsd*.service", "load*.service")
    join_all(cluster, is_fast=False)


def run_under_synod(cluster: Cluster, count: int) -> None:
    """Bring a formed cluster up to ``count`` active units."""
    print(f"starting {count} units under Synod", flush=True)
    files = {name: f"{text}[X-Synod]\n" for name, text in _units(count).items()}
    names = list(files)
    for first in range(0, count, GROUP):
        files[names[first]] += f"Requires={' '.join(names[first + 1 : first + GROUP])}\n"
    cluster.place(files)
    for name in names[::GROUP]:
        cluster.ok(NODES[0], "synodctl", "start", "--wait", name)

    def active() -> int:
        return sum(one["state"] == "active" for row in cluster.rows().values() for one in row["instances"])

    cluster.wait(lambda: active() == count, f"Synod runs {count} units", poll=1)


def run_under_pacemaker(cluster: Cluster, count: int) -> None:
    """Form a cluster with ``count`` started resources. They have no monitors, which would load the nodes."""

    def shown() -> str:
        return cluster.run(NODES[0], "crm_mon", "-1").stdout

    print(f"starting {count} units under Pacemaker", flush=True)
    cluster.write_units(_units(count))
    # Pacemaker needs minutes to start 100 units. So start them first; its probes then find them active.
    for index, name in enumerate(_units(count)):
        cluster.ok(NODES[index % len(NODES)], "systemctl", "start", name)
    start_pacemaker(cluster)
    cluster.wait(lambda: f"Online: [ {' '.join(NODES)} ]" in shown(), "all nodes are online", poll=1)
    resources = "".join(f'<primitive id="{name}" class="systemd" type="{name}"/>' for name in _units(count))
    cluster.ok(NODES[0], "crm_attribute", "--name=stonith-enabled", "--update=false")
    cluster.ok(NODES[0], "crm_attribute", "--type=rsc_defaults", "--name=resource-stickiness", "--update=50")
    replace = ("cibadmin", "--replace", "--scope=resources", "--xml-pipe")
    cluster.ok(NODES[0], *replace, stdin=f"<resources>{resources}</resources>")
    cluster.wait(lambda: shown().count("Started node") == count, f"Pacemaker runs {count} units", poll=2)
    cluster.ok(NODES[0], "crm_resource", "--wait")


def time_command(cluster: Cluster, node: str, line: str) -> float:
    """Return the time of a command, as a shell on the node sees it. The command must list the units."""
    printed = cluster.ok(node, "bash", "-c", _TIMED, "bash", *line.split())
    if "load0.service" not in printed:
        raise SynodError(f"{node}: '{line}' has not listed the units")
    begun, ended = map(float, printed.split()[-2:])
    return ended - begun


def time_scrape(cluster: Cluster, node: str, count: int) -> float:
    """Return the time of a scrape from outside the nodes. It must show ``count`` active units."""
    url, begun = f"http://{cluster.lab.state.address(node)}:{EXPORTER_PORT}/metrics", time.monotonic()
    try:
        text = fetch(cluster.lab, url)
    except OSError as error:
        raise SynodError(f"cannot scrape {node}: {error}") from error
    seconds = time.monotonic() - begun
    if (found := text.count('state="active"')) != count:
        raise SynodError(f"the metrics of {node} show {found} of {count} active units")
    return seconds


def longest_renewal_interval(cluster: Cluster, action: Callable[[], object], seconds: float) -> float:
    """Repeat an action for some time, and return the longest time for which a node renewed no lease.

    Each renewal changes the watchdog's deadline. Reading that file costs the agents nothing.
    """
    files = [cluster.path(node, "/run/synod/watchdog-deadline") for node in NODES]
    first_seen: list[dict[str, float]] = [{} for _ in files]
    is_over = threading.Event()

    def watch() -> None:
        while not is_over.wait(POLL_SEC):
            for file, times in zip(files, first_seen, strict=True):
                with contextlib.suppress(FileNotFoundError):  # a disarmed watchdog counts as no renewal
                    times.setdefault(file.read_text(), time.monotonic())

    begun = time.monotonic()
    with ThreadPoolExecutor() as pool:
        watching = pool.submit(watch)
        try:
            while time.monotonic() < begun + seconds:
                action()
        finally:
            is_over.set()
        watching.result()
    ended = time.monotonic()
    return max(b - a for times in first_seen for a, b in pairwise([begun, *times.values(), ended]))
