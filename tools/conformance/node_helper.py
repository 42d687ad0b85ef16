# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs inside a node and does many tasks in one call, because each call from outside costs a process.

Reads a JSON list of ``[TASK, ARGUMENTS...]`` from standard input, and writes the results in the same order.
Imports nothing from Synod, and works with every Python that Debian has.
"""

import json
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

WORKERS = 6
CANCEL_SEC = 3.0
"""When a start is cancelled: what waits for nothing has begun by then, and nothing is up yet."""
MESSAGES = {
    "39f53479d3a045ac8e11786248231fbf": "up",
    "9d1aaa27d60140bd96365438aad20286": "down",
    "d9b373ed55a64feb8242e02dbe79a49c": "failed",
    "7b05ebc668384222baa8881179cfda54": "reloaded",
    "0e4284a0caca4bfc81c0bb6786972673": "skipped",
}
"""Messages of systemd (sd-messages.h) -> what they mean."""


def systemctl(*arguments):
    """Run systemctl to its end."""
    return subprocess.run(["systemctl", *arguments], capture_output=True, text=True, check=False)


def show(unit, name):
    """Return a property of a unit."""
    return systemctl("show", "-p", name, "--value", unit).stdout.strip()


def apply(verb, *units):
    """Return when it began, and the exit status."""
    begun = time.time()
    if verb == "kill":
        pid = int(show(units[0], "MainPID") or 0)
        if pid:
            os.kill(pid, signal.SIGKILL)
        return begun, 0 if pid else 1
    if verb == "cancel":
        return begun, cancel(units)
    return begun, systemctl(verb, *units).returncode


def cancel(units):
    """Start units, and cancel the job of the last one, which waits or runs by then."""
    with subprocess.Popen(["systemctl", "start", *units], stderr=subprocess.DEVNULL) as start:
        time.sleep(CANCEL_SEC)
        job = show(units[-1], "Job")
        if job:
            systemctl("cancel", job)
        return start.wait()


def clear(names):
    """Stop units and remove their files."""
    systemctl("stop", *names)
    for name in names:
        Path("/etc/systemd/system", name).unlink()
    systemctl("daemon-reload")
    # OnSuccess= may have started one meanwhile; without its file it would never be heard to be ready.
    systemctl("stop", *names)
    return systemctl("reset-failed").returncode


def states(names):
    """Return the state of each unit, and how many jobs there are."""
    text = systemctl("show", "-p", "Id", "-p", "ActiveState", *names).stdout
    pairs = [dict(line.split("=", 1) for line in block.splitlines()) for block in text.split("\n\n")]
    jobs = systemctl("list-jobs", "--no-legend").stdout.splitlines()
    return {pair["Id"]: pair["ActiveState"] for pair in pairs if pair}, len(jobs)


def journal(since):
    """Return [when, unit, what] for all that systemd said since."""
    fields = "--output-fields=UNIT,MESSAGE_ID,_SOURCE_REALTIME_TIMESTAMP"
    matches = ("MESSAGE_ID=" + message for message in MESSAGES)
    argv = ["journalctl", "-o", "json", "--no-pager", fields, f"--since=@{int(since)}", *matches]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    told, skipped = [], set()
    for row in map(json.loads, done.stdout.splitlines()):
        unit, what = row.get("UNIT"), MESSAGES[row["MESSAGE_ID"]]
        if what == "skipped":
            skipped.add(unit)  # the end of the job is told next, as if the unit were up
        elif unit in skipped:
            skipped.remove(unit)
        elif unit:
            # The time of sending: each node's journald has a delay of its own.
            told.append([int(row["_SOURCE_REALTIME_TIMESTAMP"]) / 1e6, unit, what])
    return told


TASKS = {"apply": apply, "clear": clear, "states": states, "journal": journal}


def main():
    """Do what is asked for."""
    tasks = json.load(sys.stdin)
    with ThreadPoolExecutor(WORKERS) as pool:
        json.dump(list(pool.map(lambda task: TASKS[task[0]](*task[1:]), tasks)), sys.stdout)


if __name__ == "__main__":
    main()
