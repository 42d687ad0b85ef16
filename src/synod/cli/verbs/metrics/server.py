# SPDX-License-Identifier: LGPL-2.1-or-later
"""The HTTP server of synod-exporter.service. It asks the agent for each request, and keeps no data.

The server of prometheus_client cannot use a socket from systemd, and limits neither the number of its
connections nor their idle time.
"""

import contextlib
import select
import socket
import threading
from collections.abc import Callable, Sequence
from http import HTTPStatus
from socketserver import BaseServer
from typing import Final, NoReturn

from prometheus_client import MetricsHandler

from synod.api import methods
from synod.api.parameters import NoParams
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.cli.common.client import query
from synod.cli.verbs.metrics.families import Scrape

PATH: Final = "/metrics"
AGENT_USEC: Final = Usec(4 * USEC_PER_SEC)
"""The timeout of the bus, and then of the agent. Their sum is below Prometheus's default of 10 s."""
IDLE_SEC: Final = 5.0
"""How long a client may take for each read and write."""
CONNECTIONS_MAX: Final = 16
"""Further connections wait in the backlog. org.synod1 permits a user twice as many requests."""


class _Handler(MetricsHandler):
    server: "Server"
    timeout = IDLE_SEC

    def do_GET(self) -> None:  # noqa: N802 (the name in http.server)
        self.path = self.path.partition("?")[0]
        if self.path == PATH:
            self.registry = self.server.scrape()
            super().do_GET()
        else:
            self.send_error(HTTPStatus.NOT_FOUND, explain=f"The metrics are at {PATH}")

    def version_string(self) -> str:
        return "synod-exporter"


class Server(BaseServer):
    """Serves each connection in a thread. ``log`` gets a line whenever the result of the scrapes changes."""

    def __init__(self, log: Callable[[str], None]) -> None:
        super().__init__("", _Handler)
        self._log = log
        self._slots = threading.BoundedSemaphore(CONNECTIONS_MAX)
        self._problem = ""

    def serve(self, listeners: Sequence[socket.socket]) -> NoReturn:
        """Accept connections on listening stream sockets."""
        while True:
            for listener in select.select(listeners, [], [])[0]:
                with contextlib.suppress(BlockingIOError, ConnectionError):
                    connection, _ = listener.accept()
                    self._slots.acquire()
                    threading.Thread(target=self._answer, args=(connection,), daemon=True).start()

    def _answer(self, connection: socket.socket) -> None:
        try:
            with connection, contextlib.suppress(ConnectionError):
                self.finish_request(connection, "")
        finally:
            self._slots.release()

    def scrape(self) -> Scrape:
        """Return the present metrics; only ``synod_up 0`` if the agent does not provide them."""
        try:
            scrape, problem = Scrape(query(methods.METRICS, NoParams(), AGENT_USEC)), ""
        except SynodError as error:
            scrape, problem = Scrape(None), str(error)
        if problem != self._problem:
            self._problem = problem
            self._log(problem or "the agent answers again")
        return scrape
