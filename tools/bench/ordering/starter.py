# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs inside a node: ``python3 starter.py UNIT`` starts a unit and prints how many seconds that took.

Only the run time of systemctl(1) is measured. The exit status is that of systemctl, and is also nonzero if
the unit is not active after a successful start.
"""

import os
import subprocess
import sys
import time

SYSTEMCTL = "/usr/bin/systemctl"


def main(unit: str) -> int:
    """Start one unit."""
    begin = time.monotonic()
    pid = os.posix_spawn(SYSTEMCTL, [SYSTEMCTL, "start", unit], {})
    _, status = os.waitpid(pid, 0)
    seconds = time.monotonic() - begin
    if status:
        return os.waitstatus_to_exitcode(status)
    print(seconds)
    return subprocess.run([SYSTEMCTL, "is-active", "--quiet", unit], check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
