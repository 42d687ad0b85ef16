# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects the state machine to the kernel and to the cluster.

An unexpected error ends the process. That is safe at any moment, and PID 1 starts the next daemon.
"""

import asyncio
import errno
import logging
import secrets
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, assert_never

from synod.base.codec import MalformedError
from synod.base.usec import USEC_PER_SEC
from synod.client import Change, Client, Group, Identity, Reason
from synod.client.errors import NoAgentError, NotConfiguredError, SynodError
from synod.dlm import claims, kernel
from synod.dlm.core import effects, events
from synod.dlm.core.data import MESSAGES, Member, Message, Record
from synod.dlm.core.machine import Controller, lockspace_id
from synod.dlm.store import Store
from synod.loop.clock import now
from synod.loop.tasks import spawn

RETRY_SEC: Final = 0.5
"""The interval between attempts to join a process group or to request a lock."""

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _Link:
    """The work for one lockspace."""

    tasks: list[asyncio.Task[None]] = field(default_factory=list)
    outbox: asyncio.Queue[bytes] = field(default_factory=asyncio.Queue)
    """Replaced for each membership of the process group."""


class Daemon:
    """Serves the lockspaces of this node."""

    def __init__(
        self,
        client: Client,
        me: Identity,
        store: Store,
        netlink: socket.socket,
        device: kernel.PosixLockDevice,
        show: Callable[[str], object],
    ) -> None:
        """``netlink`` has the kernel's uevents, and does not block. ``show`` gets each new status line."""
        self._client = client
        self._store = store
        self._netlink = netlink
        self._device = device
        self._show = show
        self._controller = Controller(me.node, me.number, me.addresses[0])
        self._loop = asyncio.get_running_loop()
        self._links: dict[str, _Link] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._is_reading = False
        self._status = ""

    def restore(self, records: list[Record], *, were_stopped: bool) -> None:
        """Continue the work of the previous daemon, and answer what the kernel has asked since."""
        # An operation that was saved may be answered now, and must not be taken from the inbox again.
        if (unsaved := self._device.peek()) is not None and all(one.key != unsaved.key for one in records):
            self._store.save(effects.Save(stored=(unsaved,)))
            records = [*records, unsaved]
        self._device.clear()
        self._execute(self._controller.restore(records, kernel.inodes(), were_stopped=were_stopped))
        self._read_uevents()
        self._find_joins()
        self._loop.add_reader(self._netlink, self._read_uevents)

    async def run(self) -> None:
        """Follow the members of all lockspaces. Raises SynodError when the message bus has ended.

        NotConfiguredError is retried while a lockspace exists: if this daemon exits, the kernel stops it.
        """
        while True:
            try:
                async for holders in self._client.observe_holders(claims.PREFIX):
                    self._feed(events.ViewsChanged(views=claims.views_of(holders)))
            except NotConfiguredError:  # also the answer of an agent in degraded mode
                if not self._links:
                    raise
            await asyncio.sleep(RETRY_SEC)

    def _feed(self, event: events.Event) -> None:
        self._execute(self._controller.step(event, now()))

    def _execute(self, todo: Iterable[effects.Effect]) -> None:
        for effect in todo:
            self._execute_one(effect)
        controller = self._controller
        if self._timer is not None:
            self._timer.cancel()
        if (deadline := controller.deadline) is not None:
            self._timer = self._loop.call_later((deadline - now()) / USEC_PER_SEC, self._feed, events.Tick())
        if self._is_reading != controller.accepts_calls:
            self._is_reading = controller.accepts_calls
            self._loop.remove_reader(self._device)
            if self._is_reading:
                self._loop.add_reader(self._device, self._read_call)
        if self._status != (status := controller.status):
            self._status = status
            self._show(status)

    def _execute_one(self, effect: effects.Effect) -> None:  # noqa: C901 (a table, one case per kind)
        match effect:
            case effects.Save():
                self._store.save(effect)
            case effects.Multicast():
                self._links[effect.lockspace].outbox.put_nowait(MESSAGES.encode(effect.message))
            case effects.Answer():
                self._device.answer(effect.operation, effect.result)
            case effects.Open(lockspace=name):
                kernel.write(name, "id", lockspace_id(name))
                link = self._links[name] = _Link()
                link.tasks.append(spawn(self._stay_in_group(name, link)))
            case effects.Claim(lockspace=name):
                self._links[name].tasks.append(spawn(self._claim(name, effect.me)))
            case effects.Close(lockspace=name):
                for task in self._links.pop(name, _Link()).tasks:
                    task.cancel()
                kernel.remove_space(name)
            case effects.SetRunning():
                kernel.write(effect.lockspace, "control", int(effect.is_running))
            case effects.SetMember(is_member=True):
                kernel.add_member(effect.lockspace, effect.number)
            case effects.SetMember():
                kernel.remove_member(effect.lockspace, effect.number, must_recover=effect.must_recover)
            case effects.AddPeer():
                kernel.add_peer(effect.peer.number, effect.peer.address)
            case effects.RemovePeer():
                kernel.remove_peer(effect.number)
            case effects.Complete():
                if kernel.inodes().get(effect.lockspace) == effect.inode:
                    kernel.write(effect.lockspace, "event_done", -effect.error)
            case effects.Log():
                _logger.log(logging.ERROR if effect.is_error else logging.INFO, "%s", effect.text)
            case _:
                assert_never(effect)

    # The kernel

    def _read_uevents(self) -> None:
        try:
            for event in kernel.uevents(self._netlink):
                if event.action == "offline":
                    self._feed(
                        events.LeaveRequested(lockspace=event.lockspace, must_recover=event.must_recover)
                    )
                elif event.action == "online":
                    self._find_joins()
                elif event.lockspace not in kernel.inodes():
                    self._feed(events.Removed(lockspace=event.lockspace))
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            _logger.warning(
                "Some events of the kernel were lost. If an unmount hangs now, reboot this node."
            )
            self._find_joins()

    def _find_joins(self) -> None:
        """Ask sysfs, because an event may be old. The state machine ignores the lockspaces that it knows."""
        for name, inode in kernel.inodes().items():
            self._feed(events.JoinRequested(lockspace=name, inode=inode, nonce=secrets.randbits(63)))

    def _read_call(self) -> None:
        self._device.fetch(now())
        if (operation := self._device.peek()) is not None:
            saving, *others = self._controller.step(events.Called(operation=operation), now())
            self._execute_one(saving)
            self._device.clear()
            self._execute(others)

    # The cluster

    async def _claim(self, lockspace: str, me: Member) -> None:
        name, path, refusal = claims.name_of(lockspace), str(kernel.LOCKSPACES / lockspace), ""
        while True:
            try:
                await self._client.bind_lock(name, path, is_shared=True, value=claims.value_of(me))
            except NoAgentError:
                await asyncio.sleep(RETRY_SEC)
                continue
            except SynodError as error:
                refusal = str(error)
            self._feed(events.Claimed(lockspace=lockspace, refusal=refusal))
            return

    async def _stay_in_group(self, lockspace: str, link: _Link) -> None:
        last_error = ""
        while True:
            try:
                async with self._client.join_group(claims.name_of(lockspace)) as group:
                    last_error, link.outbox = "", asyncio.Queue()
                    await self._exchange(lockspace, group, link.outbox)
            except SynodError as error:
                if last_error != str(error):
                    last_error = str(error)
                    _logger.warning(
                        "The lockspace '%s' has no process group, retrying: %s", lockspace, error
                    )
            self._feed(events.Connected(lockspace=lockspace, id=None))
            await asyncio.sleep(RETRY_SEC)

    async def _exchange(self, lockspace: str, group: Group, outbox: asyncio.Queue[bytes]) -> None:
        async def send() -> None:
            with suppress(SynodError):  # the receiving side gets the reason
                while True:
                    await group.send(await outbox.get())

        sending = spawn(send())
        try:
            self._feed(events.Connected(lockspace=lockspace, id=group.me.id))
            async for event in group:
                if isinstance(event, Change):
                    if event.reason is not Reason.JOINED:
                        self._feed(events.SenderGone(lockspace=lockspace, sender=event.member.id))
                elif event.sender.uid == 0 and (message := _decode(event.data)) is not None:
                    who = event.sender
                    self._feed(
                        events.Delivered(lockspace=lockspace, sender=who.id, node=who.node, message=message)
                    )
        finally:
            sending.cancel()


def _decode(data: bytes) -> Message | None:
    """Return None for anything else, such as a line from ``synodctl group send``."""
    with suppress(MalformedError):
        if isinstance(message := MESSAGES.decode(data), Message):
            return message
    return None
