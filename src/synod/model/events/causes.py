# SPDX-License-Identifier: LGPL-2.1-or-later
"""Adds requests, causes and requesters to the events of the log, for synod-history(7).

A cause is read from the state after the entry. Only who asked, and why an instance last stopped, are
remembered. A new agent learns those again from the entries after its snapshot. What is unknown stays empty.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from synod.base.ids import NodeName, UnitName
from synod.model import commands
from synod.model.commands import Change, Command, Desired, NodeState
from synod.model.events.records import Event, EventKind
from synod.model.rows import Row, barred
from synod.model.state import ClusterState
from synod.model.transaction import pulled_in
from synod.model.unit_state import AUTO_RESTART

REQUEST: Final = "request"
REQUEST_FAILED: Final = "request-failed"
"""The kinds that only the history has."""
_PROVIDERS_MAX: Final = 32
"""The most providers that are examined for an event, which bounds the time to apply an entry."""


class CauseKind(Enum):
    """The kinds of cause that name an earlier event, by the words with which they begin.

    These words are a format. The nodes store causes and copy them from each other, and synod-analyze(7)
    finds the named event by them, also in the records of an earlier version.
    """

    LOSS = "loss of"
    TICKET_GRANT = "grant of the ticket"
    REQUEST = "request to"

    def encode(self, *subject: str) -> str:
        """Return the cause for a node, for a ticket, or for a verb and its unit."""
        return " ".join((self.value, *subject))

    @staticmethod
    def decode(cause: str) -> "CauseKind | None":
        """Return the kind of a stored cause, or None if it names no event."""
        return next((one for one in CauseKind if cause.startswith(one.encode(""))), None)


@dataclass(frozen=True, slots=True)
class Cause:
    """A phrase such as "drain of node1", and who asked for it: "USER@NODE", "NODE" or ""."""

    text: str = ""
    requester: str = ""
    provider: str = ""
    """The unit with which an instance has stopped. The instance returns for the same cause as that unit."""
    ticket: str = ""
    """The ticket for lack of which an instance has stopped."""
    node: str = ""
    """The node that was no longer available to an instance."""


@dataclass(frozen=True, slots=True)
class _Dated:
    index: int = 0
    cause: Cause = Cause()


class Causes:
    """Follows the applied entries. Its size is proportional to the numbers of instances and nodes."""

    def __init__(self) -> None:
        self._requests: dict[str, _Dated] = {}
        """The last start or stop request that has reached each unit."""
        self._requesters: dict[tuple[str, str], str] = {}
        """Who asked last, by the verb and its object."""
        self._unrecorded: list[tuple[str, str]] = []
        self._stops: dict[tuple[str, str], _Dated] = {}
        """The last stop by unit and node, until the next start. The node of an exclusive unit is ""."""
        self._starts: dict[str, Cause] = {}

    def explain(
        self, state: ClusterState, command: Command, change: Change, events: Sequence[Event]
    ) -> list[tuple[Event, Cause]]:
        """Return the entry's request, if it is one, and its ``events``. Call it once after each apply()."""
        if change.refusal:
            return []
        if isinstance(command, commands.ReportUnnamed):
            self._forget({unit for unit in command.unnamed if unit not in state.rows})
        self._follow_requesters(command)
        requests = list(self._request(state, command, change))
        return requests + [(event, self._cause(state, command, event)) for event in events]

    def _forget(self, units: set[str]) -> None:
        """Drop what is known of the template instances that have lost their rows."""
        for unit in units:
            self._requests.pop(unit, None)
            self._starts.pop(unit, None)
            self._requesters.pop(("move", unit), None)
        for key in [key for key in self._stops if key[0] in units] if units else ():
            del self._stops[key]

    def _follow_requesters(self, command: Command) -> None:
        """A RecordRequest follows the command of its request. Until then the requester is unknown."""
        match command:
            case commands.RecordRequest(failure="") if (command.verb, command.subject) in self._unrecorded:
                self._requesters |= dict.fromkeys(self._unrecorded, _requester(command))
                self._unrecorded = []
            case commands.DrainNode():
                self._expect_record("drain", command.node)
            case commands.MoveUnit():
                self._expect_record("move", command.unit, *command.along)
            case commands.SetTicket():
                self._expect_record("ticket", command.ticket)
            case commands.MirrorTicket():  # an expiry or another site may have caused it
                self._requesters.pop(("ticket", command.ticket), None)
            case _:
                pass

    def _expect_record(self, verb: str, *subjects: str) -> None:
        self._unrecorded = [(verb, subject) for subject in subjects]
        self._requesters |= dict.fromkeys(self._unrecorded, "")

    def _request(
        self, state: ClusterState, command: Command, change: Change
    ) -> Iterator[tuple[Event, Cause]]:
        if isinstance(command, commands.RecordRequest):
            yield _recorded_event(state, command), Cause(requester=_requester(command))
        elif isinstance(command, commands.SetMask) and state.rows[command.unit].revision == state.applied:
            self._requests[command.unit] = _Dated(state.applied, Cause(f"mask of {command.unit}"))
        elif isinstance(command, commands.SetDesired):
            verb = "start" if command.desired is Desired.STARTED else "stop"
            own = _request_cause(command)
            named = (command.unit, *(command.along if verb == "start" else ()))
            origins = {unit: name for name in named[1:] for unit in pulled_in(state.rows, name)}
            origins |= {name: name for name in named}
            for unit in change.units:
                if unit in state.rows and state.rows[unit].revision == state.applied:
                    text = CauseKind.REQUEST.encode(verb, origins.get(unit, command.unit))
                    self._requests[unit] = _Dated(state.applied, Cause(text, own.requester))
            for name in named:
                yield Event(kind=REQUEST, unit=name, reason=verb, text=f"{verb} {name}"), own

    def _cause(self, state: ClusterState, command: Command, event: Event) -> Cause:
        if event.kind == EventKind.NODE_FENCED and isinstance(command, commands.Fenced):
            is_manual = command.proof is commands.Proof.OPERATOR
            return Cause(f"{command.text:.200}", command.by if is_manual else "")
        if event.kind not in (EventKind.UNIT_STARTED, EventKind.UNIT_MOVED, EventKind.UNIT_STOPPED):
            return Cause()
        row = state.rows[UnitName(event.unit)]
        key = row.unit, event.node if row.is_per_node else ""
        if event.kind == EventKind.UNIT_STOPPED:
            cause = self._stop_cause(state, row, event)
            self._stops[key] = _Dated(state.applied, cause)
            # If the provider keeps running, the unit's next start must not get the provider's old cause.
            for unit in (row.unit, cause.provider):
                self._starts.pop(unit, None)
            return cause
        cause = self._starts[row.unit] = self._start_cause(state, row, event, self._stops.get(key))
        if event.kind == EventKind.UNIT_STARTED:
            self._stops.pop(key, None)
        return cause

    def _stop_cause(self, state: ClusterState, row: Row, event: Event) -> Cause:
        if event.reason == "fenced":
            return Cause(CauseKind.LOSS.encode(event.node), node=event.node)
        own = self._decision(state, row, NodeName(event.node))
        if own is not None:
            return own
        if event.reason in ("failed", AUTO_RESTART):
            return Cause(f"failure of {row.unit} on {event.node}")
        # A dependent unit stops first, so its provider may still run.
        for provider in _providers(state, row):
            stop = self._stops.get((provider.unit, ""))
            causes = [self._decision(state, provider, grant.node) for grant in provider.grants.values()]
            cause = causes[0] if causes and all(causes) else None  # any other instance would still serve
            if cause is None and stop is not None and not provider.is_seen_up:
                cause = stop.cause
            if cause is not None:
                return replace(cause, provider=provider.unit)
        return Cause()

    def _decision(self, state: ClusterState, row: Row, name: NodeName) -> Cause | None:
        """Return what in the state requires the instance on a node to stop, if anything does."""
        node = state.nodes.get(name)
        if row.desired is Desired.STOPPED:
            return self._current_request(row)
        if ticket := next((word for word, stops in row.lacks.items() if stops), ""):
            requester = self._requesters.get(("ticket", ticket), "")
            return Cause(f"lack of the ticket {ticket}", requester, ticket=ticket)
        if node is None or row.spec is None:
            return None
        if node.state in (NodeState.LOST, NodeState.FENCED):
            return Cause(CauseKind.LOSS.encode(name), node=name)
        if node.state is NodeState.LEAVING:
            return Cause(f"{'shutdown' if node.is_going_off else 'departure'} of {name}", node=name)
        if node.is_drained and not row.is_per_node and name not in row.staying_on:
            return Cause(f"drain of {name}", self._requesters.get(("drain", name), ""), node=name)
        if obstacle := barred(row.spec, node):
            return Cause(f"exclusion of {name}: {obstacle}", node=name)
        if row.pin not in (None, name):
            return Cause(f"move of {row.unit} to {row.pin}", self._requesters.get(("move", row.unit), ""))
        return None

    def _start_cause(self, state: ClusterState, row: Row, event: Event, stop: _Dated | None) -> Cause:
        self._requesters.pop(("move", row.unit), None)  # the next move may be the planner's
        request, node = self._requests.get(row.unit, _Dated()), state.nodes.get(NodeName(event.node))
        if (
            row.is_per_node
            and node is not None
            and node.since > max(row.revision, stop.index if stop else 0)
        ):
            return Cause()  # systemd may have started it at boot
        if stop is None or request.index > stop.index:
            return Cause(f"exit of {row.causes[-1]}") if row.causes else self._current_request(row)
        if provider := stop.cause.provider:
            return self._starts.get(provider) or Cause(f"{provider} is available again")
        if ticket := stop.cause.ticket:
            return Cause(CauseKind.TICKET_GRANT.encode(ticket), self._requesters.get(("ticket", ticket), ""))
        if stop.cause.node == event.node:
            return Cause(f"{event.node} is available again")
        return stop.cause if row.revision < stop.index else Cause()

    def _current_request(self, row: Row) -> Cause:
        request = self._requests.get(row.unit, _Dated())
        return request.cause if request.index == row.revision else Cause()


def _providers(state: ClusterState, row: Row) -> list[Row]:
    """List the units with which a unit stops, also indirectly, the nearest first."""
    found = [row]
    for one in found:
        spec = one.spec
        for name in spec.requires + spec.binds_to + spec.part_of + spec.colocate_with if spec else ():
            if len(found) > _PROVIDERS_MAX:
                break
            if name in state.rows and all(known.unit != name for known in found):
                found.append(state.rows[name])
    return found[1:]


def _requester(command: commands.RecordRequest | commands.SetDesired) -> str:
    return f"{command.user:.64}@{command.node}" if command.user else command.node


def _request_cause(command: commands.SetDesired) -> Cause:
    if command.only_if_unneeded:
        return Cause("StopWhenUnneeded=")
    if command.only_if_absent:
        return Cause(f"boot of {command.node}")
    job = "canceled job of systemd" if command.is_canceled else "job of systemd"
    return Cause("" if command.user else job, _requester(command))


def _recorded_event(state: ClusterState, command: commands.RecordRequest) -> Event:
    subject, text = command.subject, f"{command.text:.300}"
    return Event(
        kind=REQUEST_FAILED if command.failure else REQUEST,
        reason=f"{command.verb:.40}",
        text=f"{text}: {command.failure:.300}" if command.failure else text,
        unit=subject if subject in state.rows else "",
        node=subject if subject in state.nodes else "",
    )
