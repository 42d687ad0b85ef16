# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl logs``: the journal entries of a unit on all nodes, merged by their times."""

import sys
import time
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import asdict
from typing import Final

import click

from synod.api import methods
from synod.api.parameters import LOG_LINES_MAX, UnitLogParams, UnitParams
from synod.base.errors import NoAgentError, NotPermittedError, SynodError, TimedOutError, UsageError
from synod.base.exits import ExitStatus
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.times import parse_period, period_options
from synod.cli.common.unit_log import ABSENT, SEARCHED_LINES, Entry, read_unit_log, without_noise
from synod.cli.verbs.unit import unit_argument

LINES: Final = 1000
FOLLOW_LINES: Final = 10
"""The defaults of --lines. They are those of journalctl's --pager-end and --follow."""
ROUND_SEC: Final = 1.0
"""The interval at which --follow asks each node."""
READERS_MAX: Final = 16


class _Reader:
    """Asks each node for the entries that it has not returned yet. A slow node delays no later round."""

    def __init__(self, session: Session, pool: ThreadPoolExecutor, first: UnitLogParams) -> None:
        self._session, self._pool, self._first = session, pool, first
        self._pending: dict[str, Future[list[Entry]]] = {}
        self._cursors: dict[str, str] = {}
        """The last entry of each node that has answered; empty if it had none."""
        self.missing: dict[str, str] = {}
        """Why the last request to a node has failed."""

    def ask(self) -> None:
        """Send a request to each node that has none pending. Raises SynodError if the local agent fails."""
        for row in self._session.query(methods.LIST_NODES):
            node = row["name"]
            if node in self._pending or row["state"] == "left":
                continue
            if row["state"] in ABSENT:
                self._miss(node, f"it is {row['state']}")
                continue
            params: UnitLogParams = {**self._first, "node": node}
            if node in self._cursors:
                params |= {"lines": LOG_LINES_MAX, "cursor": self._cursors[node]}
            self._pending[node] = self._pool.submit(read_unit_log, self._session, params)

    def collect(self, timeout_sec: float | None) -> list[Entry]:
        """Return the new entries of the nodes that answer in time. Raises NotPermittedError."""
        wait(self._pending.values(), timeout_sec)
        entries: list[Entry] = []
        for node in [node for node, request in self._pending.items() if request.done()]:
            last = self._cursors.get(node, "")
            try:
                new = [one for one in self._pending.pop(node).result() if one.cursor != last]
            except NotPermittedError:
                raise
            except SynodError as error:
                self._miss(node, str(error))
            else:
                self.missing.pop(node, None)
                self._cursors[node] = new[-1].cursor if new else last
                entries += without_noise(new)
        return sorted(entries, key=lambda one: one.usec)

    def _miss(self, node: str, reason: str) -> None:
        if node not in self.missing:
            self._session.output.warning(f"The entries of {node} are missing: {reason}.")
        self.missing[node] = reason


@click.command()
@unit_argument
@click.option("-f", "--follow", is_flag=True, help="Go on printing new entries, from whichever node.")
@click.option(
    "-n",
    "--lines",
    metavar="N",
    type=click.IntRange(0, LOG_LINES_MAX),
    help="Print only the last N entries.",
)
@period_options
@request_options
@data_options
@pass_session
def logs(
    session: Session, unit: str, lines: int | None, since: str | None, until: str | None, *, follow: bool
) -> int:
    """Show the journal of a unit, merged from all nodes."""
    if follow and until is not None:
        raise UsageError("--follow and --until cannot be combined")
    if not follow:
        session.open_pager()
    begin, end = parse_period(since, until)
    count = lines if lines is not None else FOLLOW_LINES if follow and not begin else LINES
    asked = min(count + SEARCHED_LINES, LOG_LINES_MAX)  # some of them are not shown
    first = UnitLogParams(node="", unit=unit, since=begin, until=end, lines=asked)
    pool = ThreadPoolExecutor(READERS_MAX)
    try:
        reader = _Reader(session, pool, first)
        reader.ask()
        with session.output.waiting("the journals"):
            entries = reader.collect(None)
        if not entries and not begin and not end:
            session.query(methods.SHOW, UnitParams(unit=unit))  # fails if the name is mistyped
        if lines is None and not follow and len(entries) >= count:
            session.output.note(f"These are the last {count} entries; see --lines and --until for others.")
        _print(session, entries[-count:] if count else [])
        if follow:
            _follow(session, reader)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    if not entries:
        session.output.note("No entries.")
    return ExitStatus.FAILURE if reader.missing else ExitStatus.SUCCESS


def _follow(session: Session, reader: _Reader) -> None:
    """Print new entries until an interrupt. A restart of the local agent does not end that."""
    is_connected = True
    while True:
        time.sleep(ROUND_SEC)
        try:
            reader.ask()
            is_connected = True
        except (NoAgentError, TimedOutError) as error:
            if is_connected:
                session.output.note(f"Reconnecting: {error}")
            is_connected = False
        _print(session, reader.collect(ROUND_SEC))


def _print(session: Session, entries: list[Entry]) -> None:
    for entry in entries:
        if session.output.is_json:
            session.output.data(asdict(entry))
        else:
            session.output.line(entry.line, like=entry.like)
    sys.stdout.flush()
