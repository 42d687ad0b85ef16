# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synod-dlm.service."""

import asyncio
import errno
import logging
import os
import socket
import sqlite3
import sys
from pathlib import Path
from typing import Any, Final

from pystemd.daemon import LISTEN_FDS_START

from synod.client import Client, Identity
from synod.client.errors import NoAgentError, NotConfiguredError, SynodError
from synod.dlm import kernel
from synod.dlm.core.data import Membership
from synod.dlm.daemon import RETRY_SEC, Daemon
from synod.dlm.store import Store
from synod.early.notify import notify
from synod.early.standard_streams import ensure_standard_streams
from synod.host.notify import Notifier

DIRECTORY: Final = Path("/run/synod-dlm")
SERVING: Final = DIRECTORY / "serving"
"""Exists unless the last daemon has refused to run. Mounts assert it, so that they use no other daemon."""
AGENT_SEC: Final = 20.0
"""How long the start waits for an agent that is starting too."""
_UEVENTS, _MONITOR = "uevents", "monitor"

_logger = logging.getLogger(__name__)


def main() -> None:
    """Run the daemon. It needs no handler for SIGTERM, because it may end at any moment."""
    ensure_standard_streams()
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    names = os.environ.get("LISTEN_FDNAMES", "").split(":")
    if os.environ.get("LISTEN_PID") != str(os.getpid()) or _UEVENTS not in names:
        sys.exit("synod-dlm: no socket was passed; try: systemctl start synod-dlm.service")
    netlink = socket.socket(fileno=LISTEN_FDS_START + names.index(_UEVENTS))
    netlink.setblocking(False)
    try:
        asyncio.run(_run(netlink, has_monitor=_MONITOR in names))
    except (SynodError, OSError, sqlite3.Error) as error:
        _logger.error("%s", error)
        if isinstance(error, NotConfiguredError):
            SERVING.unlink(missing_ok=True)
            sys.exit(error.exit_status)
        sys.exit(1)


async def _run(netlink: socket.socket, *, has_monitor: bool) -> None:
    asyncio.get_running_loop().set_exception_handler(_exit_at_once)
    _check_kernel()
    store, notifier = Store(DIRECTORY / "records"), Notifier()
    records = store.load()
    present = kernel.inodes()
    served = [
        one for one in records if isinstance(one, Membership) and present.get(one.lockspace) == one.inode
    ]
    known = [one.lockspace for one in served]
    if foreign := [name for name in present if name not in known and kernel.has_id(name)]:
        raise NotConfiguredError(
            f"the lockspaces {', '.join(foreign)} belong to another daemon; end their use, or reboot"
        )
    async with Client() as client:
        if served:  # the agent may be absent, and the kernel could not take a new address anyway
            me = served[0].me
            identity = Identity(cluster="", node=me.node, number=me.number, addresses=(me.address,))
        else:
            identity = await _identify(client)
            if not present:
                kernel.configure(identity.cluster, identity.number, identity.addresses[0])
        device = kernel.PosixLockDevice(DIRECTORY / "operation", identity.number)
        daemon = Daemon(client, identity, store, netlink, device, notifier.status)
        daemon.restore(records, were_stopped=not has_monitor)
        if not has_monitor:  # only after the stop is saved, or a successor would not learn of it
            _hold_monitor()
        SERVING.touch()
        notifier.ready()
        await daemon.run()


def _check_kernel() -> None:
    """Raise NotConfiguredError unless the kernel has a DLM that no other daemon serves."""
    if not kernel.LOCKSPACES.is_dir():
        raise NotConfiguredError("the kernel has no lock manager; install a kernel with the module dlm")
    if not kernel.CONFIGURATION.is_dir():
        raise NotConfiguredError("configfs is not mounted; try: systemctl start sys-kernel-config.mount")
    for path in Path("/proc").glob("[0-9]*/comm"):
        try:
            if path.read_bytes() == b"dlm_controld\n":
                raise NotConfiguredError(
                    "dlm_controld is running; stop it with: systemctl disable --now dlm"
                )
        except OSError:
            continue  # the process has ended


async def _identify(client: Client) -> Identity:
    loop = asyncio.get_running_loop()
    until = loop.time() + AGENT_SEC
    while True:
        try:
            identity = await client.identity()
            if identity.number:
                return identity
            raise NotConfiguredError("this node has no number yet; upgrade Synod on all nodes")
        except (NoAgentError, NotConfiguredError):
            if loop.time() >= until:
                raise
        await asyncio.sleep(RETRY_SEC)


def _hold_monitor() -> None:
    """Leave the monitor to PID 1, so that the lockspaces keep running while this daemon restarts."""
    descriptor = os.open(kernel.MONITOR, os.O_RDONLY)
    if (result := notify(f"FDSTORE=1\nFDNAME={_MONITOR}\nFDPOLL=0", (descriptor,))) <= 0:
        raise OSError(-result or errno.ENOTCONN, "cannot pass the monitor to the service manager")


def _exit_at_once(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """After a failed effect, the state machine is ahead of the kernel, and must take no further step."""
    _logger.critical("%s", context["message"], exc_info=context.get("exception"))
    os._exit(1)
