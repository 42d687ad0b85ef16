# SPDX-License-Identifier: LGPL-2.1-or-later
"""The entry point of synod-exporter(8). Source of the socket activation: sd_listen_fds(3)."""

import gc
import socket
from functools import partial

from pystemd.daemon import LISTEN_FDS_START, listen_fds

from synod.base.exits import ExitStatus
from synod.cli.common import output
from synod.cli.verbs.metrics.server import Server
from synod.early.standard_streams import ensure_standard_streams


def main() -> int:
    """Serve the sockets that systemd has passed. Returns only if that is impossible."""
    ensure_standard_streams()
    log = partial(output.error, program="synod-exporter")
    listeners = [socket.socket(fileno=LISTEN_FDS_START + number) for number in range(listen_fds(True))]
    if {one.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) for one in listeners} != {1}:
        log("needs the sockets of ListenStream=; try: systemctl enable --now synod-exporter.socket")
        return ExitStatus.USAGE
    gc.freeze()  # a large scrape causes full collections, which need not visit the modules
    Server(log).serve(listeners)
