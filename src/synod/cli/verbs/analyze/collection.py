# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fetches the dependency graph, the history and the journals through the local agent."""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import islice
from typing import Final

from synod.api import methods
from synod.api.parameters import HistoryParams
from synod.base.errors import NoSuchObjectError, NotPermittedError, SynodError
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.journals import NodeJournal, read_journal
from synod.cli.common.options import Session
from synod.cli.common.unit_log import ABSENT
from synod.cli.verbs.analyze.graph import ORDERINGS, Graph
from synod.cli.verbs.analyze.incident import Incident, PastEvent, find_incident
from synod.cli.verbs.analyze.timeline import REPORT_USEC, Timeline, build_timeline
from synod.cli.verbs.history.listing import read_history
from synod.model.events.causes import CauseKind
from synod.model.events.records import EventKind

PAGES_MAX: Final = 10
"""The most pages of the history that are searched for an origin: the failover of 3,000 units."""
LOOK_BACK_USEC: Final = 900 * USEC_PER_SEC
"""Journals are read from this long before the first event, which reports only the end of a job or wait."""
CLOCK_SKEW_USEC: Final = 900 * USEC_PER_SEC
"""The search allows for an earlier leader whose clock was this far ahead."""
READERS_MAX: Final = 8


def read_graph(session: Session) -> Graph:
    """Return the present graph. Raises SynodError."""
    return Graph.from_data(session.query(methods.LIST_DEPENDENCIES))


def read_timeline(session: Session, unit: str | None, node: str | None, since: int, until: int) -> Timeline:
    """Return the timeline of the last start that matches; None and 0 match anything. Raises SynodError."""
    reader = _Reader(session)
    incident = reader.incident(reader.last_start(unit, node, since, until))
    # A separate query, so that gaps in the history before the incident cause no warning.
    begin = min(one.time for one in incident.events)
    reader.warnings += read_history(session, incident.start.unit, begin, until, lines=1)["warnings"]
    graph = read_graph(session)
    timeline = build_timeline(incident, reader.journals(incident, graph), graph)
    return replace(timeline, warnings=list(dict.fromkeys([*reader.warnings, *timeline.warnings])))


class _Reader:
    """Sends the queries for a timeline, and collects the warnings."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._nodes = {row["name"]: row for row in session.query(methods.LIST_NODES)}
        self.warnings: list[str] = []

    def _pages(self, params: HistoryParams) -> Iterator[list[PastEvent]]:
        """Return the pages of the history, the newest first."""
        while True:
            data = self._session.query(methods.HISTORY, params)
            yield list(map(PastEvent.from_data, data["events"]))
            if not data["before"]:
                return
            params = {**params, "before": data["before"]}

    def last_start(self, unit: str | None, node: str | None, since: int, until: int) -> PastEvent:
        for page in self._pages({"name": unit or node or "", "since": since, "until": until}):
            starts = [one for one in page if one.kind == EventKind.UNIT_STARTED and node in (None, one.node)]
            if starts:
                return max(reversed(starts), key=lambda one: one.index)
        if node is not None and node not in self._nodes:
            raise NoSuchObjectError(f"'{node}' is not a node of this cluster; see: synodctl list-nodes")
        words = [f"of '{unit}'" if unit else "of a unit", f"on '{node}'" if node else ""]
        what = " ".join(filter(None, [*words, "in that period" if since or until else ""]))
        raise NoSuchObjectError(f"the history has no start {what}; see: synodctl history")

    def incident(self, start: PastEvent) -> Incident:
        history: list[PastEvent] = []
        # An earlier event has a later time if the clock of an earlier leader was ahead.
        for page in islice(self._pages({"until": start.time + CLOCK_SKEW_USEC}), PAGES_MAX):
            history[:0] = page
            incident = find_incident(history, start)
            if incident.is_complete:
                return incident
        if CauseKind.decode(start.cause) is not None:
            self.warnings.append(f"The {start.cause} is too far back in the history, so it is not shown.")
        return incident

    def journals(self, incident: Incident, graph: Graph) -> dict[str, NodeJournal]:
        events, session = incident.events, self._session
        units = sorted(graph.reachable({one.unit for one in incident.changes}, ORDERINGS))
        named = {name for one in events for name in (one.node, one.clock)}
        # Another request may have started a provider. Do not ask every node of an Instances=all unit.
        named.update(*(islice(graph.instances.get(unit, ()), READERS_MAX) for unit in units))
        nodes = [
            name
            for name, row in self._nodes.items()
            if row["state"] not in ABSENT and (name in named or not row["child"])
        ]
        # A period is given on the node's own clock, so read an empty period first to learn the offset.
        probes = self._from_each(nodes, lambda node: read_journal(session, node, 1, 1, ()))
        times = [one.time - (probes[one.clock].offset_usec if one.clock in probes else 0) for one in events]

        def read(node: str) -> NodeJournal:
            offset = probes[node].offset_usec
            since, until = min(times) + offset - LOOK_BACK_USEC, max(times) + offset + REPORT_USEC
            journal = read_journal(session, node, max(since, 1), max(until, 1), units)
            best = min(journal, probes[node], key=lambda one: one.error_usec)
            return replace(best, entries=journal.entries)

        return self._from_each(list(probes), read)

    def _from_each(self, nodes: Sequence[str], read: Callable[[str], NodeJournal]) -> dict[str, NodeJournal]:
        with self._session.output.waiting("the journals"), ThreadPoolExecutor(READERS_MAX) as pool:
            futures = {node: pool.submit(read, node) for node in nodes}
        journals = {}
        for node, future in futures.items():
            try:
                journals[node] = future.result()
            except NotPermittedError:
                raise
            except SynodError as error:
                self.warnings.append(f"Cannot read the journal of {node}: {error}.")
        return journals
