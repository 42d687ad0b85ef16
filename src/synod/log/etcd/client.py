# SPDX-License-Identifier: LGPL-2.1-or-later
"""The parts of the backend that send requests to etcd. A child that has a parent has none of them."""

from typing import Final

from synod.base.usec import Usec
from synod.log.etcd.cache import Cache
from synod.log.etcd.compaction import Compaction
from synod.log.etcd.election import Election
from synod.log.etcd.read_index import ReadIndex
from synod.log.etcd.reader import Reader
from synod.log.etcd.state import State
from synod.log.etcd.writer import Writer
from synod.log.protocol.events import Answered, Event, Propose, ReadIndexRequest, Tick, TransferLeadership


class Client:
    """Uses etcd until this node gets a parent. A later client keeps only the cache, like a new agent."""

    def __init__(self, state: State, cache: Cache, *, may_be_empty: bool) -> None:
        """Begin to read etcd. The log's keys must exist there unless ``may_be_empty``."""
        self._state = state
        self.election: Final = Election(state)
        reader = Reader(state, self.election, cache, may_be_empty=may_be_empty)
        self.reader: Final = reader
        self.reads: Final = ReadIndex(state, reader, self.election)
        self.writer: Final = Writer(state, reader, self.election)
        self.compaction: Final = Compaction(state, reader, self.election)
        self._timed: Final = (self.election, reader, self.reads, self.compaction)
        reader.load()

    @property
    def deadline(self) -> Usec | None:
        """The earliest time at which handle() needs a Tick, or None if it needs none."""
        return min((part.deadline for part in self._timed if part.deadline is not None), default=None)

    def handle(self, event: Event) -> None:
        """Pass an event to the part that it concerns."""
        match event:
            case Tick():
                for part in self._timed:
                    part.tick()
            case Answered():
                self._state.answered(event)
            case Propose():
                self.writer.propose(event, quorate=self.reads.is_quorate)
            case ReadIndexRequest(token=token):
                self.reads.ask(token)
            case TransferLeadership(to=to):
                self.election.transfer(to)
            case _:
                pass  # the remaining events concern only Raft

    def close(self) -> None:
        """Cancel all requests. Reads fail, and the outcome of the proposals that were sent is unknown."""
        self.writer.abandon("this node attached to a parent before the outcome was known")
        self.reads.abandon()
        self._state.cancel()
