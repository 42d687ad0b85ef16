# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synod-bus.service. It runs until it is stopped, or the message bus ends."""

import asyncio
import logging
import os
import sys
from typing import Any, Final

from synod.base.errors import SynodError
from synod.base.exits import ExitStatus
from synod.bus.interfaces.control import Control
from synod.bus.interfaces.groups import Groups
from synod.bus.interfaces.job import Job
from synod.bus.interfaces.locks import Locks
from synod.bus.interfaces.manager import Manager
from synod.bus.interfaces.objects import Node, Ticket, Unit
from synod.bus.interfaces.recovery import Recovery
from synod.bus.interfaces.standard import STANDARD_INTERFACES
from synod.bus.service import Interface, Service
from synod.client.connection import BusConnection
from synod.host.paths import Paths

INTERFACES: Final[tuple[type[Interface], ...]] = (
    Control,
    Job,
    Unit,
    Node,
    Ticket,
    Manager,
    Groups,
    Recovery,
    Locks,
)
"""The interfaces of org.synod1(5)."""

_logger = logging.getLogger(__name__)


def main() -> None:
    """Run the service."""
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    try:
        asyncio.run(_run())
    except SynodError as error:
        sys.exit(f"synod-bus: {error}")


async def _run() -> None:
    asyncio.get_running_loop().set_exception_handler(handle_error)
    connection = await BusConnection.open()
    await Service(connection, Paths.from_environment(), (*STANDARD_INTERFACES, *INTERFACES)).start()
    await asyncio.wait([connection.transport.ended])
    _logger.info("The message bus closed the connection, exiting.")


def handle_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Exit after the failure of a background task, without which the service would serve stale data."""
    error = context.get("exception")
    if error is not None and not ("future" in context and isinstance(error, OSError | SynodError)):
        _logger.error("Exiting after an internal error.", exc_info=error)
        os._exit(ExitStatus.FAILURE)
