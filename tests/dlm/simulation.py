# SPDX-License-Identifier: LGPL-2.1-or-later
"""Nodes with the state machine of synod-dlm.service, and models of everything around it.

The models follow the manual of each part: the kernel's DLM, bound locks, and process groups. A seed chooses
the order of all steps, and the faults. A daemon can be killed between any two effects. The checks look only
at the kernels and at what the processes were told, never at a daemon's state.
"""

import errno
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import combinations, count

from synod.base.usec import USEC_PER_SEC
from synod.dlm.core import effects, events
from synod.dlm.core.data import MESSAGES, RECORDS, Action, Member, Operation, Range, Result, View
from synod.dlm.core.machine import Controller, lockspace_id
from synod.sim.clock import Rng

NAMES = ("home", "data")
BYTES = range(4)
Step = Callable[[], None]


@dataclass(eq=False)
class Process:
    """A process with one thread, and one file."""

    owner: int
    holds: dict[int, bool] = field(default_factory=dict)
    """The bytes that it may rely on, and whether it has each exclusively."""
    call: Operation | None = None
    is_canceling: bool = False


@dataclass(eq=False)
class Space:
    """A lockspace in a kernel."""

    inode: int
    waits_for: str = "join"
    """"join", "leave" or "", while the kernel waits for event_done."""
    is_done: bool = False
    error: int = 0
    id: int = 0
    is_running: bool = False
    members: dict[int, tuple["Space", int]] = field(default_factory=dict)
    """At the last start: the lockspace of each member, and the serial number of the connection to it."""
    has_failed: bool = False
    is_dirty: bool = True
    """Whether its journal needs a recovery if the node goes away now."""
    marked: set[int] = field(default_factory=set)
    """The members that were removed with ``release_recover`` since the last start."""
    is_listed: bool = False
    """Whether the cluster's log has its bound lock."""
    processes: list[Process] = field(default_factory=lambda: [Process(1), Process(2)])


@dataclass(eq=False)
class Connection:
    """A daemon's membership of a process group."""

    node: "Node"
    id: int
    unsent: deque[bytes] = field(default_factory=deque)
    unread: deque[events.Event] = field(default_factory=deque)
    is_member: bool = True


class Node:
    """A machine: its kernel, its records in /run, and its daemon."""

    def __init__(self, world: "World", number: int) -> None:
        self.world, self.number, self.name = world, number, f"node{number}"
        self.boot()

    def boot(self) -> None:
        self.is_on = True
        self.spaces: dict[str, Space] = {}
        self.configured: dict[str, dict[int, bool]] = {}
        """The members in configfs, and whether each entry is new since the last start."""
        self.peers: dict[int, int] = {}
        self.uevents: deque[events.Event | None] = deque()
        """None stands for an event that makes the daemon look at sysfs."""
        self.unread_calls: deque[tuple[Process, Operation]] = deque()
        self.read_calls: list[tuple[Process, Operation]] = []
        self.records: dict[str, bytes] = {}
        self.inbox: Operation | None = None
        self.has_monitor = False
        self.controller: Controller | None = None
        self.groups: dict[str, Connection | None] = {}
        self.claims: dict[str, Member] = {}
        self.seen = len(self.world.views) - 1
        self.has_views = False
        self.killed_in: int | None = None

    # The daemon

    def start_daemon(self) -> None:
        self.controller, self.has_views = Controller(self.name, self.number, f"::{self.number}"), False
        if self.inbox is not None:
            self.records.setdefault(self.inbox.key, RECORDS.encode(self.inbox))
        self.inbox = None
        records = [RECORDS.decode(data) for data in self.records.values()]
        inodes = {name: space.inode for name, space in self.spaces.items()}
        self.execute(self.controller.restore(records, inodes, were_stopped=not self.has_monitor))
        self.has_monitor |= self.controller is not None
        self.uevents.append(None)

    def kill_daemon(self) -> None:
        for name in list(self.groups):
            self.leave_group(name)
        self.controller, self.groups, self.claims, self.killed_in = None, {}, {}, None

    def stop_daemon(self) -> None:
        self.kill_daemon()
        self.has_monitor = False
        for space in self.spaces.values():
            space.is_running = False

    def feed(self, event: events.Event) -> None:
        if self.controller is not None:
            self.execute(self.controller.step(event, self.world.now))

    def execute(self, todo: Iterable[effects.Effect]) -> None:
        for effect in todo:
            if self.killed_in == 0:
                self.kill_daemon()
            if self.controller is None:
                return
            self.killed_in = self.killed_in and self.killed_in - 1
            self.execute_one(effect)

    def execute_one(self, effect: effects.Effect) -> None:  # noqa: C901 (a table, one case per kind)
        space = self.spaces.get(getattr(effect, "lockspace", ""), Space(0))
        match effect:
            case effects.Save():
                self.records |= {one.key: RECORDS.encode(one) for one in effect.stored}
                for one in effect.deleted:
                    self.records.pop(one.key, None)
                self.inbox = None
            case effects.Open(lockspace=name):
                space.id, self.groups[name] = lockspace_id(name), None
            case effects.Claim():
                self.claims[effect.lockspace] = effect.me
            case effects.Close(lockspace=name):
                self.leave_group(name)
                for table in self.groups, self.claims, self.configured:
                    table.pop(name, None)
            case effects.Multicast():
                connection = self.groups[effect.lockspace]
                assert connection is not None
                connection.unsent.append(MESSAGES.encode(effect.message))
            case effects.SetRunning(is_running=True) if space.inode:
                self.start(effect.lockspace, space)
            case effects.SetRunning():
                space.is_running = False
            case effects.SetMember(is_member=True):
                self.configured.setdefault(effect.lockspace, {}).setdefault(effect.number, True)
            case effects.SetMember():
                self.configured.get(effect.lockspace, {}).pop(effect.number, None)
                space.marked |= {effect.number} if effect.must_recover else set()
            case effects.AddPeer():
                self.peers.setdefault(effect.peer.number, next(self.world.serials))
            case effects.RemovePeer():
                self.check_disconnection(effect.number)
                self.peers.pop(effect.number, None)
            case effects.Complete() if effect.inode == space.inode:
                space.is_done, space.error = True, effect.error
            case effects.Answer():
                self.answer(effect.operation, effect.result)
            case effects.Log():
                self.world.journal.append(f"{self.name}: {effect.text}")

    def read_uevents(self) -> None:
        while self.uevents and self.controller is not None:
            self.read_uevent()

    def read_uevent(self) -> None:
        if (event := self.uevents[0]) is None:
            for name, space in list(self.spaces.items()):
                nonce = next(self.world.serials)
                self.feed(events.JoinRequested(lockspace=name, inode=space.inode, nonce=nonce))
        elif not isinstance(event, events.Removed) or event.lockspace not in self.spaces:
            self.feed(event)
        if self.controller is not None:
            self.uevents.popleft()

    def read_call(self) -> None:
        process, operation = self.unread_calls.popleft()
        self.inbox = operation = replace(operation, serial=next(self.world.serials))
        self.read_calls += [] if operation.action is Action.CLOSE else [(process, operation)]
        self.feed(events.Called(operation=operation))

    # The cluster

    def claim(self, name: str) -> None:
        space = self.spaces[name]
        if not space.is_listed:
            space.is_listed = True
            self.world.holders[name, self.claims[name]] = space
            self.world.commit()
        if self.killed_in == 0:
            self.kill_daemon()
        else:
            del self.claims[name]
            self.feed(events.Claimed(lockspace=name))

    def observe(self) -> None:
        self.seen = self.world.rng.between(self.seen + self.has_views, len(self.world.views) - 1)
        self.has_views = True
        self.feed(events.ViewsChanged(views=self.world.views[self.seen]))

    def join_group(self, name: str) -> None:
        connection = self.groups[name] = Connection(self, next(self.world.serials))
        self.world.groups[name].append(connection)
        self.feed(events.Connected(lockspace=name, id=connection.id))

    def leave_group(self, name: str) -> None:
        """What the daemon has written may still be delivered, before the others learn of its end."""
        if (connection := self.groups.get(name)) is not None and connection.is_member:
            for _ in range(self.world.rng.below(len(connection.unsent) + 1)):
                self.world.multicast(name, connection)
            connection.is_member = False
            self.world.groups[name].remove(connection)
            for other in self.world.groups[name]:
                other.unread.append(events.SenderGone(lockspace=name, sender=connection.id))

    def receive(self, name: str, connection: Connection) -> None:
        if connection.unread:
            self.feed(connection.unread.popleft())
        else:
            self.groups[name] = None
            self.feed(events.Connected(lockspace=name, id=None))

    # The kernel

    def start(self, name: str, space: Space) -> None:
        """Start the recovery, as a write of 1 to ``control`` does, and check that this is safe."""
        assert not space.is_running, "a running lockspace is started"
        assert space.id == lockspace_id(name)
        configured, before = self.configured[name], space.members
        assert set(configured) <= {self.number, *self.peers}, "a member has no address"
        for number, (other, connection) in before.items():
            is_kept = number in configured and not configured[number]
            if is_kept:
                continue
            # An older kernel ignores the mark, but it has no withdrawal that needs it.
            is_cut = self.peers.get(number) != connection
            self.world.recoveries += is_cut or number in space.marked
            if other.has_failed:
                assert not other.is_listed, "the locks of a node are recovered before it is fenced"
            if other.is_dirty:
                assert is_cut or (number in space.marked and other.waits_for), "a journal is not replayed"
        space.marked = set()
        listed = {one.number: self.world.known[name, one] for one in self.world.views[self.seen][name]}
        space.members = {
            number: (listed[number], self.peers.get(number, 0)) if is_new else before[number]
            for number, is_new in configured.items()
        }
        assert {number: other for number, (other, _) in space.members.items()} == listed, "wrong members"
        self.configured[name], space.is_running = dict.fromkeys(configured, False), True
        self.world.starts += 1
        for node in self.world.nodes:
            other = node.spaces.get(name) if node.is_on else None
            if other is not None and other is not space and other.is_running:
                theirs = {number: one for number, (one, _) in other.members.items()}
                assert theirs == listed, f"{name} starts while it runs with other members on {node.name}"

    def check_disconnection(self, number: int) -> None:
        for name, space in self.spaces.items():
            assert not (space.is_running and number in space.members), f"{name} runs with a removed peer"

    def mount(self, name: str) -> None:
        self.spaces[name] = Space(next(self.world.serials))
        self.uevents.append(None)

    def unmount(self, name: str, *, withdraws: bool = False) -> None:
        space = self.spaces[name]
        for process in space.processes:
            self.begin_call(space, process, Action.CLOSE, BYTES[0], BYTES[-1], is_exclusive=False)
        space.waits_for, space.is_dirty = "leave", withdraws
        self.uevents.append(events.LeaveRequested(lockspace=name, must_recover=withdraws))

    def wake(self, name: str) -> None:
        """Continue a join or a leave after ``event_done``."""
        space = self.spaces[name]
        space.is_dirty &= not space.error
        if space.waits_for == "leave" or space.error:
            del self.spaces[name]
            space.is_running = False
            self.uevents.append(events.Removed(lockspace=name))
        else:
            space.waits_for, space.is_done = "", False

    def begin_call(
        self, space: Space, process: Process, action: Action, start: int, end: int, *, is_exclusive: bool
    ) -> None:
        wanted = Range(
            file=7,
            node=self.number,
            owner=process.owner,
            pid=1,
            start=start,
            end=end,
            is_exclusive=is_exclusive,
        )
        operation = Operation(serial=0, lockspace_id=space.id, action=action, range=wanted)
        self.unread_calls.append((process, operation))
        process.call = None if action is Action.CLOSE else operation
        if action in (Action.UNLOCK, Action.CLOSE):
            process.holds = {byte: mode for byte, mode in process.holds.items() if not start <= byte <= end}

    def cancel(self, process: Process) -> None:
        assert process.call is not None
        process.is_canceling = True
        self.unread_calls.append((process, replace(process.call, action=Action.CANCEL)))

    def answer(self, operation: Operation, result: Result) -> None:
        """Match a result as the kernel does: a wait by its fields, and any other call by its position."""
        waits = operation.action is Action.WAIT
        matches = (
            call
            for call in self.read_calls
            if call[1].lockspace_id == operation.lockspace_id and (call[1].action is Action.WAIT) is waits
            if not waits or call[1].range == operation.range
        )
        if (call := next(matches, None)) is None:
            return
        assert call[1].serial == operation.serial, "a result ends the wrong call"
        self.read_calls.remove(call)
        process, wanted = call[0], operation.range
        self.world.results.append((operation.action, result.error))
        if operation.action is Action.CANCEL:
            process.is_canceling = False
            if result.error:
                return
            self.read_calls = [one for one in self.read_calls if one[0] is not process]
        elif operation.action in (Action.TRY, Action.WAIT) and not result.error:
            process.holds |= dict.fromkeys(range(wanted.start, wanted.end + 1), wanted.is_exclusive)
        else:
            assert result.error in (0, errno.EAGAIN), result
        process.call = None

    def steps(self) -> Iterator[Step]:
        """Yield what can happen on this node without a user and without a fault."""
        for name, space in self.spaces.items():
            if space.waits_for and space.is_done:
                yield partial(self.wake, name)
        if (controller := self.controller) is None:
            yield self.start_daemon
            return
        if self.uevents:
            yield self.read_uevents
        if self.unread_calls and controller.accepts_calls:
            yield self.read_call
        if not self.has_views or self.seen < len(self.world.views) - 1:
            yield self.observe
        if controller.deadline is not None and controller.deadline <= self.world.now:
            yield partial(self.feed, events.Tick())
        yield from self.cluster_steps()

    def cluster_steps(self) -> Iterator[Step]:
        """The agent releases a lock that is gone before it requests another."""
        if not any(
            one.number == self.number and not self.has(space)
            for (_, one), space in self.world.holders.items()
        ):
            yield from (partial(self.claim, name) for name in self.claims if name in self.spaces)
        for name, connection in self.groups.items():
            if connection is None:
                yield partial(self.join_group, name)
                continue
            if connection.unread or not connection.is_member:
                yield partial(self.receive, name, connection)
            if connection.unsent and connection.is_member:
                yield partial(self.world.multicast, name, connection)

    def has(self, space: Space) -> bool:
        return self.is_on and space in self.spaces.values()


class World:
    """Three nodes, the holders of their bound locks, and the process groups."""

    def __init__(self, seed: int) -> None:
        self.rng, self.serials, self.now = Rng("dlm", seed), count(1), 1
        self.holders: dict[tuple[str, Member], Space] = {}
        self.known: dict[tuple[str, Member], Space] = {}
        self.views: list[dict[str, View]] = [{}]
        self.groups: dict[str, list[Connection]] = {name: [] for name in NAMES}
        self.journal: list[str] = []
        self.results: list[tuple[Action, int]] = []
        self.starts = self.recoveries = 0
        self.nodes = [Node(self, number) for number in (1, 2, 3)]

    def commit(self) -> None:
        self.known |= self.holders
        self.views.append(
            {name: tuple(sorted(one for at, one in self.holders if at == name)) for name in NAMES}
        )

    def multicast(self, name: str, sender: Connection) -> None:
        message = MESSAGES.decode(sender.unsent.popleft())
        event = events.Delivered(lockspace=name, sender=sender.id, node=sender.node.name, message=message)
        for connection in self.groups[name]:
            connection.unread.append(event)

    def release(self, node: Node) -> None:
        """End the locks of a node's lockspaces that are gone, by its agent's report or by its fencing."""
        for key in [key for key, space in self.holders.items() if key[1].number == node.number]:
            if not node.has(self.holders[key]):
                self.holders.pop(key).is_listed = False
        self.commit()

    def cut_power(self, node: Node) -> None:
        node.kill_daemon()
        node.is_on = False
        for space in node.spaces.values():
            space.has_failed = True

    def steps(self, *, may_fence: bool = True) -> list[Step]:
        found = [step for node in self.nodes if node.is_on for step in node.steps()]
        for node in self.nodes:
            gone = [
                space
                for (_, one), space in self.holders.items()
                if one.number == node.number and not node.has(space)
            ]
            if gone and (may_fence or not any(space.has_failed for space in gone)):
                found.append(partial(self.release, node))
        return found

    def run(self, steps: int, *, may_fence: bool = True) -> bool:
        """Take up to so many steps, and return whether nothing is left to do."""
        for _ in range(steps):
            if not (possible := self.steps(may_fence=may_fence)):
                return True
            self.rng.pick(possible)()
            self.check_posix_locks()
        return False

    def settle(self, *, may_fence: bool = True) -> None:
        assert self.run(20_000, may_fence=may_fence), "the daemons do not come to rest"

    def check_posix_locks(self) -> None:
        """A dead node's locks count until it is fenced. A pending call may already have weakened a lock."""
        for name in NAMES:
            spaces = [space for (at, _), space in self.holders.items() if at == name]
            for one, other in combinations([process for space in spaces for process in space.processes], 2):
                for byte in one.holds.keys() & other.holds.keys():
                    assert not any(_is_sure(each, byte) for each in (one, other)), (
                        f"two processes have byte {byte}"
                    )

    # Users and faults

    def use(self) -> None:
        """Mount, unmount, or call fcntl(2). The kernel serializes the joins and leaves of a node."""
        rng, node, name = self.rng, self.rng.pick(self.nodes), self.rng.pick(NAMES)
        is_busy, space = any(one.waits_for for one in node.spaces.values()), node.spaces.get(name)
        if not node.is_on:
            node.boot()
        elif space is None:
            if not is_busy and node.has_monitor:
                node.mount(name)
        elif not space.waits_for:
            process, start = rng.pick(space.processes), rng.pick(BYTES)
            if (
                not is_busy
                and rng.chance(0.08)
                and not any(one.call or one.is_canceling for one in space.processes)
            ):
                node.unmount(name, withdraws=rng.chance(0.2))
            elif process.call is None and not process.is_canceling:
                action = rng.pick(
                    (Action.TRY, Action.WAIT, Action.WAIT, Action.UNLOCK, Action.CLOSE, Action.TEST)
                )
                node.begin_call(
                    space,
                    process,
                    action,
                    start,
                    rng.between(start, BYTES[-1]),
                    is_exclusive=rng.chance(0.5),
                )
            elif (
                process.call is not None and process.call.action is Action.WAIT and not process.is_canceling
            ):
                node.cancel(process)

    def disturb(self) -> None:
        rng, node = self.rng, self.rng.pick(self.nodes)
        fault = rng.pick(("kill", "kill", "kill", "stop", "group", "power", "time"))
        if fault == "time":
            self.now += 20 * USEC_PER_SEC
        elif not node.is_on:
            pass
        elif fault == "kill":
            node.killed_in = rng.below(12)
        elif fault == "stop":
            node.stop_daemon()
        elif fault == "group":
            node.leave_group(rng.pick(NAMES))
        else:
            self.cut_power(node)

    def check_rest(self) -> None:
        """Each lockspace runs with exactly the nodes that have it, and no call waits without a reason."""
        for name in NAMES:
            spaces = {
                node.number: node.spaces[name] for node in self.nodes if node.is_on and name in node.spaces
            }
            processes = [process for space in spaces.values() for process in space.processes]
            for space in spaces.values():
                assert (space.is_running, space.waits_for) == (True, ""), name
                assert {number: other for number, (other, _) in space.members.items()} == spaces
            for process in processes:
                assert not process.is_canceling
                if (call := process.call) is not None:
                    wanted = range(call.range.start, call.range.end + 1)
                    modes = [
                        one.holds[byte]
                        for one in processes
                        for byte in wanted
                        if one is not process and byte in one.holds
                    ]
                    assert call.action is Action.WAIT
                    assert any(modes) or (modes and call.range.is_exclusive), (
                        "a process waits for a free lock"
                    )
        for node in (one for one in self.nodes if one.is_on and not one.spaces):
            assert (node.peers, node.configured, set(node.records) - {"peers"}) == ({}, {}, set())


def _is_sure(process: Process, byte: int) -> bool:
    """Whether a process has a byte exclusively, and is not asking to share it."""
    call = process.call
    asks = call is not None and call.action in (Action.TRY, Action.WAIT) and not call.range.is_exclusive
    return process.holds[byte] and not (
        call is not None and asks and call.range.start <= byte <= call.range.end
    )
