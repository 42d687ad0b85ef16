# SPDX-License-Identifier: LGPL-2.1-or-later
"""Log members without units, each a core with its etcd gateway, which share one event loop."""

import asyncio
import ssl
import time
from collections import deque
from collections.abc import Callable

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.etcd.machine import EtcdLog
from synod.log.protocol.effects import Ask, Committed, Install, ProposalRejected
from synod.log.protocol.entries import ReqId
from synod.log.protocol.events import Compact, Event, Propose, Tick
from synod.log.runtime.etcd_gateway import Gateway
from tests.log.etcd.checks import SafetyChecker
from tests.log.etcd.servers import Servers
from tests.log.etcd.world import Host, Rng

WAIT_SEC = 120.0
"""Only a bound for a test that hangs. A run at the lowest CPU priority has exceeded 20 s."""


def now() -> Usec:
    return Usec(time.monotonic_ns() // 1000)


def tls(servers: Servers) -> ssl.SSLContext | None:
    if servers.certificates is None:
        return None
    context = ssl.create_default_context(cafile=str(servers.certificates.authority))
    context.load_cert_chain(*map(str, servers.certificates.client))
    return context


class Member(Host):
    """A node that keeps its log in a real etcd."""

    def __init__(self, name: str, servers: Servers, checker: SafetyChecker) -> None:
        super().__init__(NodeName(name))
        self.checker = checker
        self.log = EtcdLog(name=self.name, prefix="/synod/test", entropy=Rng((name, now())), is_new=True)
        self.gateway = Gateway(servers.endpoints, tls(servers), self.feed)
        self.committed: dict[ReqId, None] = {}
        self.sequence = 0
        self._boot = str(now())
        self._events: deque[Event] = deque()
        self._timer: asyncio.TimerHandle | None = None

    def feed(self, event: Event) -> None:
        self._events.append(event)
        if len(self._events) > 1:
            return
        while self._events:
            self.checker.hear(self.name, self._events[0], now())
            effects = self.log.step(self._events[0], now())
            for effect in effects:
                match effect:
                    case Ask():
                        self.gateway.ask(effect)
                    case Committed():
                        self.apply(effect)
                        self.committed[effect.req] = None
                        self.checker.state(effect.index, self.state)
                    case Install(index=index, state=state):
                        self.state, self.applied = state, index
                    case ProposalRejected(req=req):
                        asyncio.get_running_loop().call_later(0.1, self.repeat, req)
                    case _:
                        pass
            self.checker.see(self.name, self.log, effects, now())
            self._events.popleft()
        self._arm()

    def _arm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        deadline = self.log.deadline
        if deadline is not None:
            delay = max(0.001, (deadline - now()) / USEC_PER_SEC)
            self._timer = asyncio.get_running_loop().call_later(delay, self.feed, Tick())

    def propose(self) -> ReqId:
        self.sequence += 1
        req = ReqId(client=self.name, boot=self._boot, seq=self.sequence)
        self.repeat(req)
        return req

    def repeat(self, req: ReqId) -> None:
        if req not in self.committed:
            self.feed(Propose(req=req, payload=str(req.seq).encode()))

    def compact(self) -> None:
        self.feed(Compact(index=self.applied, state=self.state))

    async def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        await self.gateway.stop()


async def until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + WAIT_SEC
    while not condition():
        assert time.monotonic() < deadline, f"not yet: {what}"
        await asyncio.sleep(0.01)
