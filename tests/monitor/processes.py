# SPDX-License-Identifier: LGPL-2.1-or-later
"""The program synod-monitor below a root directory, without systemd."""

import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from synod.lab.process import wait_until
from tests.paths import SRC

WAIT_SEC = 60


def wait(condition: Callable[[], object]) -> None:
    assert wait_until(lambda: bool(condition()), timeout=WAIT_SEC)


def program_of(pid: int) -> str:
    """Return the name under which a process was executed."""
    return Path(f"/proc/{pid}/comm").read_text().strip()


def suspend(pid: int) -> None:
    """Do to a process what ``systemctl kill --signal=STOP`` does to all processes of its unit."""
    os.kill(pid, signal.SIGSTOP)


class MonitorProcess:
    """Runs within a ``with`` statement, at whose end it must have logged nothing."""

    def __init__(self, root: Path, prefix: tuple[str, ...] = ()) -> None:
        self._root, self._prefix = root, prefix
        self.socket = root / "run/synod-monitor/monitor.sock"
        self.log = root / "monitor.log"

    def __enter__(self) -> Self:
        (self._root / "run").mkdir(exist_ok=True)
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        assert self.log.read_text() == ""

    def start(self) -> None:
        self.socket.unlink(missing_ok=True)
        argv = (*self._prefix, sys.executable, "-BSc", "from synod.monitor.main import main; main()")
        environment = {"SYNOD_ROOT": str(self._root), "PYTHONPATH": str(SRC), "PATH": os.environ["PATH"]}
        with self.log.open("a") as log:
            self.process = subprocess.Popen(argv, env=environment, stderr=log)
        wait(self.socket.exists)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(WAIT_SEC)

    @contextmanager
    def frozen(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def connections(self) -> int:
        """Count the stubs' connections that the monitor has not closed."""
        return Path(f"/proc/{self.process.pid}/net/unix").read_text().count(f" {self.socket}\n") - 1
