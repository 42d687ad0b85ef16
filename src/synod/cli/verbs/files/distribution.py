# SPDX-License-Identifier: LGPL-2.1-or-later
"""Commits a change of the distributed files, waits for the nodes, and reports which files each node has.

The nodes install the files from the log, so the change goes on if synodctl ends after the commit.
"""

import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from synod.api import methods, replies
from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.parameters import FilesParams, SetFilesParams
from synod.base.errors import IndefiniteError, NoAgentError, RefusedError, SynodError, TimedOutError
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.client import CHANGE_USEC
from synod.cli.common.options import Session
from synod.host.paths import Paths
from synod.host.unit_files import path_of
from synod.model.files.store import Files

POLL_SEC: Final = 0.1
FILE_USEC: Final = USEC_PER_SEC // 10
"""What each file adds to the default timeout."""
"""The interval between queries while nodes install files: less than a daemon-reload takes."""
_GOES_ON: Final = "the nodes go on installing the files; repeat the command to see the result"


@dataclass(frozen=True, slots=True, kw_only=True)
class Stored:
    """Some of the distributed files by name, and the progress of each node that gets files."""

    contents: Mapping[str, bytes]
    nodes: Sequence[replies.FileProgress]

    def nodes_in(self, *states: str) -> str:
        """Return the names of the nodes in one of these states, separated by commas."""
        return ", ".join(one["node"] for one in self.nodes if one["state"] in states)


def query(session: Session, *, names: Iterable[str] = (), stems: Iterable[str] = ()) -> Stored:
    """Query the agent for the files with these names, and for all files of the units in ``stems``."""
    answer = session.query(methods.FILES, FilesParams(names=list(names), stems=list(stems)))
    try:
        return Stored(
            contents={name: b64decode(text) for name, text in answer["contents"].items()},
            nodes=answer["nodes"],
        )
    except ValueError:
        raise BadReplyError(BAD_REPLY) from None


def distribute(
    session: Session, files: Files, changed: Sequence[str], show: Callable[[Stored], None] | None = None
) -> None:
    """Commit the ``changed`` names of the files, wait for the online nodes, and print the result.

    ``show`` prints it instead of report().
    Raises RefusedError or SynodError if a node refuses or fails, and IndefiniteError if the wait ends early.
    In these cases the change stays committed.
    """
    if changed:
        texts = {name: None if (one := files[name]) is None else b64encode(one).decode() for name in changed}
        session.change(methods.SET_FILES, SetFilesParams(files=texts))
    stored = _wait(session, files, show or (lambda last: report(session, files, changed, last.nodes)))
    if any(stored.contents.get(name) != data for name, data in files.items()):
        raise RefusedError("another command has changed the files again; see: synodctl cat UNIT")
    if nodes := stored.nodes_in("failed", "modified"):
        raise SynodError(f"the files are not in effect on {nodes}; remove the cause, and repeat the command")
    if nodes := stored.nodes_in("installing"):
        raise TimedOutError(f"no report from {nodes} in time; {_GOES_ON}")
    if nodes := stored.nodes_in("refused"):
        raise RefusedError(f"{nodes} refused the files (AcceptFiles=no); make the same change there")


def _wait(session: Session, files: Files, show: Callable[[Stored], None]) -> Stored:
    """Wait until no online node is installing. Print the last known state, also after an interruption."""
    usec = session.timeout_usec or CHANGE_USEC + len(files) * FILE_USEC
    deadline = time.monotonic() + usec / USEC_PER_SEC
    stored, awaited = None, ""
    try:
        with session.output.waiting("the nodes to install the files"):
            while True:
                stored = query(session, names=files)
                before, awaited = awaited, stored.nodes_in("installing")
                if not awaited or time.monotonic() >= deadline:
                    return stored
                if awaited != before:
                    session.output.note(f"Waiting for {awaited}.")
                time.sleep(POLL_SEC * (1 + len(files) // 100))  # each reply has all files
    except NoAgentError:
        raise IndefiniteError(f"this node's agent has stopped; {_GOES_ON}") from None
    except KeyboardInterrupt:
        session.output.note(f"Interrupted; {_GOES_ON}.")
        raise
    finally:
        if stored is not None:
            show(stored)


def report(
    session: Session,
    files: Files,
    changed: Sequence[str],
    nodes: Sequence[replies.FileProgress],
    *,
    is_dry: bool = False,
) -> None:
    """Print the files that have changed or would change, and a row for each node."""
    paths = {name: str(path_of(Paths.from_environment(), name)) for name in changed}
    output = session.output
    if output.is_json:
        output.data({"changed": bool(paths), "files": [*paths.values()], "nodes": nodes})
        return
    for name, path in paths.items():
        action = "Would distribute" if is_dry else "Removed" if files[name] is None else "Distributed"
        output.line(f"{action} {path}.")
    if not changed:
        output.line("Nothing to do: the cluster already has the files.")
    if nodes:
        rows = [(one["node"], one["files"], one["state"], one["reason"]) for one in nodes]
        output.table(("NODE", "FILES", "STATE", "REASON"), rows, "node")
