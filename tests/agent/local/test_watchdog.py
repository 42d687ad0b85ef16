# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent judges the watchdog's process by its heartbeat."""

from pathlib import Path

from synod.agent.local.watchdog import MISSES_MAX, WatchdogMonitor
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.protocol.events import Event, WatchdogChecked
from synod.host.paths import Paths
from synod.host.watchdog import WatchdogFiles

RUNS, MISSING = WatchdogChecked(is_running=True), WatchdogChecked(is_running=False)


def reported(root: Path, *ages_sec: int | None) -> list[Event]:
    """Check once for each age of the heartbeat; None stands for a stopped process."""
    paths, events, now = Paths(root=root), list[Event](), Usec(100 * USEC_PER_SEC)
    paths.runtime.mkdir(parents=True)
    monitor = WatchdogMonitor(WatchdogFiles(paths), events.append)
    for age in ages_sec:
        paths.watchdog_heartbeat.write_text("0" if age is None else f"{now - age * USEC_PER_SEC}\n")
        monitor.check(now)
    return events


def test_a_pause_of_the_machine_is_no_failure_of_the_watchdog(tmp_path: Path) -> None:
    assert reported(tmp_path, 0, 10, 0, 10, 0, 10, 0) == [RUNS]


def test_a_frozen_watchdog_is_reported_once_and_so_is_its_return(tmp_path: Path) -> None:
    assert reported(tmp_path, 0, *[2] * 2 * MISSES_MAX, 0) == [RUNS, MISSING, RUNS]


def test_a_watchdog_that_never_ran_is_not_relied_on(tmp_path: Path) -> None:
    assert reported(tmp_path, *[None] * MISSES_MAX) == [MISSING]
