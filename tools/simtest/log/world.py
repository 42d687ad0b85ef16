# SPDX-License-Identifier: LGPL-2.1-or-later
"""The base of the log simulation: nodes and their disks in a single thread, in virtual time.

World executes the effects. Its subclasses decide when messages arrive and when writes complete: SeededWorld
draws that from a seed, and the golden scripts of tests/log/raft specify every step.
"""

from collections.abc import Callable, Sequence

from simtest.log.checks import SafetyChecker
from simtest.log.host import Host
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.log.protocol.effects import Committed, Effect, Install, Persist, Send
from synod.log.protocol.events import Event, Several, Tick
from synod.log.protocol.messages import Message
from synod.log.protocol.timing import Timing
from synod.sim.clock import Rng
from synod.sim.trace import Trace


class World:
    """All hosts and the checker."""

    def __init__(
        self,
        founders: Sequence[str],
        joiners: Sequence[str] = (),
        seed: object = 0,
        timing: Timing | None = None,
    ) -> None:
        self.now = Usec(1_000_000)
        self.seed = seed
        self.timing = timing if timing is not None else Timing()
        names = [NodeName(name) for name in founders]
        self.hosts = {NodeName(name): Host(NodeName(name), names) for name in [*founders, *joiners]}
        self.checker = SafetyChecker(dict(self.hosts))
        self.steps = 0
        self.say: Callable[[str], None] | None = None
        """If set, called with a line of text for each event and effect."""

        self._trace = Trace(Event, Effect)

    @property
    def trace(self) -> str:
        """A digest of everything that happened so far."""
        return self._trace.digest

    def boot(self, host: Host) -> None:
        """Start a node that is down; raise StorageError if its disk is damaged."""
        self.checker.forget(host.name)
        host.start(Rng((self.seed, host.name, host.boot)), self.timing)
        self.step(host, Tick())

    def step(self, host: Host, event: Event) -> tuple[Effect, ...]:
        """Pass an event to a node, check the invariants, and execute the effects."""
        self.steps += 1
        local = self.local_time(host)
        for one in event.events if isinstance(event, Several) else (event,):
            self.checker.hear(host, one, self.now, local)
        effects = host.raft.step(event, local)
        host.knows = max(host.knows, host.raft.commit_index)
        self._note(host, event, effects)
        self.checker.see(host, effects)
        for effect in effects:
            match effect:
                case Send(peer=peer, message=message):
                    other = self.hosts.get(peer)
                    if other is not None and host.accepts(other) and other.accepts(host):
                        self.post(host, other, message)
                case Persist():
                    host.writing.append(effect)
                    self.written_later(host, effect)
                case Committed() | Install():
                    host.replica.apply(effect)
                    self.checker.compare(host.name, host.replica.index, host.replica.digest)
                    self.tell(host, effect)
                case _:
                    self.tell(host, effect)
        self.stepped(host)
        return effects

    def remark(self, text: str) -> None:
        """Pass a line with the current time to ``say``, if that is set."""
        if self.say is not None:
            self.say(f"{self.now / USEC_PER_SEC:12.6f} {text}")

    def _note(self, host: Host, event: Event, effects: Sequence[Effect]) -> None:
        raft = host.raft
        kinds = [type(item) for item in (event, *effects)]
        self._trace.add(self.now, host.name, raft.term, raft.last_index, raft.commit_index, kinds)
        if self.say is not None:
            self.remark(f"{host.name} <- {event}")
            for effect in effects:
                self.remark(f"{host.name} -> {effect}")

    # For the subclasses

    def local_time(self, host: Host) -> Usec:
        """Return the time on a node's own clock."""
        return self.now

    def post(self, source: Host, target: Host, message: Message) -> None:
        """Deliver a message, or lose it."""
        raise NotImplementedError

    def written_later(self, host: Host, persist: Persist) -> None:
        """Arrange for a write to become durable later."""
        raise NotImplementedError

    def tell(self, host: Host, effect: Effect) -> None:
        """Handle an effect that is meant for the user of the log."""

    def stepped(self, host: Host) -> None:
        """Called at the end of each step."""
