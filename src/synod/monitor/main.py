# SPDX-License-Identifier: LGPL-2.1-or-later
"""The program of synod-monitor.service(8): accepts the stubs, and gives each to the module of its kind.

A check and a resource each get a thread, so that one which waits for its stub, for the agent or for a file
system delays no other. The threads share nothing. asyncio's modules would take more memory than a hundred
threads.
"""

import os
import selectors
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, NoReturn

from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC
from synod.early.address.settings import AddressError
from synod.early.agent_call import call
from synod.early.notify import notify
from synod.early.standard_streams import ensure_standard_streams
from synod.host.paths import Paths
from synod.monitor import health
from synod.monitor.addresses import Addresses
from synod.monitor.ocf import Resource
from synod.monitor.processes import Processes
from synod.monitor.stub import GoneError, Stub, now
from synod.ocf.actions import log

_KINDS: Final = ("address", "clone", "health", "ocf")
_STACK_BYTES: Final = 256 << 10
_RETRY_SEC: Final = 5
"""The pause before a unit is served again after an error, or the agent is asked again."""
_RETRIES_MAX: Final = 100
_ROUND_USEC_MAX: Final = 5 * USEC_PER_SEC // 2
"""How long a stub may stay suspended."""


class Monitor:
    """The main thread. It waits for nothing but the kernel."""

    def __init__(self, paths: Paths) -> None:
        """Listen. Raises OSError."""
        self._paths = paths
        self._addresses = Addresses()
        self._listener = socket.socket(socket.AF_UNIX)
        paths.monitor_socket.parent.mkdir(mode=0o700, exist_ok=True)
        paths.monitor_socket.unlink(missing_ok=True)
        self._listener.bind(str(paths.monitor_socket))
        self._listener.listen(socket.SOMAXCONN)
        self._selector = selectors.DefaultSelector()
        self._processes = Processes(self._selector)
        self._selector.register(self._listener, selectors.EVENT_READ, self._accept)
        self._selector.register(self._addresses.changes, selectors.EVENT_READ, self._addresses.notice)

    def run(self, watchdog_usec: int) -> NoReturn:
        """Serve, and tell PID 1 so several times in each ``watchdog_usec``."""
        addresses, alive_at = self._addresses, 0
        while True:
            if alive_at <= now():
                notify("WATCHDOG=1", wait_sec=0)
                self._processes.resume()
                alive_at = now() + min(watchdog_usec // 4, _ROUND_USEC_MAX)
            timeout_usec = min(alive_at, addresses.deadline or alive_at) - now()
            for key, _ in self._selector.select(timeout_usec / USEC_PER_SEC):
                key.data()
            if addresses.deadline is not None and addresses.deadline <= now():
                addresses.tick()

    def _accept(self) -> None:
        stub = Stub(self._listener.accept()[0])
        self._selector.register(stub.connection, selectors.EVENT_READ, partial(self._read, stub))

    def _read(self, stub: Stub) -> None:
        try:
            if words := stub.receive(0):
                self._admit(stub, words)
            return
        except GoneError:
            self._addresses.end(stub)
        except (AddressError, ValueError) as error:
            log(f"<4>Ignoring a client that is no stub: {error!s:.200}")
        self._selector.unregister(stub.connection)
        stub.connection.close()

    def _admit(self, stub: Stub, words: list[str]) -> None:
        kind, unit, was_alone, *details = words
        if kind not in _KINDS:
            raise ValueError(f"it is of the kind {kind!r}")
        self._processes.add(stub.pid)
        if kind == "clone":
            return
        if was_alone:
            threading.Thread(target=_withdraw_warning, args=(unit,), daemon=True).start()
        if kind == "address":
            self._addresses.add(stub, unit, details)
            return
        if kind == "health":
            work: Callable[[], None] = partial(health.serve, stub, unit)
        else:
            work = partial(self._serve_resource, stub, unit, details)
        self._selector.unregister(stub.connection)
        threading.Thread(target=_confine, args=(work, stub, unit), daemon=True).start()

    def _serve_resource(self, stub: Stub, unit: str, details: list[str]) -> None:
        Resource(stub, unit, details[0], self._paths).serve()


def _confine(work: Callable[[], None], stub: Stub, unit: str) -> None:
    """Keep an error from the other units. The stub connects again when the connection is closed."""
    with stub.connection, suppress(GoneError):
        try:
            work()
        except GoneError:
            raise
        except Exception as error:  # noqa: BLE001
            log(f"<3>Cannot monitor {unit}, retrying: {error!r}")
            time.sleep(_RETRY_SEC)


def _withdraw_warning(unit: str) -> None:
    for _ in range(_RETRIES_MAX):
        if call("health-check", {"unit": unit}, health.AGENT_SEC)[0]:
            return
        time.sleep(_RETRY_SEC)


def main() -> int:
    """Run until a signal ends the process; there is nothing to save."""
    ensure_standard_streams()
    if sys.argv[1:]:
        log("usage: synod-monitor; see synod-monitor.service(8)")
        return ExitStatus.USAGE
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    threading.stack_size(_STACK_BYTES)
    try:
        monitor = Monitor(Paths.from_environment())
    except OSError as error:
        log(f"<3>Cannot listen for the units: {error}")
        return ExitStatus.FAILURE
    notify("READY=1")
    monitor.run(int(os.environ.get("WATCHDOG_USEC", 60 * USEC_PER_SEC)))
