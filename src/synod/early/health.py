# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the HealthCheck= of a unit at intervals: the program of synod-health@.service.

    synod-health UNIT

This program counts consecutive failures, and the agent decides how to react. Once the threshold is reached,
every failure is reported. So a lost or ignored report does no harm, and the agent need not keep results.

The program asks the agent for the settings before each check, so that a daemon-reload takes effect without a
restart. It runs no check while the agent does not reply. The same request says why the command cannot be
executed, if so. That is no failure of the unit, which a mistyped command would stop on every node in turn.
"""

import contextlib
import os
import select
import signal
import sys
import time
from typing import TYPE_CHECKING, cast

from synod.early.agent_call import call, report_failed_check
from synod.early.programs import absence

if TYPE_CHECKING:
    from synod.api.replies import HealthCheck

# Longer than systemd needs to restart a hung agent.
AGENT_SEC = 15
# The retry interval while the agent returns no settings.
RETRY_SEC = 2
# How much of the end of a failed command's output is logged.
OUTPUT_BYTES_MAX = 2048


def fetch_settings(unit: str, error: str = "") -> "HealthCheck | None":
    """Report why the command cannot run. Return the check, or None without one or without a reply."""
    has_succeeded, data = call(
        "health-check", {"unit": unit} | ({"error": error} if error else {}), AGENT_SEC
    )
    return cast("HealthCheck | None", data) if has_succeeded else None


def run(argv: list[str], timeout_sec: float) -> tuple[str, str]:
    """Run a command; return (reason for its failure or "", output). Raises OSError if it cannot start."""
    # A pipe would never reach EOF if the command left a background process behind.
    with open(os.memfd_create("output"), "rb") as output:
        actions = [(os.POSIX_SPAWN_DUP2, output.fileno(), fd) for fd in (1, 2)]
        pid = os.posix_spawnp(
            argv[0], argv, os.environ, file_actions=actions, setsid=True, setsigdef=[signal.SIGPIPE]
        )
        process = os.pidfd_open(pid)
        has_ended = select.select([process], [], [], timeout_sec)[0]
        os.close(process)
        os.killpg(pid, signal.SIGKILL)
        output.seek(max(output.seek(0, os.SEEK_END) - OUTPUT_BYTES_MAX, 0))
        text = output.read().decode(errors="replace")
    if not has_ended:
        # Do not wait for it: a process that waits for a broken disk survives SIGKILL.
        return f"timeout after {timeout_sec:g}s", text
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return "" if code == 0 else f"exit status {code}" if code > 0 else f"signal {-code}", text


def reap() -> None:
    """Collect the commands that were killed after their timeout."""
    with contextlib.suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def check(unit: str, settings: "HealthCheck", failures: int) -> int:
    """Run one check, and return the new number of consecutive failures. Raises OSError like run()."""
    reason, output = run(settings["argv"], settings["timeout_usec"] / 1e6)
    if not reason:
        if failures:
            print(f"<5>The health check of {unit} succeeds again.")
        return 0
    failures += 1
    if failures <= settings["threshold"]:
        print(output.rstrip())
        print(f"<4>The health check of {unit} failed ({failures} of {settings['threshold']}): {reason}")
    if failures >= settings["threshold"]:
        report_failed_check(unit, reason, AGENT_SEC)
    return failures


def main(arguments: list[str]) -> int:
    """Run the program, and return its exit status."""
    if len(arguments) != 2:
        print("usage: synod-health UNIT", file=sys.stderr)
        return 2
    unit, failures, logged = arguments[1], 0, ""
    settings = fetch_settings(unit)
    error = absence(settings["argv"][0]) if settings else ""  # the first check may be minutes away
    while True:
        if error != logged:
            print(f"<3>{unit} is not checked: {error}" if error else f"<5>{unit} is checked again.")
            fetch_settings(unit, logged := error)
        time.sleep(settings["interval_usec"] / 1e6 if settings else RETRY_SEC)
        reap()
        # An agent of version 0.1 refuses a request with an error.
        previous, settings = settings, (error and fetch_settings(unit, error)) or fetch_settings(unit)
        if not settings or settings != previous:
            failures = 0
            continue
        try:
            failures, error = check(unit, settings, failures), ""
        except OSError as cause:
            program = settings["argv"][0]
            failures, error = 0, absence(program) or f"cannot execute {program}: {cause.strerror}"
