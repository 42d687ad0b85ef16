# SPDX-License-Identifier: LGPL-2.1-or-later
"""The clients of one node: they read and write a few registers in the log, and record each call.

Registers and calls are those of the simulator. If the outcome of a call is unknown, the client retries with
the same request id, a limited number of times.
"""

import asyncio
import random
import secrets
from itertools import count
from typing import Final

from faults.log.histories import HistoryWriter
from logdriver.ordered import Entry, OrderedLog
from simtest.core.history import Call, Value
from simtest.log.clients import Registers, encode
from synod.base.errors import SynodError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId

KEYS: Final = 6
"""Registers of a run: few enough that clients meet, enough that the search for an order stays short."""
WRITERS: Final = 2
"""On each node, each with one call at a time. One more only reads: it goes on where no write does."""
_PAUSE_SEC: Final = 0.08
"""At the most, between two calls: the faults are tested, not the speed."""
_TIMEOUT: Final = Usec(700 * USEC_PER_MSEC)
_TRIES: Final = 8
_SNAPSHOT_ENTRIES: Final = 150
_READ: Final = ("read",)


class Copy:
    """This node's registers, as far as the log was delivered here."""

    def __init__(self, log: OrderedLog) -> None:
        self._log = log
        self.registers = Registers()

    async def follow(self) -> None:
        """Apply what is delivered, and take a snapshot now and then."""
        async for event in self._log.stream():
            if isinstance(event, Install):
                self.registers.apply(event)
            elif isinstance(event, Entry):
                place = event.position
                self.registers.apply(
                    Committed(
                        index=place.index,
                        term=place.epoch,
                        req=event.req,
                        payload=event.payload,
                        duplicate=False,
                    )
                )
                if place.index % _SNAPSHOT_ENTRIES == 0:
                    self._log.snapshot(place, self.registers.state)

    def sum(self, run: str) -> dict[str, object]:
        """Return the fields of a histories.Sum; to be asked after a barrier."""
        answers = {
            _client(req): answer
            for req, answer in self.registers.answers.items()
            if req.boot.startswith(f"{run}-")
        }
        return {"digest": self.registers.digest.hex(), "answers": answers}


class Clients:
    """Those of one run, from their making until rest()."""

    def __init__(
        self, log: OrderedLog, copy: Copy, name: NodeName, run: str, history: HistoryWriter
    ) -> None:
        """Begin to work; ``run`` is a part of the names of registers and requests."""
        self._log = log
        self._copy = copy
        self._name = name
        self._run = run
        self._boot = f"{run}-{secrets.token_hex(4)}"
        self._history = history
        self._numbers = count(1)
        self._is_resting = False
        self._tasks = [
            asyncio.create_task(self._work(writes=number < WRITERS)) for number in range(WRITERS + 1)
        ]

    async def rest(self) -> None:
        """Let everybody finish the call under way, and end."""
        self._is_resting = True
        await asyncio.gather(*self._tasks)

    async def _work(self, *, writes: bool) -> None:
        while not self._is_resting:
            await asyncio.sleep(random.uniform(0, _PAUSE_SEC))
            key, number = f"{self._run}.{random.randrange(KEYS)}", next(self._numbers)
            value = f"{self._name}.{self._boot[-4:]}.{number}"
            changes = ("write", value), ("swap", self._copy.registers.values.get(key), value)
            await self._ask(number, key, random.choice((_READ, *changes)) if writes else _READ)

    async def _ask(self, number: int, key: str, call: Call) -> None:
        req = ReqId(client=self._name, boot=self._boot, seq=number)
        operation = self._history.begin(_client(req), key, call)
        is_open = False
        for _ in range(_TRIES):
            try:
                answer = await (self._read(key) if call == _READ else self._write(req, encode(key, call)))
            except SynodError as error:
                is_open |= not error.is_definite
                await asyncio.sleep(random.uniform(0, _PAUSE_SEC))
            else:
                self._history.end(operation, answer)
                return
        if not is_open:
            self._history.fail(operation)

    # The copy is complete when the log has answered: who follows it was woken before.

    async def _read(self, key: str) -> Value:
        await self._log.barrier(timeout_usec=_TIMEOUT)
        return self._copy.registers.values.get(key)

    async def _write(self, req: ReqId, payload: bytes) -> Value:
        await self._log.append(payload, req=req, timeout_usec=_TIMEOUT)
        return self._copy.registers.answers[req]


def _client(req: ReqId) -> str:
    """Return what a history calls the client of a request: each has one call only."""
    return f"{req.client}/{req.boot}/{req.seq}"
