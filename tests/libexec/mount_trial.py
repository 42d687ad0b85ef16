# SPDX-License-Identifier: LGPL-2.1-or-later
"""Plays a trial of test_synod_mount_users.py, as PID 1 of a mount and a PID namespace of its own.

It reads the trial as JSON from its argument, and prints the outcome as JSON.
"""

import json
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

from synod.base.ids import UnitName
from synod.early import in_use
from synod.early.mount_table import identify, read_table
from tests.paths import ROOT

UNIT = UnitName("data.mount")
REQUESTS: list[str] = []


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def start(prefix: str, script: str) -> subprocess.Popen[bytes]:
    argv = [*prefix.split(), "sh", "-ec", script + "\necho; read x"]
    child = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert child.stdout is not None
    assert child.stdout.readline(), script
    return child


def answer(status: int) -> None:
    """Give every request on the agent's socket the same reply."""
    listener = socket.socket(socket.AF_UNIX)
    listener.bind("run/synod/agent.sock")
    listener.listen()

    def serve() -> None:
        while True:
            with listener.accept()[0] as client:
                REQUESTS.append(client.recv(1 << 16).decode())
                client.sendall(b'{"exit": %d}\n' % status)

    threading.Thread(target=serve, daemon=True).start()


def record(unit: str, path: str) -> None:
    in_use.update(unit, identify(read_table(), os.path.realpath(path)), may_create=True)


def main() -> None:
    trial = json.loads(sys.argv[1])
    shell("mkdir top; mount -t tmpfs top top; mount --make-shared top")
    os.chdir("top")
    os.environb[b"SYNOD_ROOT"] = b"/proc/1/cwd"  # short enough for a socket
    os.environ["PYTHONPATH"] = str(ROOT / "src")
    shell("mkdir -p run/synod/in-use 'a b' other volume")
    answer(trial["reply"])
    shell(trial["mount"])
    record(UNIT, "a b")
    shell(trial["then"])
    if trial["is_other_recorded"]:
        record("other.mount", "other")
    children = {name: start(*arguments) for name, arguments in trial["children"].items()}
    shell(trial["unmount"])
    program = (sys.executable, ROOT / "libexec/synod-mount-users", UNIT, Path.cwd() / "a b")
    subprocess.run(program, check=True, stdout=sys.stderr)
    shell(trial["afterwards"])
    found = in_use.read(UNIT)
    outcome = {
        "survivors": [name for name, child in children.items() if child.poll() is None],
        "problem": None if found is None else found.get("problem", ""),
        "is_mounted": Path("/sys/fs/ext4", Path(os.environ["DISK"]).name).exists(),
    }
    print(json.dumps(outcome | {"reports": "".join(REQUESTS)} if trial["has_reports"] else outcome))


if __name__ == "__main__":
    main()
