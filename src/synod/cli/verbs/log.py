# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl cluster-log``: inspects the log files on disk."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path

import click

from synod.base.errors import LostError
from synod.cli.common.names import VerbGroup
from synod.cli.common.options import Session, json_option, no_pager_option, pass_session, quiet_option
from synod.cli.verbs.migrate import migrate
from synod.host.paths import Paths
from synod.log.wal import inspect
from synod.log.wal.replay import RejoinRequiredError
from synod.log.wal.wal import FILE

file_argument = click.argument("file", required=False, metavar="[FILE]", type=click.Path(path_type=Path))


@click.group("cluster-log", cls=VerbGroup)
def log() -> None:
    """Inspect the cluster's log, or migrate it to or from etcd."""


log.add_command(migrate)


@log.command()
@file_argument
@quiet_option
@json_option
@no_pager_option
@pass_session
def check(session: Session, file: Path | None) -> None:
    """Check a log file and its snapshot for damaged or missing data."""
    with _log_file(file) as path:
        found = inspect.check(path)
    if session.output.is_json:
        session.output.data(_data(path, found))
    else:
        session.output.fields(_fields(path, found))


@log.command()
@file_argument
@quiet_option
@json_option
@no_pager_option
@pass_session
def dump(session: Session, file: Path | None) -> None:
    """Print the contents of a log file, in the order in which they were written."""
    session.open_pager()
    with _log_file(file) as path:
        facts = inspect.dump(path)
        if session.output.is_json:
            session.output.data([fact.data for fact in facts])
            return
        for fact in facts:
            session.output.line(fact.text)


@contextmanager
def _log_file(file: Path | None) -> Iterator[Path]:
    """Yield FILE or this node's log. An error in any other file must not advise this node to leave."""
    own = Paths.from_environment().log / FILE
    try:
        yield file or own
    except RejoinRequiredError as error:
        if file is None or file.resolve() == own.resolve():
            raise
        raise LostError(f"{error.fault}; to inspect this node's own log, omit FILE") from None


def _fields(path: Path, found: inspect.Summary) -> tuple[tuple[str, object], ...]:
    hard, first = found.hard_state, found.base + 1
    entries = f"{first} to {found.base + found.entries}" if found.entries else f"none from {first} on"
    return (
        ("Log", path),
        ("Node", found.identity.node),
        ("Cluster", found.identity.cluster),
        ("Term", f"{hard.term}, vote for {hard.vote}" if hard.vote else f"{hard.term}, no vote"),
        ("Entries", f"{entries}, committed up to {hard.commit}"),
        ("Size", f"{found.bytes} bytes in {found.frames} writes"),
        (
            "Incomplete",
            f"{found.torn_bytes} bytes of an interrupted last write (harmless)"
            if found.torn_bytes
            else "no",
        ),
        ("Snapshot", _snapshot(found)),
    )


def _snapshot(found: inspect.Summary) -> str:
    if found.snapshot is None or found.state is None:
        return "none (not needed)"
    text = (
        f"up to entry {found.snapshot.index}, {len(found.snapshot.state)} bytes (nodes: "
        f"{len(found.state.nodes)}, units: {len(found.state.rows)})"
    )
    follows = "continues" if found.snapshot.index == found.base else "will be rewritten to begin"
    return f"{text}; the log {follows} after it"


def _data(path: Path, found: inspect.Summary) -> dict[str, object]:
    snapshot, state, hard = found.snapshot, found.state, found.hard_state
    return {
        "file": str(path),
        **asdict(found.identity),
        "term": hard.term,
        "vote": hard.vote,
        "committed": hard.commit,
        "after": found.base,
        "entries": found.entries,
        "bytes": found.bytes,
        "torn_bytes": found.torn_bytes,
        "snapshot": None
        if snapshot is None or state is None
        else {
            "index": snapshot.index,
            "term": snapshot.term,
            "bytes": len(snapshot.state),
            "voters": snapshot.configuration.voters,
            "learners": snapshot.configuration.learners,
            "nodes": len(state.nodes),
            "units": len(state.rows),
        },
    }
