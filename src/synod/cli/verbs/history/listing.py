# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl history``: prints what has happened, why, and who asked for it."""

from contextlib import suppress

import click
from click.shell_completion import CompletionItem

from synod.api import methods
from synod.api.client import AgentError
from synod.api.parameters import HistoryParams
from synod.api.replies import HistoryEvent, HistoryExcerpt
from synod.cli.common.names import Node, Unit
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.times import format_time, parse_period, period_options
from synod.cli.verbs.status.monitor import FAULTS, KIND_WIDTH


def _complete(context: click.Context, parameter: click.Parameter, incomplete: str) -> list[CompletionItem]:
    return [
        item for kind in (Unit(), Node()) for item in kind.shell_complete(context, parameter, incomplete)
    ]


@click.command()
@click.argument("name", metavar="[UNIT|NODE]", required=False, shell_complete=_complete)
@period_options
@click.option(
    "-n", "--lines", metavar="N", type=click.IntRange(1, 10**9), help="Print only the last N events."
)
@request_options
@data_options
@pass_session
def history(
    session: Session, name: str | None, since: str | None, until: str | None, lines: int | None
) -> None:
    """Show past events with their times, their causes, and who asked."""
    session.open_pager()
    begin, end = parse_period(since, until)
    data = read_history(session, "" if name is None else _resolve(session, name), begin, end, lines or 0)
    if session.output.is_json:
        session.output.data(data)
        return
    for event in data["events"]:
        session.output.line(format_event(event), like="failed" if event["kind"] in FAULTS else "")
    if not data["events"]:
        session.output.note("No events.")
    for warning in data["warnings"]:
        session.output.warning(warning)


def _resolve(session: Session, name: str) -> str:
    """Return the full name of a unit. A node's name, or an unknown name, stays unchanged."""
    unit = Unit().convert(name, None, None)
    return next((one for one in (name, unit) if _is_known(session, one)), name) if unit != name else name


def _is_known(session: Session, name: str) -> bool:
    with suppress(AgentError):  # the query for the events reports the error
        session.query(methods.HISTORY, HistoryParams(name=name, before=[0, 0, 0]))  # selects no event
        return True
    return False


def read_history(session: Session, name: str, since: int, until: int, lines: int = 0) -> HistoryExcerpt:
    """Return the JSON OUTPUT of synod-history(7). An empty or 0 argument is no limit. Raises SynodError."""
    params = HistoryParams(name=name, since=since, until=until, lines=lines)
    data = session.query(methods.HISTORY, params)
    events, before = data["events"], data["before"]
    while before and len(events) != lines:
        params |= {"before": before, "lines": max(lines - len(events), 0)}
        page = session.query(methods.HISTORY, params)
        events[:0], before = page["events"], page["before"]
    return {
        "events": events,
        "kept_since": data["kept_since"],
        "warnings": data["warnings"],
        "is_current": data["is_current"],
    }


def format_event(event: HistoryEvent) -> str:
    """Return the line of an event."""
    notes = [
        label + text for label, text in (("cause: ", event["cause"]), ("by ", event["requester"])) if text
    ]
    notes += [f"lost since {format_time(event['lost_since'])}"] if "lost_since" in event else []
    notes += [] if event["is_time_exact"] else ["at or before this time"]
    line = f"{format_time(event['time'])} {event['kind']:<{KIND_WIDTH}} {event['text']}"
    return f"{line} ({'; '.join(notes)})" if notes else line
