# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the HealthCheck= of a unit at intervals, in synod-health@.service.

The monitor counts consecutive failures, and the agent decides how to react. Once the threshold is reached,
every failure is reported. So a lost or ignored report does no harm, and the agent need not keep results.
While the agent waits for the first success, the check runs in quick succession, and fails only at a limit.
A NodeCheck= also runs at once, and reports each success from the number that it needs in a row.

The monitor asks the agent for the settings before each check, so that a daemon-reload takes effect without a
restart. It runs no check while the agent does not reply. The same request says why the command cannot be
executed, if so. That is no failure of the unit, which a mistyped command would stop on every node in turn.
"""

from typing import TYPE_CHECKING, Final, NoReturn, cast

from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC, Usec, format_span
from synod.early.agent_call import call, report_failed_check
from synod.early.programs import absence
from synod.monitor.stub import Ended, Stub, now

if TYPE_CHECKING:
    from synod.api.replies import HealthCheck

AGENT_SEC: Final = 15
"""Longer than systemd needs to restart a hung agent."""
RETRY_USEC: Final = 2 * USEC_PER_SEC
"""The retry interval while the agent returns no settings."""
PAUSE_USEC_MIN: Final = 50 * USEC_PER_MSEC
"""The shortest pause between two checks of a starting unit. It grows to a second."""


def fetch_settings(unit: str, error: str = "") -> "HealthCheck | None":
    """Report why the command cannot run. Return the check, or None without one or without a reply."""
    has_succeeded, data = call(
        "health-check", {"unit": unit} | ({"error": error} if error else {}), AGENT_SEC
    )
    return cast("HealthCheck | None", data) if has_succeeded else None


def serve(stub: Stub, unit: str) -> NoReturn:
    """Check a unit until GoneError is raised."""
    failures, successes, logged, is_first = 0, 0, "", True
    settings = fetch_settings(unit)
    error = absence(settings["argv"][0]) if settings else ""  # the first check may be minutes away
    while True:
        if error != logged:
            stub.log(f"<3>{unit} is not checked: {error}" if error else f"<5>{unit} is checked again.")
            settings = fetch_settings(unit, logged := error)
        if settings and "start_usec" in settings:
            settings = _await_start(stub, unit, settings)
        stub.rest()
        if not (is_first and settings and "rise" in settings):
            stub.receive(now() + (settings["interval_usec"] if settings else RETRY_USEC))
        is_first = False
        previous, settings = settings, fetch_settings(unit, error)
        if not settings or settings != previous or (ended := _run(stub, unit, settings)) is None:
            failures = successes = 0
        elif ended.error:
            failures, successes, error = 0, 0, _error(settings, ended)
        else:
            failures, error = _count(stub, unit, settings, ended, failures), ""
            successes = 0 if failures else successes + 1
            _report(unit, settings, ended, failures, successes)
            if successes == 1:
                call("health-check-passed", {"unit": unit}, AGENT_SEC)


def _await_start(stub: Stub, unit: str, settings: "HealthCheck | None") -> "HealthCheck | None":
    """Check a unit for as long as the agent waits for its first success, and return the later settings."""
    begun, logged = now(), ""
    while settings and "start_usec" in settings:
        ended, error, limit = _run(stub, unit, settings), "", settings["start_usec"]
        if ended is None or ended.error:
            error = _error(settings, ended) if ended else ""
        elif ended.code == 0:
            call("health-check-passed", {"unit": unit}, AGENT_SEC)
        elif (waited := now() - begun) >= min(limit, settings["interval_usec"]):
            when = f"within {format_span(Usec(limit))}" if waited >= limit else "yet"
            reason = f"not passed {when}: {_reason(settings, ended)}"
            if logged != (logged := when):
                stub.log(ended.text.rstrip())
                stub.log(f"<4>The health check of {unit} has {reason}")
            if waited >= limit:
                report_failed_check(unit, reason, AGENT_SEC)  # without the output, which may hold a password
        if not (error or (ended and ended.code == 0)):
            stub.receive(now() + min(max((now() - begun) // 4, PAUSE_USEC_MIN), USEC_PER_SEC))
        settings = fetch_settings(unit, error)
    return settings


def _error(settings: "HealthCheck", ended: Ended) -> str:
    program = settings["argv"][0]
    return absence(program) or f"cannot execute {program}: {ended.error}"


def _run(stub: Stub, unit: str, settings: "HealthCheck") -> Ended | None:
    """Return None if the stub was frozen, because the timeout then says nothing about the unit."""
    stub.run(settings["argv"], settings["timeout_usec"])
    own_unit = f"synod-health@{unit}.service"
    words, was_silent = stub.receive_or_kill(now() + settings["timeout_usec"], unit, own_unit)
    return None if was_silent else Ended.parse(words)


def _count(stub: Stub, unit: str, settings: "HealthCheck", ended: Ended, failures: int) -> int:
    """Log a result, and return the new number of consecutive failures."""
    if ended.code == 0:
        if failures:
            stub.log(f"<5>The health check of {unit} succeeds again.")
        return 0
    failures, reason = failures + 1, _reason(settings, ended)
    if failures <= settings["threshold"]:
        stub.log(ended.text.rstrip())
        stub.log(f"<4>The health check of {unit} failed ({failures} of {settings['threshold']}): {reason}")
    return failures


def _report(unit: str, settings: "HealthCheck", ended: Ended, failures: int, successes: int) -> None:
    """Tell the agent of a result that has come often enough in a row."""
    has_failed = failures >= settings["threshold"]
    if "rise" in settings:
        if has_failed or successes >= settings["rise"]:
            call("node-checked", {"unit": unit, "has_passed": not has_failed}, AGENT_SEC)
    elif has_failed:
        report_failed_check(unit, _reason(settings, ended), AGENT_SEC)


def _reason(settings: "HealthCheck", ended: Ended) -> str:
    if ended.code is None:
        return f"timeout after {settings['timeout_usec'] / USEC_PER_SEC:g}s"
    return f"exit status {ended.code}" if ended.code > 0 else f"signal {-ended.code}"
