# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synod-groups.service, which synod-groups.socket starts."""

import asyncio
import logging
import signal
import socket
import sys

from pystemd.daemon import LISTEN_FDS_START, listen_fds

from synod.api.async_client import AgentSocket
from synod.base.usec import USEC_PER_SEC
from synod.bus.server import handle_error
from synod.early.standard_streams import ensure_standard_streams
from synod.groups.daemon import Daemon
from synod.host.notify import Notifier
from synod.host.paths import Paths
from synod.loop.tasks import spawn

_PINGS_PER_TIMEOUT = 4


def main() -> None:
    """Run the daemon."""
    ensure_standard_streams()
    if listen_fds(True) != 1:
        sys.exit("synod-groups: no socket was passed; try: systemctl start synod-groups.socket")
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    # asyncio warns about each frame written to a stream that just broke.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    asyncio.run(_run(socket.socket(fileno=LISTEN_FDS_START)))


async def _run(local: socket.socket) -> None:
    loop, notifier = asyncio.get_running_loop(), Notifier()
    loop.set_exception_handler(handle_error)
    serving = spawn(Daemon(AgentSocket(Paths.from_environment().api_socket), local).run())
    loop.add_signal_handler(signal.SIGTERM, serving.cancel)
    notifier.ready()
    timeout = notifier.watchdog_usec
    while not serving.done():
        notifier.watchdog()
        await asyncio.wait([serving], timeout=timeout and timeout / USEC_PER_SEC / _PINGS_PER_TIMEOUT)
