# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads what Synod's services, and PID 1 about given units, have written to this machine's journal.

The output of the units themselves and of resource agents is left out, because it may contain secrets.
Source: journalctl(1), systemd.journal-fields(7).
"""

import subprocess
from collections.abc import Sequence
from typing import Final

from synod.base.errors import SynodError, TimedOutError
from synod.base.usec import USEC_PER_SEC

ENTRIES_MAX: Final = 20_000
"""Only the newest entries are read, because the size of a reply to another node is limited."""
READ_SEC: Final = 20.0
SERVICES: Final = (
    "synod.service",
    "synod-bus.service",
    "synod-drain.service",
    "synod-fenced.service",
    "synod-groups.service",
    "synod-watchdog.service",
)
_QUOTES_A_FILE: Final = b'"CONFIG_FILE"'
"""PID 1's complaints about a line of a unit file have this field, and may repeat the line."""


def read_entries(since: int, until: int, units: Sequence[str]) -> bytes:
    """Return a line of JSON for each entry, the oldest first. Blocks, and raises SynodError.

    The times are microseconds since 1970, and are rounded outwards to seconds; 0 means no limit.
    """
    # In reverse order, --lines counts from the end of the period.
    argv = ["journalctl", "--quiet", "--output=json", "--reverse", f"--lines={ENTRIES_MAX}"]
    argv += [f"--since=@{since // USEC_PER_SEC}"] if since else []
    argv += [f"--until=@{until // USEC_PER_SEC + 1}"] if until else []
    argv += [*(f"_SYSTEMD_UNIT={name}" for name in SERVICES), "+", "_PID=1"]
    lines = run_at_low_priority([*argv, *(f"UNIT={name}" for name in (*SERVICES, *units))], READ_SEC)
    return b"".join(line for line in reversed(lines.splitlines(keepends=True)) if _QUOTES_A_FILE not in line)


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
