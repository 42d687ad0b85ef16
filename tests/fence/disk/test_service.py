# SPDX-License-Identifier: LGPL-2.1-or-later
"""How the service ends, and what its next process does in the same boot, as after a soft-reboot."""

import os
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from synod.base.errors import ConfigError
from synod.fence.disk import service as module
from synod.fence.disk.method import Boot, Reading, Settings
from synod.fence.disk.service import Service
from synod.host.paths import Paths
from synod.lab.process import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.real_clock]


class Machine:
    """A ``Method`` with one disk, a ``Watchdog``, and the file of their device."""

    agent, options = "fence_synod_sbd", (("devices", "/dev/a"),)
    port = str

    def __init__(self, paths: Paths) -> None:
        self.paths, self.reading, self.has_disk, self.timeout = paths, Reading.UNMARKED, True, 0

    def check(self, _: Settings) -> None:
        if not self.has_disk:
            raise ConfigError("no disk")

    def quorum(self, _: Settings) -> int:
        return 1

    def prepare(self, _: Settings, __: Boot) -> int:
        return 5

    def read(self, _: str) -> Reading:
        return self.reading

    def mark(self, _: str) -> None:
        self.reading = Reading.MARKED

    def set_timeout(self, seconds: int) -> int:
        self.timeout = seconds
        return seconds

    def ping(self) -> None:
        assert self.timeout

    def disarm(self) -> None:
        self.timeout = 0

    def live(self, boot: str, until: Callable[[], object]) -> None:
        """Run the service until a condition holds, and shut the machine down completely."""
        for file in self.paths.fence_disk.iterdir():
            file.unlink()
        self.paths.admitted.write_text(f"a {boot}\n")
        service = Service(self.paths)
        thread = threading.Thread(target=service.run, daemon=True)
        thread.start()
        is_reached = wait_until(lambda: bool(until()), timeout=20, poll=0.05)
        service.stopped.set()
        thread.join(20)
        assert (is_reached, thread.is_alive(), self.timeout) == (True, False, 0)


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    made = Machine(paths := Paths(root=tmp_path))
    for directory in (paths.fence_disk, paths.fence_disk_armed.parent, paths.lease.parent):
        directory.mkdir(parents=True)
    paths.lease.touch()
    (tmp_path / "systemctl").write_text("#!/bin/sh\necho stopping\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    for name in ("Sbd", "Watchdog", "require_free", "Service._device"):
        monkeypatch.setattr(f"{module.__name__}.{name}", lambda *_: made)
    made.live("boot-1", paths.fence_disk_settled.exists)
    yield made
    made.reading = Reading.FENCED  # ends the threads that read the disk


def test_the_node_watches_again_while_its_old_mark_is_valid(machine: Machine) -> None:
    machine.live("boot-1", lambda: machine.timeout and machine.paths.fence_disk_settled.exists())


@pytest.mark.parametrize(("boot", "may_start"), [("boot-1", False), ("boot-2", True)])
def test_units_start_without_a_watchdog_only_if_no_mark_can_be_valid(
    machine: Machine, boot: str, may_start: bool
) -> None:
    machine.has_disk = False
    machine.live(boot, machine.paths.fence_disk_warning.exists)
    assert machine.paths.fence_disk_settled.exists() is may_start
