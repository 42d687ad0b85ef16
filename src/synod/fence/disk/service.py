# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-fence-disk.service: watches the disks for this node, and answers the fence agents (agents.py).

The main thread pings the watchdog. Each request has a thread of its own, because any command may hang with
its disk. Only after a complete shutdown does the process disarm the watchdog and exit. Otherwise it keeps
the device open until the reset: the kernel pings a device that is closed, and at the end of a reboot, PID 1
takes a free device and gives it the ten minutes of RebootWatchdogSec=.
"""

import json
import logging
import math
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

from synod.base.errors import ConfigError, RefusedError, StorageError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.early.paths import FENCE_DISKS
from synod.early.standard_streams import ensure_standard_streams
from synod.fence.config import FenceDevice, load_fence
from synod.fence.disk.agents import (
    BOOT_OPTION,
    SBD,
    SCSI,
    SILENCE_PREFIX,
    STATUS_OFF,
    TIMEOUT_OPTION,
    read_options,
)
from synod.fence.disk.method import MARGIN_SEC, UNIT, Boot, Method, Settings, read_settings
from synod.fence.disk.sbd import Sbd
from synod.fence.disk.scsi import Scsi
from synod.fence.disk.watchdog import Watchdog, require_free
from synod.fence.disk.watcher import Watcher
from synod.host.journal import Journal, JournalHandler
from synod.host.notify import Notifier
from synod.host.paths import Paths
from synod.host.priority import lock_memory, share_nice_value
from synod.net.files import write_file

PING_SEC: Final = 0.5
ADMISSION_SEC: Final = 0.25
"""The interval between two looks at the agent's files. The node's exclusive units wait meanwhile."""
RETRY_SEC: Final = 2.0
OFF_SEC: Final = float(MARGIN_SEC)
"""How long a fenced node is reported as off, for the query that follows. It may have outlasted the wait."""
UNFENCING_SEC: Final = 30.0
"""How long exclusive units wait for a disk that is missing. The node then runs without this device."""

_DISARMED: Final = " disarmed"
"""Follows the boot in the file disk-armed after a complete shutdown."""

_logger: Final = logging.getLogger(__name__)


class Service:
    """The state of this node, and the proofs that it has obtained."""

    def __init__(self, paths: Paths) -> None:
        self._paths = paths
        self._methods: Mapping[str, Method] = {SBD: Sbd(), SCSI: Scsi()}
        self._notifier = Notifier()
        self._watching: tuple[Watcher, Watchdog] | None = None
        self._problem = "this node has not joined its cluster since its boot; see: synodctl status"
        """Why this node does not watch."""
        self._warning: str | None = None
        self._ended_at: dict[tuple[Method, Settings, Boot], float] = {}
        """When each boot was last fenced from here, on CLOCK_MONOTONIC."""
        self._give_up = threading.Timer(UNFENCING_SEC, self._settle)
        self.stopped: Final = threading.Event()

    # This node

    def run(self) -> None:
        """Watch until the service is stopped. Returns only if the watchdog does not run."""
        self._notifier.status(self._problem)
        pause = 0.0
        while self._watching is None:
            if self.stopped.wait(pause):
                return
            pause = ADMISSION_SEC
            if (admitted := self._admitted()) is not None:
                pause = self._try_arming(*admitted)
        watcher, watchdog = self._watching
        try:
            while not watcher.fenced.wait(PING_SEC):
                if watcher.may_ping:
                    watchdog.ping()
                if watcher.is_marked:
                    self._settle()
                self._warn(_describe_unread(watcher))
                if self.stopped.is_set():
                    self._stop(watchdog)
                    return
        except Exception:
            _logger.exception("Cannot watch the disks after an internal error.")
            _reset(watchdog, "This node does not watch its disks.")
        _reset(watchdog, "This node is fenced.")

    def _renewed_at(self) -> float:
        with suppress(OSError, ValueError):
            return int(self._paths.renewed.read_bytes()) / USEC_PER_SEC
        return -math.inf

    def _admitted(self) -> tuple[NodeName, str] | None:
        """Return this node's name and boot, if the cluster has registered them and may run units here."""
        with suppress(OSError, ValueError):
            node, boot = self._paths.admitted.read_text(encoding="utf-8").split()
            return (NodeName(node), boot) if self._paths.lease.exists() else None
        return None

    def _try_arming(self, node: NodeName, boot: str) -> float:
        """Return the pause before the next try."""
        # Before systemd 256 a soft-reboot keeps the boot, whose old mark would still give a proof.
        may_run_unwatched = self._armed().removesuffix(_DISARMED) != boot
        if may_run_unwatched and self._give_up.ident is None:
            self._give_up.start()
        try:
            self._arm(node, boot)
        except SynodError as error:
            if may_run_unwatched and isinstance(error, ConfigError | RefusedError):
                self._settle()  # waiting will not help
            if str(error) != self._problem:
                _logger.warning("Other nodes cannot fence this one through a disk, retrying: %s", error)
                self._notifier.status(str(error))
            self._problem = str(error)
            waits = "" if self._paths.fence_disk_settled.exists() else ", and its exclusive units wait"
            self._warn(f"this node cannot be fenced through its disk{waits}: {error}")
        return RETRY_SEC

    def _arm(self, node: NodeName, boot: str) -> None:
        device = self._device(node)
        method, settings = (
            self._methods[Path(device.agent).name],
            read_settings(read_options(device.options)),
        )
        with suppress(StorageError):  # without this file, no mount reserves any disk
            write_file(self._paths.root / FENCE_DISKS, "\n".join(settings.disks).encode())
        method.check(settings)
        if self._armed() == boot:
            raise RefusedError(f"{UNIT} has ended while it watched the disks; reboot this node")
        if self._admitted() is None:  # the check may have taken long
            return
        require_free(settings.watchdog)
        seconds = method.prepare(settings, Boot(node=device.port(node), id=boot))
        watchdog = Watchdog(settings.watchdog)
        if not 0 < watchdog.set_timeout(seconds) <= seconds:
            watchdog.disarm()
            raise ConfigError(
                f"{settings.watchdog} refuses a timeout of {seconds} s; see synod-fence-disk(8)"
            )
        with suppress(OSError):
            self._paths.fence_disk_armed.write_text(boot, encoding="utf-8")
        watcher = Watcher(method, settings, self._renewed_at)
        watcher.start()
        self._watching = watcher, watchdog
        text = f"Watching {' '.join(settings.disks)} with {settings.watchdog}."
        _logger.info("%s", text)
        self._notifier.status(text)

    def _device(self, node: NodeName) -> FenceDevice:
        devices = load_fence(self._paths.root).devices
        found = [one for one in devices if Path(one.agent).name in self._methods and one.covers(node)]
        if not found:
            raise ConfigError(f"no valid file of {SBD} or {SCSI} names '{node}'; see synod-fence-disk(8)")
        first, *others = found
        for other in others:
            if (other.agent, other.options) != (first.agent, first.options):
                raise ConfigError(f"{first.path} and {other.path} both name '{node}'; keep one of them")
        return first

    def _warn(self, text: str) -> None:
        """Set the line that the agent shows in ``synodctl status``; "" for none."""
        if text != self._warning:
            with suppress(StorageError):  # the next call tries again
                write_file(self._paths.fence_disk_warning, text.encode(errors="replace"))
                self._warning = text

    def _settle(self) -> None:
        """Let the agent start exclusive units."""
        with suppress(OSError):
            self._paths.fence_disk_settled.touch()

    def _armed(self) -> str:
        with suppress(FileNotFoundError):
            return self._paths.fence_disk_armed.read_text(encoding="utf-8")
        return ""

    def _stop(self, watchdog: Watchdog) -> None:
        """Disarm if that keeps every later proof true, and otherwise reset the machine."""
        argv = ("systemctl", "is-system-running")
        state = subprocess.run(argv, capture_output=True, text=True, check=False).stdout.strip()
        if state != "stopping" or self._paths.may_run_units.exists():
            _reset(watchdog, "Exclusive units may still run.")
        watchdog.disarm()
        with suppress(OSError):
            self._paths.fence_disk_armed.write_text(self._armed() + _DISARMED, encoding="utf-8")

    # Other nodes

    def serve(self, listener: socket.socket) -> None:
        """Answer the fence agents for ever."""
        while True:
            threading.Thread(target=self._serve, args=(listener.accept()[0],)).start()

    def _serve(self, connection: socket.socket) -> None:
        with connection, suppress(OSError, ValueError), connection.makefile("rb") as reader:
            request = json.loads(reader.readline())
            reply = {"status": ExitStatus.SUCCESS.value, "output": "", "text": ""}
            try:
                if seconds := self.answer(request["agent"], request["options"]):
                    reply |= {"status": STATUS_OFF, "output": f"{SILENCE_PREFIX}{seconds}\n"}
            except SynodError as error:
                reply |= {"status": ExitStatus.FAILURE, "text": str(error)}
            connection.sendall(json.dumps(reply).encode() + b"\n")

    def answer(self, agent: str, options: Mapping[str, str]) -> int:
        """Run an action. "status" returns the seconds of the wait if a node was just fenced, else 0."""
        method, settings, action = self._methods[agent], read_settings(options), options.get("action")
        target = Boot(node=options.get("plug", ""), id=options.get(BOOT_OPTION, ""))
        if action not in ("status", "off"):
            raise UsageError(f"{agent} has only the actions off, status and metadata")
        if action == "off" and not target.id:
            raise UsageError(f"only a cluster can fence through a disk; try: synodctl fence {target.node}")
        if self._watching is None or method is not self._watching[0].method:
            method.check(settings)
            raise RefusedError(self._problem if self._watching is None else "this node watches other disks")
        wait_sec = method.locate(settings, target, int(options.get(TIMEOUT_OPTION, sys.maxsize)))
        key = method, settings, target
        if action == "status":
            return wait_sec if time.monotonic() - self._ended_at.get(key, -math.inf) < OFF_SEC else 0
        self._ended_at.pop(key, None)
        method.fence(settings, target)
        self._ended_at[key] = time.monotonic()
        return 0


def _reset(watchdog: Watchdog, reason: str) -> NoReturn:
    watchdog.set_timeout(1)  # if the driver refuses that, the present timeout runs out
    _logger.critical("%s Resetting the machine.", reason)
    while True:
        time.sleep(PING_SEC)


def _describe_unread(watcher: Watcher) -> str:
    if not (disks := watcher.unread):
        return ""
    risk = "" if watcher.reads_disks else ", and is reset if it also loses its lease"
    return f"this node cannot read its fence disk {', '.join(disks)}{risk}; see: journalctl -u {UNIT}"


def main() -> None:
    """Run the service."""
    ensure_standard_streams()
    if sys.argv[1:] or "INVOCATION_ID" not in os.environ:
        sys.exit(f"synod-fence-disk: this program is run only by {UNIT}; see synod-fence-disk(8)")
    paths = Paths.from_environment()
    journal = Journal(paths.root / "run/systemd/journal/socket", identifier="synod-fence-disk")
    logging.basicConfig(level=logging.INFO, format="%(message)s", handlers=[JournalHandler(journal)])
    share_nice_value()
    lock_memory()
    service = Service(paths)
    signal.signal(signal.SIGTERM, lambda *_: service.stopped.set())
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(paths.fence_disk_socket))
    listener.listen()
    threading.Thread(target=service.serve, args=(listener,), daemon=True).start()
    status = ExitStatus.FAILURE
    try:
        service.run()
        status = ExitStatus.SUCCESS
    except Exception:
        _logger.exception("Exiting after an internal error.")
    os._exit(status)  # an ordinary exit would wait for a thread that a disk blocks
