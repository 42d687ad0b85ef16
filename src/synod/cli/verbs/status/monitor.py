# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl monitor``: prints the cluster's events as they happen, or runs hooks (synod-events(7))."""

import os
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

from synod.api import methods
from synod.api.client import AgentError
from synod.api.parameters import CursorParams
from synod.base.errors import ConfigError, IndefiniteError, NoAgentError, NotPermittedError, UsageError
from synod.base.exits import ExitStatus
from synod.cli.common.client import QUERY_USEC, stream
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import Output
from synod.cli.common.times import format_time, parse_time
from synod.cli.verbs.status.hooks import Hooks
from synod.model.events.records import Event, EventKind, parse_cursor

RETRY_SEC: Final = 0.5
"""The interval between attempts to reach the next agent."""
_CURSOR_LENGTH_MAX: Final = 256
KIND_WIDTH: Final = max(map(len, EventKind))
FAULTS: Final = (
    EventKind.NODE_LOST,
    EventKind.NODE_FENCED,
    EventKind.UNIT_FAILED,
    EventKind.ALARM_RAISED,
    EventKind.QUORUM_LOST,
    EventKind.GAP,
)

Batch = tuple[list[Event], str, str]
"""Events, the cursor after them, and the name of this node, which only hooks need."""


@click.command()
@click.option(
    "--after-cursor",
    metavar="CURSOR",
    default="",
    help="Begin after this event; 'oldest' begins with the oldest event that is kept.",
)
@click.option(
    "--cursor-file",
    metavar="FILE",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Continue after the cursor in this file, and keep the file up to date.",
)
@click.option("--run-hooks", is_flag=True, help="Start synod-event@.service, as synod-hooks.service does.")
@request_options
@data_options
@pass_session
def monitor(session: Session, after_cursor: str, cursor_file: Path | None, run_hooks: bool) -> None:
    """Print the events of the cluster as they happen, until interrupted."""
    parse_cursor(after_cursor)
    hooks = Hooks(session.output) if run_hooks else None
    for events, cursor, node in _follow(session, _load(cursor_file) or after_cursor, is_service=run_hooks):
        for event in events if hooks is None else hooks.select(events):
            if hooks is None:
                _print(session.output, event)
                _save(cursor_file, event.cursor)
                continue
            with _sigterm_deferred():
                hooks.run(event, node)
                _save(cursor_file, event.cursor)
        _save(cursor_file, cursor)


def _follow(session: Session, cursor: str, *, is_service: bool) -> Iterator[Batch]:
    """Yield batches for ever. Once the first has arrived, wait for an agent that is gone.

    A service also waits for the first agent, and for this node to become a member.
    """
    may_retry, trouble = is_service, ""
    while True:
        try:
            for batch in _batches(session, cursor):
                if trouble:
                    session.output.note("Reading the events again.")
                cursor, may_retry, trouble = batch[1], True, ""
                yield batch
        except (NoAgentError, IndefiniteError, AgentError) as error:
            is_final = isinstance(error, AgentError) and error.status != ExitStatus.TIMEOUT
            if not may_retry or (is_final and not is_service):
                raise
            if not trouble:
                session.output.note(f"Reconnecting: {error}")
            trouble = str(error)
        time.sleep(RETRY_SEC)


def _batches(session: Session, cursor: str) -> Iterator[Batch]:
    timeout = session.timeout_usec or QUERY_USEC
    try:
        for line in stream(methods.EVENTS, CursorParams(cursor=cursor), timeout):
            yield list(map(Event.from_data, line["events"])), line["cursor"], line["node"]
    except NotPermittedError:
        yield from _batches_from_bus(cursor)


def _batches_from_bus(cursor: str) -> Iterator[Batch]:
    from synod.client import BlockingClient, recovery  # root needs no D-Bus library

    with BlockingClient() as client:
        wait_sec = 0.0
        while True:
            events, cursor = client.read_events(cursor, wait_sec)
            wait_sec = recovery.WAIT_SEC
            yield events, cursor, ""


def _print(output: Output, event: Event) -> None:
    if output.is_json:
        output.data(event.as_data())
    else:
        when = format_time(event.time) if event.time else "-".ljust(len(format_time(parse_time("now"))))
        line = f"{when} {event.kind:<{KIND_WIDTH}} {event.text}"
        output.line(line, like="failed" if event.kind in FAULTS else "")
    sys.stdout.flush()


def _load(path: Path | None) -> str:
    if path is None or not path.exists():
        return ""
    with path.open(errors="replace") as file:
        text = file.read(_CURSOR_LENGTH_MAX).strip()
    try:
        parse_cursor(text)
    except UsageError:
        raise ConfigError(f"{path}:1: this is not a cursor; remove the file, or name another") from None
    return text


def _save(path: Path | None, cursor: str) -> None:
    if path is None:
        return
    if path.exists() and not path.is_file():
        raise UsageError(f"'{path}' is not a regular file; name another cursor file")
    new = path.with_name(f".{path.name}.new")
    try:
        new.unlink(missing_ok=True)
        with new.open("x") as file:
            print(cursor, file=file, flush=True)
            os.fsync(file.fileno())  # after a power loss, an empty file would skip events without a gap
        new.replace(path)
    except OSError as error:  # the user does not know the temporary file
        reason = f"cannot save the cursor in this directory: {error.strerror}"
        raise OSError(error.errno, reason, str(path)) from None


@contextmanager
def _sigterm_deferred() -> Iterator[None]:
    """Let a hook end and its cursor be saved, so that a restart of the service does not repeat the hook."""
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
