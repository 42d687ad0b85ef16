# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads this machine's journal: what Synod and PID 1 have written, or all entries of one unit.

The output of units and of resource agents may contain secrets, so only read_unit_log() returns it.
Source: journalctl(1), systemd.journal-fields(7).
"""

import json
import subprocess
from collections.abc import Sequence
from typing import Final

from synod.base.errors import SynodError, TimedOutError
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC
from synod.model.unit_state import health_check_of

ENTRIES_MAX: Final = 20_000
"""Only the newest entries are read, because the size of a reply to another node is limited."""
READ_SEC: Final = 20.0
SERVICES: Final = (
    "synod.service",
    "synod-bus.service",
    "synod-shutdown.service",
    "synod-fenced.service",
    "synod-groups.service",
    "synod-watchdog.service",
)
_QUOTES_A_FILE: Final = b'"CONFIG_FILE"'
"""PID 1's complaints about a line of a unit file have this field, and may repeat the line."""
_EXPLAINED_BY_KERNEL: Final = (".mount", ".swap")
"""mount(2) and swapon(2) return only an error number. The kernel logs the reason, and names no unit."""
_KERNEL_LINES: Final = 5
_KERNEL_DELAY_USEC: Final = USEC_PER_SEC // 2
"""journald dates an entry when it reads it, and it may read the kernel's after that of PID 1."""
_UNIT_LOG_FIELDS: Final = (
    "MESSAGE",
    "MESSAGE_ID",
    "PRIORITY",
    "SYSLOG_IDENTIFIER",
    "_COMM",
    "_PID",
    "_SYSTEMD_INVOCATION_ID",
    "INVOCATION_ID",
    "EXIT_STATUS",
    "UNIT_RESULT",
    "UNIT",
    "_SYSTEMD_UNIT",
)


def read_entries(since: int, until: int, units: Sequence[str]) -> bytes:
    """Return a line of JSON for each entry, the oldest first. Blocks, and raises SynodError.

    The times are microseconds since 1970, and are rounded outwards to seconds; 0 means no limit.
    """
    # In reverse order, --lines counts from the end of the period.
    argv = ["journalctl", "--quiet", "--output=json", "--reverse", f"--lines={ENTRIES_MAX}"]
    argv += _period(since, until)
    argv += [*(f"_SYSTEMD_UNIT={name}" for name in SERVICES), "+", "_PID=1"]
    lines = run_at_low_priority([*argv, *(f"UNIT={name}" for name in (*SERVICES, *units))], READ_SEC)
    return b"".join(line for line in reversed(lines.splitlines(keepends=True)) if _QUOTES_A_FILE not in line)


def read_unit_log(unit: str, since: int, until: int, lines: int, cursor: str) -> bytes:
    """Return the entries of ``journalctl --unit`` as read_entries() does. Blocks, and raises SynodError.

    They include those of the unit's health check, and the kernel's errors during the last failure of a mount
    or a swap.
    These are the last ``lines`` of the period or, with a cursor, the first ones from that entry on.
    A field of more than 4,096 bytes is null.
    """
    argv = [f"--unit={unit}", f"--unit={health_check_of(UnitName(unit))}", f"--lines={lines}"]
    if cursor:
        found = _read_log([*argv, f"--cursor={cursor}"])
    else:
        found = _read_log([*argv, "--reverse", *_period(since, until)])[::-1]
    return b"".join(_with_kernel_errors(found) if unit.endswith(_EXPLAINED_BY_KERNEL) else found)


def _read_log(options: Sequence[str]) -> list[bytes]:
    argv = ["journalctl", "--quiet", "--output=json", f"--output-fields={','.join(_UNIT_LOG_FIELDS)}"]
    return run_at_low_priority([*argv, *options], READ_SEC).splitlines(keepends=True)


def _with_kernel_errors(lines: list[bytes]) -> list[bytes]:
    """Insert the kernel's last errors and warnings during the last failed run, before that run's result."""
    entries = [json.loads(line) for line in lines]
    runs = [one.get("INVOCATION_ID") if one.get("_PID") == "1" else None for one in entries]
    failed = [place for place, one in enumerate(entries) if runs[place] and "UNIT_RESULT" in one]
    if not failed:
        return lines
    # A start that the start limit refuses repeats the result of the same run.
    begin = runs.index(runs[failed[-1]])
    end = next(place for place in failed if place >= begin)
    if begin == end:  # the cursor is at the result, so the caller has the errors already
        return lines
    since, until = (int(entries[place]["__REALTIME_TIMESTAMP"]) for place in (begin, end))
    period = [f"--since=@{since}us", f"--until=@{until + _KERNEL_DELAY_USEC}us"]
    errors = _read_log(
        [*period, "--reverse", f"--lines={_KERNEL_LINES}", "--priority=4", "_TRANSPORT=kernel"]
    )
    return [*lines[:end], *reversed(errors), *lines[end:]]


def _period(since: int, until: int) -> list[str]:
    begin = [f"--since=@{since // USEC_PER_SEC}"] if since else []
    return [*begin, f"--until=@{until // USEC_PER_SEC + 1}"] if until else begin


def run_at_low_priority(argv: Sequence[str], timeout_sec: float) -> bytes:
    """Return the output of a program, whose nice value is 15 even if ours is -15. Raises SynodError."""
    try:
        done = subprocess.run(
            ("nice", "-n", "30", *argv),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout_sec,
            check=False,
            start_new_session=True,
        )
    except subprocess.TimeoutExpired:
        raise TimedOutError(f"{argv[0]} has not finished within {timeout_sec:g}s") from None
    except OSError as error:
        raise SynodError(f"cannot run {argv[0]}: {error.strerror}") from None
    if done.returncode:
        raise SynodError(f"{argv[0]} failed: {done.stderr.decode(errors='replace').strip()[-200:]}")
    return done.stdout
