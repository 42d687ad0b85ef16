# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synod-bus.service. It runs until it is stopped, or the message bus ends."""

from typing import Final

from synod.bus.interfaces.control import Control
from synod.bus.interfaces.groups import Groups
from synod.bus.interfaces.job import Job
from synod.bus.interfaces.locks import Locks
from synod.bus.interfaces.manager import Manager
from synod.bus.interfaces.objects import Node, Ticket, Unit
from synod.bus.interfaces.queries import Queries
from synod.bus.interfaces.recovery import Recovery
from synod.bus.interfaces.standard import STANDARD_INTERFACES
from synod.bus.server import BaseInterface, run_server
from synod.bus.service import Interface, Service
from synod.host.paths import Paths

INTERFACES: Final[tuple[type[Interface], ...]] = (
    Control,
    Job,
    Unit,
    Node,
    Ticket,
    Manager,
    Queries,
    Groups,
    Recovery,
    Locks,
)
"""The interfaces of org.synod1(5)."""


def main() -> None:
    """Run the service."""
    kinds: list[type[BaseInterface]] = [*STANDARD_INTERFACES, *INTERFACES]
    run_server("synod-bus", lambda connection: Service(connection, Paths.from_environment(), kinds))
