# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state machine of a node: its lockspaces, and the connections that they share.

Invariant 1: the kernel's entry for a peer belongs to one session of that peer and one of this node. Both
    ends therefore reset their sequence numbers together. The entry of a failed node is removed before any
    lockspace starts without that node; otherwise the kernel would not have its journal replayed.
    For the same reason, the entry of a node that has left in order stays until it has to be replaced.
Invariant 2: at most one operation is unanswered that is not Action.WAIT. The kernel matches the results of
    those only by their order, so a result that a new daemon repeats could otherwise end the wrong call.
"""

import errno
import zlib
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import assert_never

from synod.dlm.core import events
from synod.dlm.core.data import (
    Action,
    FileLocks,
    Leaving,
    Member,
    Membership,
    Operation,
    Peer,
    Peers,
    Phase,
    Record,
    Result,
    View,
)
from synod.dlm.core.effects import AddPeer, Complete, Effect, Log, RemovePeer, Save
from synod.dlm.core.lockspace import CLAIM_USEC, Lockspace
from synod.dlm.core.posix_locks import answer


def lockspace_id(name: str) -> int:
    """Return the number by which the kernels name a lockspace in their messages, from 1 to 2^32 - 1."""
    return zlib.crc32(name.encode()) or 1


class Controller:
    """The state of the daemon. Call restore() once, and then step()."""

    def __init__(self, node: str, number: int, address: str) -> None:
        self._me = Member(number=number, node=node, address=address, session=0, instance=0)
        self._effects: list[Effect] = []
        self._lockspaces: dict[str, Lockspace] = {}
        self._views: Mapping[str, View] | None = None
        self._peers: tuple[Peer, ...] = ()
        self._are_peers_added = False

    @property
    def deadline(self) -> int | None:
        """When Tick is due, in microseconds."""
        return min(filter(None, (one.deadline for one in self._lockspaces.values())), default=None)

    @property
    def accepts_calls(self) -> bool:
        """Whether the next operation on POSIX locks may be read from the kernel (invariant 2)."""
        lists = (one.posix_locks.operations.values() for one in self._lockspaces.values())
        return all(one.action is Action.WAIT for operations in lists for one in operations)

    @property
    def status(self) -> str:
        """One line for ``systemctl status``."""
        texts = (
            f"{name} waits for {one.awaited}" if one.awaited else name for name, one in self._open().items()
        )
        return f"Lockspaces: {'; '.join(texts) or 'none'}."

    def restore(
        self, records: Iterable[Record], inodes: Mapping[str, int], *, were_stopped: bool
    ) -> list[Effect]:
        """Continue from the records of an earlier daemon. ``inodes`` has the kernel's lockspaces by name.

        With ``were_stopped``, the kernel has stopped all lockspaces since.
        """
        saved = list(records)
        self._peers = next((one.peers for one in saved if isinstance(one, Peers)), ())
        for record in (one for one in saved if isinstance(one, Membership)):
            locks = (
                one for one in saved if isinstance(one, FileLocks) and one.lockspace == record.lockspace
            )
            self._lockspaces[record.lockspace] = Lockspace(
                record, self._effects, self._reconcile_peers, locks
            )
        for name, lockspace in list(self._lockspaces.items()):
            if inodes.get(name) != lockspace.record.inode:
                self._remove(name)
            elif lockspace.record.phase is Phase.ENDED:
                lockspace.end(lockspace.record.error)
                self._complete(lockspace)
            else:
                lockspace.open(was_stopped=were_stopped)
        operations = sorted((one for one in saved if isinstance(one, Operation)), key=lambda one: one.serial)
        for operation in operations:
            self._call(operation)
        return self._take()

    def step(self, event: events.Event, now: int) -> list[Effect]:
        """Handle an event. ``now`` is in microseconds on CLOCK_BOOTTIME."""
        match event:
            case events.JoinRequested():
                self._join(event, now)
            case events.Removed():
                self._remove(event.lockspace)
            case events.ViewsChanged():
                self._views = event.views
                for name, lockspace in self._open().items():
                    lockspace.set_view(event.views.get(name, ()))
                self._reconcile_peers()
            case events.Called():
                self._effects.append(Save(stored=(event.operation,)))
                self._call(event.operation)
            case events.Tick():
                self._give_up(now)
            case _:
                if (addressed := self._open().get(event.lockspace)) is not None:
                    self._pass_on(addressed, event, now)
        return self._take()

    def _pass_on(
        self,
        lockspace: Lockspace,
        event: events.LeaveRequested
        | events.Claimed
        | events.Connected
        | events.Delivered
        | events.SenderGone,
        now: int,
    ) -> None:
        match event:
            case events.LeaveRequested():
                # A repeated event may meet the next lockspace of this name, which has only begun to join.
                if lockspace.record.phase not in (Phase.ADMITTED, Phase.MEMBER):
                    return
                if event.must_recover:
                    self._leave(lockspace)
                else:
                    lockspace.begin_leave(now)
            case events.Claimed(refusal=""):
                lockspace.claimed(now)
            case events.Claimed():
                lockspace.fail_join(event.refusal, errno.ENOLCK)
                self._complete(lockspace)
            case events.Connected():
                lockspace.connected(event.id)
            case events.Delivered(message=Leaving(member=member)) if member == lockspace.record.me:
                self._leave(lockspace)
            case events.Delivered():
                lockspace.delivered(event.sender, event.node, event.message)
            case events.SenderGone():
                lockspace.posix_locks.sender_gone(event.sender)
            case _:
                assert_never(event)

    def _take(self) -> list[Effect]:
        effects = self._effects.copy()
        self._effects.clear()
        return effects

    def _open(self) -> dict[str, Lockspace]:
        return {name: one for name, one in self._lockspaces.items() if one.record.phase is not Phase.ENDED}

    # Joins and leaves

    def _join(self, event: events.JoinRequested, now: int) -> None:
        name, known = event.lockspace, self._lockspaces.get(event.lockspace)
        if known is not None and known.record.inode == event.inode:
            return
        self._remove(name)
        others = self._open()
        session = next((one.record.me.session for one in others.values()), event.nonce)
        me = replace(self._me, session=session, instance=event.nonce)
        record = Membership(lockspace=name, inode=event.inode, me=me, give_up_at=now + CLAIM_USEC)
        lockspace = self._lockspaces[name] = Lockspace(record, self._effects, self._reconcile_peers)
        if twin := next((other for other in others if lockspace_id(other) == lockspace_id(name)), None):
            lockspace.fail_join(f"its name has the same checksum as '{twin}'; rename one", errno.EEXIST)
            self._complete(lockspace)
        else:
            lockspace.open()
            lockspace.set_view((self._views or {}).get(name, ()))
            self._reconcile_peers()

    def _give_up(self, now: int) -> None:
        for lockspace in self._open().values():
            if lockspace.deadline is None or now < lockspace.deadline:
                continue
            if lockspace.record.phase is Phase.LEAVING:
                self._leave(lockspace)
            else:
                lockspace.fail_join(f"timed out while waiting for {lockspace.awaited}; see: synodctl status")
                self._complete(lockspace)

    def _leave(self, lockspace: Lockspace) -> None:
        lockspace.end()
        self._complete(lockspace)
        self._effects.append(Log(text=f"Left the lockspace '{lockspace.record.lockspace}'."))

    def _complete(self, ended: Lockspace) -> None:
        """Let the kernel remove a lockspace. After the last, it would wait for its peers to disconnect."""
        self._reconcile_peers()
        record = ended.record
        self._effects.append(Complete(lockspace=record.lockspace, inode=record.inode, error=record.error))

    def _remove(self, name: str) -> None:
        """Forget a lockspace that is gone. If its first recovery fails, the kernel asks for no leave."""
        if (lockspace := self._lockspaces.pop(name, None)) is not None:
            lockspace.end()
            self._reconcile_peers()
            self._effects.append(Save(deleted=(lockspace.record,)))

    def _reconcile_peers(self, failed: View = ()) -> None:
        """Follow the sessions of the other nodes, for as long as this node has one (invariant 1)."""
        if self._open() and self._views is None:
            return
        members = [one for view in (self._views or {}).values() for one in view] if self._open() else []
        by_number = {one.number: one for one in sorted(members) if one.number != self._me.number}
        peers = tuple(
            Peer(number=one.number, address=one.address, session=one.session) for one in by_number.values()
        )
        dropped, addresses = {*by_number, *(one.number for one in failed)}, {one.address for one in peers}
        former = (one for one in self._peers if one.number not in dropped and one.address not in addresses)
        peers += tuple(former) if self._open() else ()
        if peers != self._peers or not self._are_peers_added:
            self._effects += [RemovePeer(number=one.number) for one in self._peers if one not in peers]
            self._effects.append(Save(stored=(Peers(peers=peers),)))
            self._effects += [AddPeer(peer=one) for one in peers]
            self._peers, self._are_peers_added = peers, True

    # POSIX locks

    def _call(self, operation: Operation) -> None:
        """Pass a saved operation to its lockspace, or repeat its result."""
        found = (one for name, one in self._open().items() if lockspace_id(name) == operation.lockspace_id)
        lockspace = next(found, None)
        if operation.result is not None or lockspace is None:
            self._effects += answer(operation, operation.result or Result(error=errno.ENOLCK))
        elif operation.serial not in lockspace.posix_locks.operations:
            lockspace.posix_locks.call(operation)
