# SPDX-License-Identifier: LGPL-2.1-or-later
"""The server of org.synod1, and the base of its interfaces."""

from collections.abc import Sequence

from synod.api.async_client import AgentSocket
from synod.bus.cache import Cache
from synod.bus.server import BaseInterface, Server
from synod.client.connection import NAME, ROOT, BusConnection
from synod.host.paths import Paths


class Service(Server):
    """The owner of org.synod1. Interfaces use its ``agent``, ``cache``, ``polkit`` and ``paths``."""

    NAME = NAME
    ROOT = ROOT
    UNIT = "synod-bus.service"

    def __init__(
        self, connection: BusConnection, paths: Paths, kinds: Sequence[type[BaseInterface]]
    ) -> None:
        self.paths = paths
        self.agent = AgentSocket(paths.api_socket)
        self.cache = Cache(self.agent)
        super().__init__(connection, kinds)


class Interface(BaseInterface):
    """An interface of org.synod1."""

    service: Service
