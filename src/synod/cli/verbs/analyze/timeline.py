# SPDX-License-Identifier: LGPL-2.1-or-later
"""Puts an incident and the nodes' journals on one clock, and finds its phases and critical chain. Pure.

All times are microseconds since 1970 on the clock of this node. synod-analyze(7) defines the phases.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from synod.base.usec import USEC_PER_SEC
from synod.cli.common.journals import NodeJournal
from synod.cli.verbs.analyze.graph import ORDERINGS, Graph
from synod.cli.verbs.analyze.incident import Incident, PastEvent
from synod.cli.verbs.analyze.spans import DOWN, NEVER, Silence, Span, State, silence_of, spans_of, unit_spans
from synod.model.events.records import EventKind

REPORT_USEC: Final = 10 * USEC_PER_SEC
"""The most by which the history and the journal may differ about a change. It allows for an election."""
READINESS_USEC: Final = USEC_PER_SEC
"""A start without a known beginning has waited for a provider that came up at most this much earlier."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Phase:
    """A part of the total time. It begins where the previous phase ends."""

    name: str
    begin: int
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """When the agent requested a start job, when PID 1 ran it, and when the unit became active."""

    unit: str
    node: str
    queued: int
    begin: int
    end: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Clock:
    """By how much a node's times were moved back, and the most by which they may still be wrong."""

    offset_usec: int = 0
    error_usec: int = 0

    @staticmethod
    def of(journal: NodeJournal) -> "Clock":
        """Ignore an offset within its error, because NTP is then probably closer to the truth."""
        if abs(journal.offset_usec) <= journal.error_usec:
            return Clock(error_usec=journal.error_usec + abs(journal.offset_usec))
        return Clock(offset_usec=journal.offset_usec, error_usec=journal.error_usec)


@dataclass(frozen=True, slots=True, kw_only=True)
class Timeline:
    """The object of synod-analyze(7), JSON OUTPUT."""

    cause: str
    begin: int
    end: int
    phases: Sequence[Phase]
    chain: Sequence[Start]
    """The selected start, followed by the start for which it has waited last, and so on."""
    spans: Sequence[Span]
    clocks: Mapping[str, Clock]
    warnings: Sequence[str]


def build_timeline(incident: Incident, journals: Mapping[str, NodeJournal], graph: Graph) -> Timeline:
    """Combine the sources. For a node that is not in ``journals``, the history gives the times."""
    sources = _Sources(incident, journals)
    origin = incident.origin
    is_failover = origin is not None and origin.kind == EventKind.NODE_LOST
    marks: dict[str, int] = {}
    stops = [one for one in incident.changes if one.kind == EventKind.UNIT_STOPPED]
    if origin is not None and is_failover:
        silence = sources.silence(origin)
        begin: int | None = silence.heard if silence else sources.time(origin)
        marks = {"detect": silence.noticed, "agree": sources.time(origin)} if silence else {}
        marks |= {"fence": sources.time(incident.fenced)} if incident.fenced else {}
    else:
        begin = sources.time(origin) if origin else min(map(sources.stop_begin, stops), default=None)
    chain = sources.chain(graph, begin)
    begin, end = min(chain[-1].queued, chain[0].end, NEVER if begin is None else begin), chain[0].end
    if stops:
        ends = [sources.stop_end(one) for one in stops if one.reason != "fenced"]
        marks["stop"] = min(max(ends, default=begin), chain[-1].queued)
    phases, reached = [], begin
    for name, time in (marks | {"start": end}).items():
        phases.append(Phase(name=name, begin=reached, end=min(max(time, reached), end)))
        reached = phases[-1].end
    return Timeline(
        cause=incident.start.cause,
        begin=begin,
        end=end,
        phases=phases,
        chain=chain,
        spans=list(sources.spans(begin, end)),
        clocks=sources.clocks,
        warnings=sources.warnings,
    )


class _Sources:
    """The history and the journals, on one clock."""

    def __init__(self, incident: Incident, journals: Mapping[str, NodeJournal]) -> None:
        self._incident, self._journals = incident, journals
        self.clocks = {node: Clock.of(journal) for node, journal in sorted(journals.items())}
        self.warnings = [
            f"The history has times from the clock of {node}, whose offset is unknown."
            for node in sorted({event.clock for event in incident.events} - journals.keys())
        ]
        if not all(event.is_time_exact for event in incident.events):
            self.warnings.append("The history has only upper bounds for some times, so phases may be wrong.")
        self._spans: dict[tuple[str, str], list[Span]] = {}
        for node, journal in journals.items():
            for span in unit_spans(node, journal.entries, self.clocks[node].offset_usec):
                self._spans.setdefault((span.unit, node), []).append(span)
        self._add_missing_changes()

    def time(self, event: PastEvent) -> int:
        """Return the corrected time of an event."""
        return event.time - self.clocks.get(event.clock, Clock()).offset_usec

    def _add_missing_changes(self) -> None:
        """Take the states of an instance from the history, if the journal lacks one of its changes."""
        by_instance: dict[tuple[str, str], list[PastEvent]] = {}
        for event in self._incident.changes:
            if event.reason != "fenced":
                by_instance.setdefault((event.unit, event.node), []).append(event)
        missing = [key for key, events in by_instance.items() if not all(map(self._entered, events))]
        for key in missing:
            changes = [(self.time(event), _states_after(event)[0]) for event in by_instance[key]]
            self._spans[key] = spans_of(*key, sorted(changes))
        for node in sorted({node for _, node in missing}):
            self.warnings.append(f"Journal entries of {node} are missing, so jobs there have no duration.")

    def _entered(self, event: PastEvent) -> Span | None:
        """Return the span whose beginning an event reports."""
        time, states = self.time(event), _states_after(event)
        spans = self._spans.get((event.unit, event.node), [])
        near = [one for one in spans if one.state in states and abs(one.begin - time) <= REPORT_USEC]
        return min(near, key=lambda one: abs(one.begin - time), default=None)

    def _begin_of(self, span: Span, *states: State) -> int:
        """Return the beginning of the spans in ``states`` that directly precede a span."""
        begin = span.begin
        for one in reversed(self._spans[span.unit, span.node]):
            if one.end == begin and one.state in states:
                begin = one.begin
        return begin

    def stop_begin(self, event: PastEvent) -> int:
        """Return when a unit began to stop."""
        span = self._entered(event)
        return self._begin_of(span, State.STOPPING, *DOWN) if span else self.time(event)

    def stop_end(self, event: PastEvent) -> int:
        """Return when a unit had stopped."""
        span = self._entered(event)
        return span.begin if span else self.time(event)

    def silence(self, lost: PastEvent) -> Silence | None:
        """Return when any node last heard a lost node, and the first loss of a stream after that."""
        found = list(
            filter(
                None,
                (
                    silence_of(lost.node, journal.entries, self.clocks[node].offset_usec, self.time(lost))
                    for node, journal in self._journals.items()
                ),
            )
        )
        if not found:
            self.warnings.append(f"No journal says when {lost.node} fell silent; the outage began earlier.")
            return None
        heard = max(one.heard for one in found)
        return Silence(heard=heard, noticed=min(one.noticed for one in found if one.noticed >= heard))

    def _start(self, active: Span) -> Start:
        return Start(
            unit=active.unit,
            node=active.node,
            queued=self._begin_of(active, State.WAITING, State.STARTING),
            begin=self._begin_of(active, State.STARTING),
            end=active.begin,
        )

    def chain(self, graph: Graph, begin: int | None) -> list[Start]:
        """Follow the orderings to the provider that came up last before each start, and after ``begin``."""
        unvisited: dict[str, list[Span]] = {}
        for (unit, _), spans in self._spans.items():
            unvisited.setdefault(unit, []).extend(one for one in spans if one.state is State.ACTIVE)
        chain, active = [], self._entered(self._incident.start)
        while active is not None:
            start = self._start(active)
            chain.append(start)
            del unvisited[start.unit]
            earliest = start.queued - READINESS_USEC if begin is None else begin
            providers = [
                one
                for unit in graph.neighbours(start.unit, ORDERINGS)
                for one in unvisited.get(unit, ())
                if earliest <= one.begin <= start.begin + self._error(one.node) + self._error(start.node)
            ]
            active = max(providers, key=lambda one: one.begin, default=None)
        return chain

    def _error(self, node: str) -> int:
        """Without a journal, the time of a change is that of its report."""
        return self.clocks[node].error_usec if node in self.clocks else READINESS_USEC

    def spans(self, begin: int, end: int) -> Iterator[Span]:
        """Return the states of the instances that have changed in a period, cut to that period."""
        changes = self._incident.changes
        fenced = {(one.unit, one.node): self.time(one) for one in changes if one.reason == "fenced"}
        stopped = {(one.unit, one.node) for one in changes if one.kind == EventKind.UNIT_STOPPED}
        for key in sorted({*self._spans, *fenced}):
            states = [(one.begin, one.state) for one in self._spans.get(key, [])]
            if key in stopped:
                states.insert(0, (0, State.ACTIVE))  # it may have started before the journal's period
            if key in fenced:
                time, state = [one for one in states if one[0] <= fenced[key]][-1]
                if state not in DOWN:
                    states += [(max(time, begin), State.UNKNOWN), (fenced[key], State.INACTIVE)]
            states.sort(key=lambda one: one[0])
            if any(begin <= time <= end for time, _ in states):
                for one in spans_of(*key, states):
                    if one.begin <= end and one.end >= begin and one.state is not State.INACTIVE:
                        yield replace(one, begin=max(one.begin, begin), end=min(one.end, end))


def _states_after(event: PastEvent) -> tuple[State, ...]:
    return (State.ACTIVE,) if event.kind == EventKind.UNIT_STARTED else DOWN


def format_duration(usec: int) -> str:
    """Format a time span with milliseconds, as systemd-analyze does."""
    return f"{usec / USEC_PER_SEC:.3f}s" if abs(usec) >= USEC_PER_SEC else f"{round(usec / 1000)}ms"


def summary(timeline: Timeline) -> str:
    """Return a line such as "200ms (stop) + 1.000s (start) = 1.200s"."""
    parts = [f"{format_duration(one.end - one.begin)} ({one.name})" for one in timeline.phases]
    total = format_duration(timeline.end - timeline.begin)
    return f"{' + '.join(parts)} = {total}" if len(parts) > 1 else parts[0]


def title(timeline: Timeline) -> str:
    """Name the selected start and its cause."""
    start, cause = timeline.chain[0], f" (cause: {timeline.cause})" if timeline.cause else ""
    return f"Start of {start.unit} on {start.node}{cause}"
