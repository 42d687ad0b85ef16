# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the members to which a wanted stream is missing, and changes this node's address.

Invariants (docs/safety.md, 4.14 and 4.15):

1. Only a node itself changes its address, and only to Address=. Each change raises the address's *serial*.
   Peers and the log keep the address with the highest serial, so the order of arrival does not matter.
2. The node saves the new address before it announces it, and only when address_obstacle() finds nothing.
   Until then the peers treat it as before, which may be as a copy.
3. An address from a third node, gossip or name resolution is used only for inquiries, never for streams.
4. A report of a later generation is trusted only from the recorded address of a member that is not a
   satellite. A removed node keeps its certificate, and must not be able to stop the cluster.

Peers accept a new address before its commit, or two of three voters could not change theirs at once.
"""

import asyncio
import contextlib
import logging
import random
import socket
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import Final, Protocol

from synod.agent.local.clock import CoalescedTimer
from synod.agent.member.inquiry import Hint, Inquiries, Party, Report
from synod.agent.member.link_monitor import LinkMonitor
from synod.agent.member.membership import Member, Membership
from synod.agent.member.streams import Streams
from synod.api.dates import format_date
from synod.base.errors import CopyError, LostError, StorageError, SupersededError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.engine.cluster.suspicion import ADDRESS
from synod.engine.node import Node
from synod.engine.protocol.events import Event, MembershipRefused
from synod.engine.protocol.requests import Commit, Request
from synod.log.raft.machine import Raft
from synod.loop.tasks import spawn
from synod.model.commands import NodeState, RequestedRole, SetAddress
from synod.model.rows import is_address_list
from synod.net.authority import fingerprints
from synod.net.keys import TlsIdentity

FIRST_SEC: Final = 0.1
"""The delay before the first inquiries. Most streams of a starting agent are up by then."""
REPEAT_SEC: Final = 1.0
"""The pause between two rounds of inquiries, like the longest pause between two attempts to connect."""
ABSENT_MAX: Final = 4
"""The most members that a round queries although this node wants no stream to them."""
INQUIRIES_MAX: Final = 64
"""The most concurrent inquiries, so that the handshakes of a survey do not delay heartbeats."""
HINTS_MAX: Final = 32
"""The most hints in a report. A parent sends a report to each child that fails to connect to it."""

_logger = logging.getLogger(__name__)


class Owner(Protocol):
    """The part of the running member that Discovery uses."""

    membership: Membership
    node: Node

    async def change_membership(self, change: Callable[[Membership], Membership]) -> None:
        """Change the membership, on disk first. Raises StorageError."""

    def feed(self, event: Event) -> None:
        """Pass an event to the engine."""

    async def ask(self, request: Request) -> tuple[int, str]:
        """Send a request to the engine, and return the exit status and the text of its reply."""


def address_obstacle(
    me: NodeName, process: bytes, voters: Collection[NodeName], reports: Mapping[NodeName, Report]
) -> str:
    """Return why a process may be a copy of node ``me``, and so must not change its address; else "".

    The original could be connected to every voter that has not replied. Those voters and the original must
    not form a majority.
    """
    for name, report in reports.items():
        if report.connected_process not in (b"", process):
            return f"'{name}' is connected to another machine that runs as '{me}'"
    silent = sorted(name for name in voters if name != me and name not in reports)
    if silent and len(silent) + (me in voters) > len(voters) // 2:
        return (
            f"it needs an answer from {', '.join(silent)}; start the agent there, or if all addresses have "
            "changed, put the nodes into /etc/hosts"
        )
    return ""


class Discovery:
    """Sends and answers this node's inquiries, and acts on the reports."""

    def __init__(
        self,
        owner: Owner,
        identity: TlsIdentity,
        streams: Streams,
        link: LinkMonitor,
        address: str,
        excluded: Callable[[LostError], None],
    ) -> None:
        """``address`` is Address=, or "". ``excluded`` is called if the agent must enter degraded mode."""
        self._owner = owner
        self._streams = streams
        self._link = link
        self._configured = address
        self._excluded = excluded
        self._fingerprints = fingerprints(identity.certificate_pem)
        self._inquiries = Inquiries(identity, self._report_to, self._heard)
        self._hints: dict[NodeName, str] = {}
        self._first_hand: dict[NodeName, Hint] = {}
        """The changed addresses that members reported themselves. Only these are forwarded as hints."""
        self._resolved: dict[NodeName, list[str]] = {}
        self._resolving: dict[NodeName, asyncio.Task[None]] = {}
        self._turns = asyncio.Semaphore(INQUIRIES_MAX)
        self._absent: list[NodeName] = []
        self._none_absent_at = -1
        """The index of the last state in which all members were online."""
        self._refused_by: NodeName | None = None
        self.timer: Final = CoalescedTimer(REPEAT_SEC)
        self.warning = ""
        """The problem with this node's address, for ``synodctl status``; empty if there is none."""
        streams.serve_inquiries(self._inquiries.serve)

    @property
    def _new_address(self) -> str:
        return self._configured if self._configured != self._owner.membership.address else ""

    def check_own_address(self) -> None:
        """Call ``excluded`` if another machine runs as this node at this node's address."""
        own = self._owner.membership
        self._streams.check_own_address(own.address, own.port, lambda: self._displaced(own.address))

    def _displaced(self, address: str) -> None:
        self._excluded(
            CopyError(
                f"this machine is a copy of '{self._owner.membership.node}', which runs at {address}; "
                "delete the copied membership with: synodctl leave --force"
            )
        )

    async def run(self) -> None:
        """Work until cancelled. A healthy cluster sends no inquiries."""
        await asyncio.sleep(FIRST_SEC)
        while True:
            warning = await (self._change_address() if self._new_address else self._find_missing())
            if warning and warning != self.warning:
                _logger.warning("%s", warning)
            self.warning = warning
            await self._reconcile_log()
            await self.timer.take()

    async def _find_missing(self) -> str:
        """Query the wanted peers without a stream. Return a warning if this node or its address is unknown.

        If this machine has lost the address, all wanted peers are queried. They still accept the process
        that they know, but would refuse the next agent as a copy.
        """
        members, own = self._streams.wanted_members, self._owner.membership
        missing = [one for one in members if not self._streams.process_of(one.name)]
        absent = self._next_absent(has_stream=len(missing) < len(members))
        reports = await self.survey(dict.fromkeys([*(missing if self._link.is_up else members), *absent]))
        if refuser := self._note_refusals(reports):
            return f"'{refuser}' has removed this node from the cluster; run here: synodctl leave --force"
        if len(missing) < len(members):
            reports = {one.name: reports[one.name] for one in members if one.name in reports}
        seen = [report.seen_address for report in reports.values() if report.seen_address]
        recorded = split_addresses(own.address)
        if not seen or any(one in recorded for one in seen) or any(await self._processes_at(recorded)):
            return ""
        if self._link.is_up and all(map(self._streams.process_of, reports)):
            return ""  # they have connected meanwhile; behind NAT, a node may not reach its own address
        return (
            f"this node connects from {seen[0]}, but its recorded address is {own.address}; if the address "
            f"has changed, set Address={seen[0]} in synod.conf and restart synod.service"
        )

    def _note_refusals(self, reports: Mapping[NodeName, Report]) -> NodeName | None:
        """Return a node with a quorum that takes this one for a stranger, until it or a quorum accepts it.

        Floating units need no quorum, so nothing else would keep them off a machine that was removed.
        """
        before = self._refused_by
        is_accepted = before is not None and bool(
            self._streams.process_of(before) or (before in reports and reports[before].process)
        )
        if is_accepted or self._owner.node.log_core.quorate:
            self._refused_by = None
        elif before is None:
            refusing = (name for name, report in reports.items() if report.is_quorate and not report.process)
            self._refused_by = next(refusing, None)
        if self._refused_by != before:
            self._owner.feed(MembershipRefused(is_refused=self._refused_by is not None))
        return self._refused_by

    def _next_absent(self, *, has_stream: bool) -> list[Member]:
        """Return a few of the members that a cluster with two tiers is not in contact with, in rotation.

        The cluster may have been recovered on such a member, or the member may know no current address of a
        parent. A child with a parent leaves this to the mesh.
        """
        node, mesh = self._owner.node, self._streams.wanted.mesh
        if mesh is None or (has_stream and not mesh):
            return []
        is_quorate = node.log_core.quorate

        def is_absent(name: NodeName) -> bool:
            row = node.state.nodes.get(name)
            is_online = is_quorate and row is not None and row.state is NodeState.ONLINE
            return not is_online and not self._streams.process_of(name)

        if not self._absent and not (is_quorate and self._none_absent_at == node.state.applied):
            self._absent = [one.name for one in self._streams.members if is_absent(one.name)]
            random.shuffle(self._absent)  # or all nodes would query the same member at the same time
            self._none_absent_at = -1 if self._absent else node.state.applied
        count = ABSENT_MAX if mesh else 1
        names, self._absent = self._absent[:count], self._absent[count:]
        return self._known([name for name in names if is_absent(name)])

    def _known(self, names: Collection[NodeName]) -> list[Member]:
        return [member for name in dict.fromkeys(names) if (member := self._streams.member(name))]

    # This node's address

    @property
    def _voters(self) -> Collection[NodeName]:
        """The voters, or if they are not known, the nodes that may vote."""
        voters, members = self._owner.node.log_core.voters, self._owner.membership.members
        return voters or [one.name for one in members if one.role is not RequestedRole.SATELLITE]

    def _possible_peers(self) -> list[Member]:
        """Return the voters, and the other members to which this node may open a stream."""
        wanted = [one.name for one in self._streams.wanted_members]
        return self._known([*self._voters, *wanted, *self._streams.wanted.candidates])

    async def _change_address(self) -> str:
        """Try to change to Address=. Return a warning with the obstacle, or "" after the change."""
        old, new = self._owner.membership.address, self._new_address
        if not (obstacle := await self._obstacle(old, new)):
            try:
                await self._owner.change_membership(
                    lambda own: replace(own, address=new, address_serial=own.address_serial + 1)
                )
            except StorageError as error:
                obstacle = str(error)
        if obstacle:
            return f"this node cannot change its address from {old} to {new} yet: {obstacle}"
        _logger.info("Changed this node's address from %s to %s.", old, new)
        self.check_own_address()
        if self._streams.wanted.mesh is not None:  # tell the possible children, or the possible parents
            await self.survey(None if self._streams.wanted.mesh else self._possible_peers())
        return await self._find_missing()

    async def _obstacle(self, old: str, new: str) -> str:
        former = split_addresses(old)
        added = [one for one in split_addresses(new) if one not in former]
        at_old, at_new, reports = await asyncio.gather(
            self._processes_at(former), self._processes_at(added), self.survey(self._possible_peers())
        )
        node, own, process = self._owner.node, self._owner.membership, self._streams.process
        row = node.state.nodes.get(own.node)
        if any(found not in (b"", process) for found in at_old):
            return f"another machine runs as '{own.node}' at {old}"
        if row is not None and row.boot and row.hardware != node.view.origin.hardware:
            return "it last ran on other hardware, so this may be a copy; let it leave and join again"
        for address, found in zip(added, at_new, strict=True):
            if found != process and all(report.seen_address != address for report in reports.values()):
                return f"it does not answer at {address}; check Address= in synod.conf"
        return address_obstacle(own.node, process, self._voters, reports)

    async def _processes_at(self, addresses: list[str]) -> list[bytes]:
        return await asyncio.gather(*map(self._process_at, addresses))

    async def _process_at(self, address: str) -> bytes:
        """Return the id of the process that runs as this node at an address, or b""."""
        answer = await self._inquiries.ask(address, self._owner.membership.port)
        return answer[1].process if answer and self._is_own(answer[0]) else b""

    def _is_own(self, party: Party) -> bool:
        """Whether a party has this node's name and key."""
        return party.node == self._owner.membership.node and self._fingerprints[0] in party.fingerprints

    async def _reconcile_log(self) -> None:
        """Commit this node's address, or call ``excluded`` if another machine has committed a newer one."""
        node, own = self._owner.node, self._owner.membership
        row = node.state.nodes.get(own.node)
        if row is None or row.fingerprint not in self._fingerprints:
            return
        if row.address_serial > own.address_serial:
            self._displaced(row.address)
        elif row.address_serial < own.address_serial:
            command = SetAddress(node=own.node, address=own.address, serial=own.address_serial)
            await self._owner.ask(Commit(command=command))  # after a failure, the next round repeats it

    # The other members

    async def survey(self, members: Collection[Member] | None = None) -> dict[NodeName, Report]:
        """Return the reports of the members that answer. The default is all other members.

        Takes up to 2 s for every INQUIRIES_MAX addresses that do not answer.
        """
        members = self._streams.members if members is None else members
        places = [(member, address) for member in members for address in self._addresses_of(member)]
        reports = await asyncio.gather(*(self._inquire(*place) for place in places))
        return {member.name: one for (member, _), one in zip(places, reports, strict=True) if one}

    def _addresses_of(self, member: Member) -> list[str]:
        name, own = member.name, self._owner.membership
        if self._streams.process_of(name):
            return split_addresses(member.address)
        may_all_differ = self._new_address or (own.address_serial and not self._owner.node.log_core.quorate)
        if may_all_differ and name not in self._resolving:
            self._resolving[name] = spawn(self._resolve(name))
        hint = self._hints.get(name, member.address)
        gossiped = filter(is_address_list, [self._owner.node.suspicions.fact(name, ADDRESS)])
        lists = [member.address, hint, *gossiped, *self._resolved.get(name, ())]
        return list(dict.fromkeys(address for one in lists for address in split_addresses(one)))

    async def _resolve(self, name: NodeName) -> None:
        """Look a name up for the next round. A resolver may take much longer than a round."""
        with contextlib.suppress(OSError):
            found = await asyncio.get_running_loop().getaddrinfo(name, 0, type=socket.SOCK_STREAM)
            self._resolved[name] = [str(one[4][0]) for one in found]
        del self._resolving[name]

    async def _inquire(self, member: Member, address: str) -> Report | None:
        async with self._turns:
            answer = await self._inquiries.ask(address, member.port)
        if answer is None:
            return None
        party, report = answer
        is_recorded = address in split_addresses(member.address)
        is_believed = is_recorded and member.role is not RequestedRole.SATELLITE
        if is_believed and report.generation > self._owner.membership.generation:
            self._excluded(
                SupersededError(
                    f"the cluster was recovered without this node at {format_date(report.generation)}, and "
                    f"continues on '{party.node}'; run 'synodctl leave --force' here, "
                    "then join with a new token"
                )
            )
        return report if party.node == member.name and member.fingerprint in party.fingerprints else None

    def _heard(self, party: Party, report: Report) -> None:
        if not self._streams.is_member(party.node, party.fingerprints):
            return
        if is_address_list(report.address):
            self._streams.set_address(party.node, report.address, report.address_serial)
        own = Hint(node=party.node, address=report.new_address or report.address)
        if is_address_list(own.address) and (report.new_address or report.address_serial):
            self._first_hand.pop(party.node, None)
            self._first_hand[party.node] = own
            if len(self._first_hand) > HINTS_MAX:  # drop the oldest, but keep those of the mesh
                wanted = self._streams.pool.wanted
                del self._first_hand[min(self._first_hand, key=lambda name: name in wanted)]
        for hint in (*report.hints, own):
            if self._streams.member(hint.node) and is_address_list(hint.address):
                self._hints[hint.node] = hint.address

    @property
    def report(self) -> Report:
        """This node's report, without the fields that depend on the receiver."""
        node, own = self._owner.node, self._owner.membership
        log, backend = node.log_core, node.log_core.backend
        return Report(
            generation=own.generation,
            is_quorate=log.quorate,
            process=self._streams.process,
            address=own.address,
            address_serial=own.address_serial,
            new_address=self._new_address,
            last_term=backend.last_term if isinstance(backend, Raft) else 0,
            last_index=log.last_index,
            may_run_exclusive=node.may_run_exclusive,
            hints=tuple(self._first_hand.values()),
        )

    def _report_to(self, party: Party) -> Report:
        report = self.report
        if not self._is_own(party) and not self._streams.is_member(party.node, party.fingerprints):
            return Report(generation=report.generation, is_quorate=report.is_quorate)
        return replace(
            report, connected_process=self._streams.process_of(party.node), seen_address=party.address
        )
