# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent starts the check of an active unit. The message bus is real, and PID 1 is a fake."""

from pathlib import Path

from synod.agent.local.health import HealthChecks
from synod.base.ids import UnitName
from synod.config.load import LoadedUnit, parse_unit
from tests.host.systemd.conftest import (  # noqa: F401
    call_timeout_usec,
    connect,
    daemon,
    eventually,
    manager,
    recorder,
    systemd,
)

DB, CHECK = UnitName("db.service"), "synod-health@db.service.service"


def loaded(directory: Path, command: str = "/bin/true") -> dict[UnitName, LoadedUnit]:
    (directory / DB).write_text(f"[X-Synod]\nHealthCheck={command}\n")
    return {DB: parse_unit(directory / DB, [])}


async def test_a_password_reaches_the_check_but_not_the_log(manager, tmp_path):  # noqa: F811
    units, checks = loaded(tmp_path, "/bin/true --password=canary"), HealthChecks(manager)
    checks.load(units)
    assert (await checks.settings(DB, is_starting=False))["argv"] == ["/bin/true", "--password=canary"]
    assert "canary" not in repr(units[DB].annotation.spec)


async def test_a_refused_start_of_a_check_is_repeated(systemd, manager, eventually, caplog, tmp_path):  # noqa: F811
    systemd.add(DB, active="active", sub="running")
    check = systemd.add(CHECK)
    manager.watch(DB)
    await eventually(lambda: manager.last_state(DB))
    systemd.errors["StartUnit"] = "org.freedesktop.DBus.Error.LimitsExceeded"
    checks = HealthChecks(manager)
    checks.load(loaded(tmp_path))
    await eventually(lambda: systemd.count("StartUnit") == 2)
    assert check.active == "inactive"
    systemd.errors.clear()
    await eventually(lambda: check.active == "active")
    assert caplog.text.count("Cannot start the health check") == 1


async def test_a_check_that_starts_after_its_units_stop_is_stopped(systemd, manager, eventually, tmp_path):  # noqa: F811
    unit = systemd.add(DB, active="active", sub="running")
    check = systemd.add(CHECK)
    manager.watch(DB)
    await eventually(lambda: manager.last_state(DB))
    unit.active, unit.sub = "inactive", "dead"  # its signal has yet to arrive
    HealthChecks(manager).load(loaded(tmp_path))
    await eventually(lambda: systemd.count("StopUnit") and check.active == "inactive")
