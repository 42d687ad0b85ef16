# SPDX-License-Identifier: LGPL-2.1-or-later
"""A cluster of three machines. Each runs a log member and an etcd server, which start and die together."""

import asyncio
from pathlib import Path

from logdriver.driver import Driver
from logdriver.etcd import EtcdExecutor, open_log
from logdriver.ordered import OrderedLog
from synod.base.ids import NodeName
from synod.log.etcd.keys import Keys
from synod.log.etcd.requests import TXN, read, txn
from synod.log.protocol.effects import Ask, Effect
from synod.log.protocol.events import Answered, Outcome
from tests.log.etcd.servers import Servers
from tests.tools.logdriver.cluster import Cluster

PREFIX = "/contract"


class Cable(EtcdExecutor):
    """A way to etcd that can be cut."""

    is_cut = False

    def start(self, feed) -> None:  # type: ignore[no-untyped-def]
        self._feed = feed
        super().start(feed)

    def perform(self, effect: Effect) -> None:
        if self.is_cut and isinstance(effect, Ask):
            answer = Answered(call=effect.call, status=Outcome.UNKNOWN, body={})
            asyncio.get_running_loop().call_later(0.1, self._feed, answer)
        else:
            super().perform(effect)


class EtcdCluster(Cluster):
    """Its machines share this one's disk and clock."""

    def __init__(self, directory: Path) -> None:
        asyncio.get_running_loop().use_real_clock()  # the leases of etcd expire in real time
        self._servers = Servers(directory, len(self.names))
        self._members: dict[NodeName, tuple[Cable, Driver]] = {}

    async def start(self, name: NodeName) -> None:
        number = self.names.index(name)
        self._servers.start(number)
        near = [*self._servers.endpoints[number:], *self._servers.endpoints[:number]]
        executor = Cable(near, None)
        log = open_log(executor, name, PREFIX, is_new=True)
        log.start()
        self._members[name] = executor, log

    async def crash(self, name: NodeName) -> None:
        self._servers.kill(self.names.index(name))
        _, log = self._members.pop(name)
        await log.stop()

    async def kept(self, name: NodeName) -> None:
        """Wait for the leader's: etcd has one for all."""
        question = txn(read(Keys(PREFIX).anchor))
        await self.until(lambda: "kvs" in self._servers.ask(TXN, question)["responses"][0]["response_range"])

    def cut(self, name: NodeName) -> None:
        self._members[name][0].is_cut = True

    def heal(self, name: NodeName) -> None:
        self._members[name][0].is_cut = False

    def log(self, name: NodeName) -> OrderedLog:
        return self._members[name][1]

    async def close(self) -> None:
        for _, log in self._members.values():
            await log.stop()
        for number in range(len(self.names)):
            self._servers.kill(number)

    @property
    def running(self) -> tuple[NodeName, ...]:
        return tuple(self._members)
