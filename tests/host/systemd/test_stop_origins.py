# SPDX-License-Identifier: LGPL-2.1-or-later
"""The origin of a stop whose signals the agent has missed. tests/nodes/jobs has the real systemd."""

import json
from collections import defaultdict
from pathlib import Path
from typing import Any

import pytest

from synod.host.systemd.job_history import JobHistory
from synod.host.systemd.job_journal import JobJournal
from synod.host.systemd.stop_origins import find_origin, was_named
from synod.host.systemd.unitstate import ListedUnit

pytestmark = pytest.mark.real_clock

APP, ENGINE, HOLD = "app.service", "engine.service", "synod-hold@app.service.service"
MARKER, JOB, BEGUN = "synod-isolate.service", 50, 1_000_000_000


class StoppedApp:
    """A manager in which app.service has got the stop job JOB at the time BEGUN."""

    def __init__(self, hold: str, *others: tuple[int, str, str]) -> None:
        self.hold, self.others = hold, others
        self.bound: list[str] = []
        self.history = JobHistory()
        self.journal = JobJournal(self.list_jobs)

    async def list_jobs(self) -> list[tuple[int, str, str]]:
        return [(JOB, APP, "stop"), *self.others] if self.hold == "deactivating" else []

    async def list_by_names(self, units: list[str]) -> list[ListedUnit]:
        stopping = {"active_state": "active", "job_id": JOB, "job_type": "stop"}
        down = {"active_state": "inactive", "job_id": 0, "job_type": ""}
        states = {APP: stopping} if await self.list_jobs() else {}
        return [
            ListedUnit(unit=one, load_state="loaded", sub_state="", **states.get(one, down)) for one in units
        ]

    async def properties(self, unit: str) -> dict[str, Any]:
        known = {
            APP: {"Requires": [ENGINE], "BindsTo": self.bound},
            HOLD: {"ActiveState": self.hold, "ActiveEnterTimestamp": 1, "ActiveExitTimestamp": BEGUN},
            "backup.service": {"Conflicts": [APP]},
            "graphical.target": {"AllowIsolate": True},
        }
        return defaultdict(tuple, {"ActiveExitTimestamp": 0, **known.get(unit, {})})


@pytest.mark.parametrize("hold", ["deactivating", "failed", "inactive"])
@pytest.mark.parametrize(
    ("job", "kind"),
    [
        ((JOB - 1, ENGINE, "stop", 5000), "STOPPED"),
        ((JOB - 1, ENGINE, "stop", -500), "STOPPED"),
        ((JOB - 9, MARKER, "start", 5000), "ISOLATED"),
        ((JOB - 9, "backup.service", "start", 5000), "CONFLICTING"),
        ((JOB + 3, ENGINE, "stop", -500), None),  # systemctl stop app engine
        ((JOB - 9, ENGINE, "stop", -60_000_000), None),
        ((JOB - 9, ENGINE, "restart", 5000), None),
        ((JOB - 9, "backup.service", "stop", -500), None),
        ((JOB - 9, MARKER, "start", -5000), None),  # the unit has survived that isolate
        ((JOB - 9, "graphical.target", "start", 5000), None),  # the end of the boot
    ],
)
async def test_the_journal_replaces_the_signals(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hold: str, job: tuple[Any, ...], kind: str | None
) -> None:
    jobs = [job] if hold == "deactivating" else [job, (JOB, APP, "stop", 0)]
    lines = (
        json.dumps(
            {"JOB_ID": str(number), "UNIT": unit, "JOB_TYPE": verb, "__REALTIME_TIMESTAMP": str(BEGUN + at)}
        )
        for number, unit, verb, at in jobs
    )
    program = tmp_path / "journalctl"
    program.write_text("#!/bin/sh\n" + "".join(f"echo '{line}'\n" for line in lines))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    origin = await find_origin(StoppedApp(hold), APP)
    assert (origin and origin.kind.name) == kind


async def test_without_a_journal_only_the_queue_counts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert await find_origin(StoppedApp("deactivating"), APP) is None
    assert (await find_origin(StoppedApp("deactivating", (JOB - 1, ENGINE, "stop")), APP)).source == ENGINE


@pytest.mark.parametrize("cause", ["a user", "the agent", "the stop of a dependency", "the end of a device"])
async def test_only_a_user_names_a_unit_that_the_agent_stops(cause: str) -> None:
    manager = StoppedApp("inactive")
    history = manager.history
    history.requested(APP)
    history.shown(JOB)
    history.added(JOB, APP)
    history.shown(JOB + 1)
    history.added(JOB + 1, HOLD)
    if cause == "the agent":
        history.requested(APP)
    elif cause == "the stop of a dependency":
        history.added(JOB + 2, ENGINE)  # in the same batch
    elif cause == "the end of a device":
        manager.bound = ["dev-sda.device"]
    history.changed(JOB, "waiting")
    assert await was_named(manager, APP, JOB) == (cause == "a user")
