# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clients that keep a few registers in the log, and remember what they were told.

A write goes through the log and is answered once it is applied on the client's own node; a read waits for
a barrier there, then looks at that node's copy. Whoever hears that the outcome is open asks again with the
same request id, a few times; then it gives up, and the write may take effect whenever it likes.
"""

import json
from dataclasses import dataclass
from typing import Final

from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId
from synod.sim.core.history import Call, Recorder, Value, specify
from synod.sim.core.violation import ViolationError
from synod.sim.log.host import DIGEST_BYTES, Host, Replica

KEYS: Final = ("x", "y")


def encode(key: str, call: Call) -> bytes:
    """Return a call as the payload of an entry."""
    return json.dumps([key, *call]).encode()


class Registers(Replica):
    """The registers as the entries up to some point make them."""

    def __init__(self) -> None:
        super().__init__()
        self.values: dict[str, Value] = {}
        self.answers: dict[ReqId, Value] = {}
        """A request that comes twice is answered as the first time."""

    def apply(self, effect: Committed | Install) -> None:
        """Take the next entry, or the state that stands for many."""
        super().apply(effect)
        if isinstance(effect, Install):
            self.values, answers = json.loads(effect.state[:-DIGEST_BYTES])
            self.answers = {ReqId(client=client, boot=boot, seq=seq): answer
                            for client, boot, seq, answer in answers}
        elif not effect.duplicate:
            key, *call = json.loads(effect.payload)
            self.values[key], self.answers[effect.req] = specify(self.values.get(key), tuple(call))

    @property
    def state(self) -> bytes:
        """What a snapshot holds of them."""
        answers = [[req.client, req.boot, req.seq, answer] for req, answer in self.answers.items()]
        return json.dumps([self.values, answers]).encode() + super().state


@dataclass(slots=True)
class Write:
    """A write whose client waits."""

    number: int
    """In the history."""

    payload: bytes
    tries: int = 1
    is_open: bool = False
    """Whether an attempt ended without saying whether it will take effect."""


class Clients:
    """Those of one node, in one of its lives, and what they wait for."""

    def __init__(self, host: Host, boot: int, recorder: Recorder) -> None:
        self._host = host
        self._name = host.name
        self._boot = f"b{boot}"
        self._recorder = recorder
        self._seq = 0
        self._writes: dict[ReqId, Write] = {}
        self._reads: dict[int, tuple[int, str]] = {}  # token -> number in the history, key
        self._answered: dict[ReqId, bytes] = {}
        self._repeated: dict[ReqId, None] = {}

    @property
    def replica(self) -> Registers:
        """This node's copy."""
        assert isinstance(self._host.replica, Registers)
        return self._host.replica

    def write(self, key: str, call: Call, size: int) -> tuple[ReqId, bytes]:
        """Begin to write; return what is to be proposed, at least ``size`` bytes."""
        self._seq += 1
        req = ReqId(client=self._name, boot=self._boot, seq=self._seq)
        number = self._recorder.begin(f"{self._name}/{self._boot}/{self._seq}", key, call)
        self._writes[req] = Write(number, encode(key, call).ljust(size))
        return req, self._writes[req].payload

    def read(self, key: str) -> int:
        """Begin to read; return the token of the barrier."""
        number = self._recorder.begin(f"{self._name}/{self._boot}", key, ("read",))
        self._reads[number] = number, key
        return number

    def committed(self, entry: Committed) -> None:
        """Answer whoever waits for an entry that was applied."""
        write = self._writes.pop(entry.req, None)
        if write is None:
            return
        if entry.req not in self.replica.answers:
            raise ViolationError(f"exactly once: {entry.req} is marked as a duplicate but never took effect")
        self._recorder.end(write.number, self.replica.answers[entry.req])
        self._answered[entry.req] = write.payload

    def repeat(self, number: int) -> tuple[ReqId, bytes] | None:
        """Return a proposal that was answered: the client missed that, and asks once more."""
        if not self._answered:
            return None
        req, payload = list(self._answered.items())[number % len(self._answered)]
        self._repeated[req] = None
        return req, payload

    def ready(self, token: int) -> None:
        """Answer a read from this node's copy."""
        number, key = self._reads.pop(token)
        self._recorder.read_at[number] = self.replica.index
        self._recorder.end(number, self.replica.values.get(key))

    def failed(self, token: int) -> None:
        """Note that a read can not be had."""
        self._recorder.fail(self._reads.pop(token)[0])

    def rejected(self, req: ReqId, *, definite: bool, tries: int) -> bool:
        """Note that an attempt failed; return whether the client tries again, so many times in all."""
        write = self._writes.get(req)
        if req in self._repeated:
            return False
        if write is None:
            raise ViolationError(f"one answer: {req} was rejected after it was committed")
        write.is_open |= not definite
        write.tries += 1
        if write.tries <= tries:
            return True
        del self._writes[req]
        if not write.is_open:
            self._recorder.fail(write.number)
        return False

    def again(self, req: ReqId) -> bytes | None:
        """Return what to propose once more; None if the answer has come meanwhile."""
        write = self._writes.get(req)
        return write.payload if write is not None else None
