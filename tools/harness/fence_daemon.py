# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs synod-fenced below a directory, on a socket that outlasts it as that of systemd does."""

import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Final, Self

import synod
from synod.fence.config import DIRECTORY
from synod.host.paths import Paths

_ACTIVATE: Final = 'LISTEN_PID=$$ LISTEN_FDS=1 exec "$0" -m synod.fenced.main 3<&0 </dev/null'


class FenceDaemon:
    """A daemon that runs during a ``with`` block."""

    def __init__(self, root: Path) -> None:
        self.paths = Paths(root=root)
        self.log = root / "fenced.log"
        self._environment = {**os.environ, "SYNOD_ROOT": str(root)}
        self._environment["PYTHONPATH"] = str(Path(synod.__file__).parents[1])
        (root / DIRECTORY).mkdir(parents=True, exist_ok=True)
        self.paths.fence_socket.parent.mkdir(parents=True)
        self._listener = socket.create_server(str(self.paths.fence_socket), family=socket.AF_UNIX)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        self._listener.close()

    def start(self) -> None:
        """Start the process."""
        with self.log.open("ab") as log:
            command = ("sh", "-c", _ACTIVATE, sys.executable)
            self.process = subprocess.Popen(command, stdin=self._listener, stderr=log, env=self._environment)

    def kill(self) -> None:
        """Kill the process, but not its fence agents."""
        self.process.kill()
        self.process.wait()

    def write(self, name: str, text: str) -> None:
        """Replace a file in fence.d."""
        draft = self.paths.root / "draft"
        draft.touch(0o600)
        draft.write_text(text)
        draft.rename(self.paths.root / DIRECTORY / name)

    def fencectl(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run fencectl."""
        command = (sys.executable, "-m", "synod.cli.fencectl", *words)
        return subprocess.run(command, env=self._environment, capture_output=True, text=True, timeout=60)
