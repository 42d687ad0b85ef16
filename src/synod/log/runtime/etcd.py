# SPDX-License-Identifier: LGPL-2.1-or-later
"""The engine that leaves the order to an etcd: what its core asks is carried there.

The agent has the same core and gateway, between its own messages (synod.agent.member.log_backend).
"""

import secrets
import ssl
from collections.abc import Callable, Sequence
from typing import Final

from synod.base.ids import NodeName
from synod.log.etcd.machine import EtcdLog
from synod.log.protocol.effects import Ask, Effect
from synod.log.protocol.events import Event
from synod.log.runtime.clock import SystemEntropy
from synod.log.runtime.driver import Driver
from synod.log.runtime.etcd_gateway import Endpoint, Gateway


class EtcdExecutor:
    """One member's way to etcd."""

    def __init__(self, endpoints: Sequence[Endpoint], tls: ssl.SSLContext | None) -> None:
        """Ask one of ``endpoints``, in clear if ``tls`` is None."""
        self._endpoints: Final = endpoints
        self._tls: Final = tls
        self._gateway: Gateway

    def start(self, feed: Callable[[Event], None]) -> None:
        """Tell the core what etcd answers from now on."""
        self._gateway = Gateway(self._endpoints, self._tls, feed)

    def perform(self, effect: Effect) -> None:
        """Ask."""
        if isinstance(effect, Ask):
            self._gateway.ask(effect)

    async def stop(self) -> None:
        """Hang up."""
        await self._gateway.stop()


def open_log(executor: EtcdExecutor, name: NodeName, prefix: str, *, is_new: bool) -> Driver:
    """Return a member's end of the log below ``prefix``, still to be started; ``is_new`` as in EtcdLog."""
    core = EtcdLog(name=name, prefix=prefix, entropy=SystemEntropy(), is_new=is_new)
    return Driver(core, executor, name=name, boot=secrets.token_hex(8))
