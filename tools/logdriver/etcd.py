# SPDX-License-Identifier: LGPL-2.1-or-later
"""The etcd backend on its own: connects EtcdLog to etcd's JSON gateway.

The agent uses the same backend and gateway (synod.agent.member.log_backend).
"""

import secrets
import ssl
from collections.abc import Callable, Sequence
from typing import Final

from logdriver.driver import Driver
from synod.base.ids import NodeName
from synod.log.etcd.machine import EtcdLog
from synod.log.protocol.effects import Ask, Effect
from synod.log.protocol.events import Event
from synod.log.runtime.etcd_gateway import Endpoint, Gateway
from synod.loop.clock import SystemEntropy


class EtcdExecutor:
    """A member's connection to etcd."""

    def __init__(self, endpoints: Sequence[Endpoint], tls: ssl.SSLContext | None) -> None:
        """Prepare to use ``endpoints``, without encryption if ``tls`` is None."""
        self._endpoints: Final = endpoints
        self._tls: Final = tls
        self._gateway: Gateway

    def start(self, feed: Callable[[Event], None]) -> None:
        """Pass etcd's responses to ``feed`` from now on."""
        self._gateway = Gateway(self._endpoints, self._tls, feed)

    def perform(self, effect: Effect) -> None:
        """Send the request of an Ask."""
        if isinstance(effect, Ask):
            self._gateway.ask(effect)

    async def stop(self) -> None:
        """Close the connections."""
        await self._gateway.stop()


def open_log(executor: EtcdExecutor, name: NodeName, prefix: str, *, is_new: bool) -> Driver:
    """Return a member's log below ``prefix``, which the caller must start. See EtcdLog for ``is_new``."""
    core = EtcdLog(name=name, prefix=prefix, entropy=SystemEntropy(), is_new=is_new)
    return Driver(core, executor, name=name, boot=secrets.token_hex(8))
