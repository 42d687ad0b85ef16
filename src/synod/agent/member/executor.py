# SPDX-License-Identifier: LGPL-2.1-or-later
"""Executes the engine's effects in the order in which the engine returned them."""

from collections.abc import Callable
from typing import Protocol, assert_never

from synod.agent.local.activation import ActivationFilter
from synod.agent.local.fencer import Fencer
from synod.agent.local.jobs import JobRunner
from synod.agent.member.gossip import GossipService
from synod.agent.member.log_backend import Log
from synod.agent.member.streams import Streams
from synod.agent.sites.links import LinkPool
from synod.base.ids import NodeName
from synod.base.usec import Usec
from synod.engine.protocol import effects
from synod.host.journal import Journal, Priority
from synod.host.runtime_files import GateFiles, Grant
from synod.host.watchdog import WatchdogFiles
from synod.log.protocol.effects import Ask, CancelRequests, Persist


class Clients(Protocol):
    """The receiver of the engine's replies to requests."""

    def answer(self, client: int, status: int, text: str) -> None:
        """Send the final reply."""

    def status(self, client: int, text: str) -> None:
        """Send a status line, which describes the reason for the wait."""

    def extend(self, client: int, span: Usec) -> None:
        """Extend the timeout of a waiter's unit."""


class Executor:
    """Passes each effect to the component that executes it."""

    def __init__(
        self,
        *,
        node: NodeName,
        boot: str,
        log: Log,
        streams: Streams,
        site_links: LinkPool,
        gossip: GossipService,
        jobs: JobRunner,
        watch_data: Callable[[effects.WatchData], None],
        gate_files: GateFiles,
        journal: Journal,
        clients: Clients,
        activation_filter: ActivationFilter,
        watchdog: WatchdogFiles,
        fencer: Fencer,
        order_disks: Callable[[effects.OrderDisks], None],
        power_off: Callable[[], None],
        left: Callable[[], None],
        log_closed: Callable[[effects.LogClosed], None],
    ) -> None:
        self._node = node
        self._boot = boot
        self._log = log
        self._streams = streams
        self._site_links = site_links
        self._gossip = gossip
        self._jobs = jobs
        self._watch_data = watch_data
        self._gate_files = gate_files
        self._journal = journal
        self._clients = clients
        self._activation_filter = activation_filter
        self._watchdog = watchdog
        self._fencer = fencer
        self._order_disks = order_disks
        self._power_off = power_off
        self._left = left
        self._log_closed = log_closed

    def perform(self, effect: effects.Effect) -> None:  # noqa: C901 (a table, one line per kind)
        """Execute an effect, or start executing it in the background."""
        match effect:
            case Persist() | Ask() | CancelRequests():
                self._log.perform(effect)
            case effects.Send(peer=peer, message=message):
                self._streams.send(peer, message)
            case effects.Connect():
                self._streams.connect(effect)
            case effects.Disconnect(peer=peer):
                self._streams.disconnect(peer)
            case effects.SetStreams():
                self._gossip.set_streams(effect)
                self._streams.set_wanted(effect)
            case effects.CloseStream(peer=peer, reason=reason):
                self._streams.close(peer, reason)
            case effects.PublishFact(name=name, value=value):
                self._gossip.publish(name, value)
            case effects.RunJob():
                self._jobs.run(effect)
            case effects.ReadTimeout():
                self._jobs.read_timeout(effect)
            case effects.KillUnits():
                self._jobs.kill(effect)
            case effects.ThawUnit():
                self._jobs.thaw(effect)
            case effects.SendToSite(site=site, data=data):
                self._site_links.send(site, data)
            case effects.KillLockHolders():
                self._jobs.kill_lock_holders()
            case effects.ResetFailedUnit(unit=unit):
                self._jobs.reset_failed(unit)
            case effects.Prepare(unit=unit):
                self._jobs.prepare(unit)
            case effects.WatchData():
                self._watch_data(effect)
            case effects.RefreshUnit():
                self._jobs.refresh(effect)
            case effects.StampTimer(unit=unit, at_usec=at_usec):
                self._jobs.stamp_timer(unit, at_usec)
            case effects.ReadTimer(unit=unit):
                self._jobs.read_timer(unit)
            case effects.OrderDisks():
                self._order_disks(effect)
            case effects.FollowStop():
                self._jobs.follow(effect)
            case effects.Reply(client=client, status=status, text=text):
                self._clients.answer(client, status, text)
            case effects.RefuseActivation():
                self._activation_filter.reject(effect)
            case effects.ShowStatus(client=client, text=text):
                self._clients.status(client, text)
            case effects.Extend(client=client, span=span):
                self._clients.extend(client, span)
            case effects.Report():
                self._report(effect)
            case effects.PowerOffMachine():
                self._power_off()
            case effects.Left():
                self._left()
            case effects.LogClosed():
                self._log_closed(effect)
            case effects.SetWatchdog(until=until):
                self._watchdog.set_deadline(until)
            case effects.SetTicketWatchdog(until=until):
                self._watchdog.set_ticket_deadline(until)
            case effects.Fence(order=order, target=target, action=action):
                self._fencer.fence(order, target, action)
            case effects.WithdrawFence(order=order):
                self._fencer.withdraw(order)
            case _:
                self._touch_files(effect)

    def _touch_files(  # noqa: C901 (a table as well)
        self,
        effect: effects.WriteGrant
        | effects.RemoveGrant
        | effects.WriteUp
        | effects.RemoveUp
        | effects.MarkInUse
        | effects.MarkStop
        | effects.UnmarkStop
        | effects.WriteSavedState
        | effects.RemoveSavedState
        | effects.UpdateLock
        | effects.WriteLease
        | effects.RemoveLease
        | effects.WriteIncarnation,
    ) -> None:
        match effect:
            case effects.WriteGrant(unit=unit, instance=instance, epoch=epoch, source=source):
                grant = Grant(
                    unit=unit,
                    instance=instance,
                    epoch=epoch,
                    incarnation=self._boot,
                    source=source,
                    tenures=effect.tenures,
                )
                self._jobs.killer.unseal(unit)
                self._gate_files.write_grant(grant)
            case effects.RemoveGrant(unit=unit):
                self._gate_files.remove_grant(unit)
                self._jobs.killer.seal(unit)
            case effects.WriteUp(unit=unit):
                self._gate_files.mark_up(unit)
            case effects.RemoveUp(unit=unit):
                self._gate_files.mark_down(unit)
            case effects.MarkInUse(unit=unit, is_up=is_up):
                self._gate_files.mark_in_use(unit, is_up=is_up)
            case effects.MarkStop(unit=unit):
                self._gate_files.mark_stop(unit)
            case effects.UnmarkStop(unit=unit):
                self._gate_files.unmark_stop(unit)
            case effects.WriteSavedState(unit=unit, saved_state=saved_state):
                self._gate_files.write_saved_state(unit, saved_state)
            case effects.RemoveSavedState(unit=unit):
                self._gate_files.remove_saved_state(unit)
            case effects.UpdateLock(lock=lock):
                self._gate_files.locks.update(lock)
            case effects.WriteLease():
                self._gate_files.write_lease()
            case effects.RemoveLease():
                self._gate_files.remove_lease()
            case effects.WriteIncarnation(boot=boot):
                self._boot = boot
                self._gate_files.write_incarnation(boot)
            case _:
                assert_never(effect)

    def _report(self, effect: effects.Report) -> None:
        self._journal.send(
            effect.text,
            priority=Priority(effect.priority),
            message_id=effect.message_id,
            unit=effect.unit,
            SYNOD_NODE=self._node,
            SYNOD_REASON=effect.text,
        )
