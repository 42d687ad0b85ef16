# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synod-fenced(8). Source: sd_listen_fds(3), sd_notify(3)."""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
from typing import Any, Final

from synod.base.exits import ExitStatus
from synod.early.standard_streams import ensure_standard_streams
from synod.fenced.daemon import Daemon
from synod.fenced.protocol import LINE_BYTES_MAX
from synod.host.journal import Journal, JournalHandler
from synod.host.notify import Notifier
from synod.host.paths import Paths
from synod.host.priority import lock_memory, share_nice_value
from synod.loop.tasks import spawn

TICK_SEC: Final = 2.0
"""A fifth of the unit's WatchdogSec=."""
_LISTEN_FD: Final = 3

_logger: Final = logging.getLogger(__name__)


def main() -> None:
    """Run the daemon until it is stopped, or is not needed."""
    ensure_standard_streams()
    if (os.environ.get("LISTEN_PID"), os.environ.get("LISTEN_FDS")) != (str(os.getpid()), "1"):
        sys.exit("synod-fenced: systemd has passed no socket; try: systemctl start synod-fenced.service")
    paths = Paths.from_environment()
    journal = Journal(paths.root / "run/systemd/journal/socket", identifier="synod-fenced")
    logging.basicConfig(level=logging.INFO, format="%(message)s", handlers=[JournalHandler(journal)])
    share_nice_value()
    lock_memory()
    asyncio.run(_run(paths, journal))


async def _run(paths: Paths, journal: Journal) -> None:
    loop, stopped = asyncio.get_running_loop(), asyncio.Event()
    loop.set_exception_handler(_handle_error)
    daemon = Daemon(paths, journal)
    spawn(_ping_watchdog())
    loop.add_signal_handler(signal.SIGTERM, stopped.set)
    for number in (signal.SIGHUP, signal.SIGURG):  # see ExecReload= in the unit
        loop.add_signal_handler(number, daemon.files.reload)
    await asyncio.start_unix_server(
        daemon.accept, sock=socket.socket(fileno=_LISTEN_FD), limit=LINE_BYTES_MAX, backlog=socket.SOMAXCONN
    )
    while daemon.is_needed and not stopped.is_set():
        daemon.tick()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(stopped.wait(), TICK_SEC)
    await daemon.finish()
    # An ordinary exit would wait for a thread that the disk blocks. systemd kills the fence agents.
    os._exit(ExitStatus.SUCCESS)


async def _ping_watchdog() -> None:
    notifier = Notifier()
    while True:
        notifier.watchdog()
        await asyncio.sleep(TICK_SEC)


def _handle_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Exit after an unhandled error, except that of a single connection. systemd restarts the daemon."""
    error = context.get("exception")
    is_harmless = isinstance(error, OSError | EOFError) and ("future" in context or "socket" in context)
    if error is not None and not is_harmless:
        _logger.error("Exiting after an internal error.", exc_info=error)
        os._exit(ExitStatus.FAILURE)


if __name__ == "__main__":
    main()
