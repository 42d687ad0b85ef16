# SPDX-License-Identifier: LGPL-2.1-or-later
"""Clients that keep a few registers in the log, and record the results of their operations.

A write goes through the log, and completes when it is applied on the client's own node. A read waits for a
read barrier on that node, and then uses the node's replica. A client whose write fails retries a few times
with the same request id, and then gives up. If any attempt had an unknown outcome, the write may still take
effect later.
"""

import json
from dataclasses import dataclass
from typing import Final

from simtest.core.history import Call, Recorder, Value, specify
from simtest.core.violation import ViolationError
from simtest.log.host import DIGEST_BYTES, Host, Replica
from synod.log.protocol.effects import Committed, Install
from synod.log.protocol.entries import ReqId

KEYS: Final = ("x", "y")


def encode(key: str, call: Call) -> bytes:
    """Return a call as the payload of an entry."""
    return json.dumps([key, *call]).encode()


class Registers(Replica):
    """The state of the registers after a prefix of the log."""

    def __init__(self) -> None:
        super().__init__()
        self.values: dict[str, Value] = {}
        self.answers: dict[ReqId, Value] = {}
        """The result of each request. A repeated request gets the same result."""

    def apply(self, effect: Committed | Install) -> None:
        """Apply the next entry, or install a snapshot."""
        super().apply(effect)
        if isinstance(effect, Install):
            self.values, answers = json.loads(effect.state[:-DIGEST_BYTES])
            self.answers = {
                ReqId(client=client, boot=boot, seq=seq): answer for client, boot, seq, answer in answers
            }
        elif not effect.duplicate:
            key, *call = json.loads(effect.payload)
            self.values[key], self.answers[effect.req] = specify(self.values.get(key), tuple(call))

    @property
    def state(self) -> bytes:
        """The serialized state for a snapshot."""
        answers = [[req.client, req.boot, req.seq, answer] for req, answer in self.answers.items()]
        return json.dumps([self.values, answers]).encode() + super().state


@dataclass(slots=True)
class Write:
    """A write whose client waits."""

    number: int
    """The number of the operation in the history."""

    payload: bytes
    tries: int = 1
    is_open: bool = False
    """Whether an attempt has ended with an unknown outcome."""


class Clients:
    """The clients of a node during a single boot, and their pending operations."""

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
        """This node's replica."""
        assert isinstance(self._host.replica, Registers)
        return self._host.replica

    def write(self, key: str, call: Call, size: int) -> tuple[ReqId, bytes]:
        """Begin a write; return the request id and the payload, which is padded to ``size`` bytes."""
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
        """Complete the write, if any, that waits for an applied entry."""
        write = self._writes.pop(entry.req, None)
        if write is None:
            return
        if entry.req not in self.replica.answers:
            raise ViolationError(f"exactly once: {entry.req} is marked as a duplicate but never took effect")
        self._recorder.end(write.number, self.replica.answers[entry.req])
        self._answered[entry.req] = write.payload

    def repeat(self, number: int) -> tuple[ReqId, bytes] | None:
        """Return a completed proposal to send again, as if its client had missed the result."""
        if not self._answered:
            return None
        req, payload = list(self._answered.items())[number % len(self._answered)]
        self._repeated[req] = None
        return req, payload

    def ready(self, token: int) -> None:
        """Complete a read from this node's replica."""
        number, key = self._reads.pop(token)
        self._recorder.read_at[number] = self.replica.index
        self._recorder.end(number, self.replica.values.get(key))

    def failed(self, token: int) -> None:
        """Record that a read has failed."""
        self._recorder.fail(self._reads.pop(token)[0])

    def rejected(self, req: ReqId, *, definite: bool, tries: int) -> bool:
        """Record a failed attempt; return whether the client retries, for ``tries`` attempts in all."""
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
        """Return the payload to propose again, or None if the write has completed meanwhile."""
        write = self._writes.get(req)
        return write.payload if write is not None else None
