# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl set-parent``: commits a preference, and waits until the children have followed it."""

import time
from collections.abc import Callable
from typing import Final

import click

from synod.api import methods
from synod.api.parameters import ParentParams
from synod.api.reasons import abridged
from synod.api.replies import NodeInfo
from synod.base.errors import IndefiniteError, NoAgentError, TimedOutError, UsageError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.cli.common.names import Node
from synod.cli.common.options import Session, pass_session, request_options

POLL_SEC: Final = 0.25
"""The interval between two queries, each of which lists all nodes."""
WAIT_USEC: Final = Usec(30 * USEC_PER_SEC)
"""Long enough for a child to try a second parent."""
_AWAITED_STATES: Final = ("online", "drained", "suspect", "unresponsive", "unknown")
_KEPT: Final = "the preference remains set"


@click.command("set-parent")
@click.argument("names", type=Node(), metavar="NODE... [PARENT]", nargs=-1, required=True)
@click.option("--avoid", is_flag=True, help="Move all children off these parents, and keep them off.")
@click.option("--reset", is_flag=True, help="Remove the preference of a child, or the --avoid of a parent.")
@request_options
@pass_session
def set_parent(session: Session, names: tuple[str, ...], avoid: bool, reset: bool) -> None:
    """Move children to a parent, or all children off a parent.

    This is a preference: a child still fails over to any parent. No unit is stopped or moved.
    """
    if (avoid and reset) or not (avoid or reset or len(names) > 1):
        raise UsageError("give either NODE... PARENT, or --avoid PARENT..., or --reset NODE...")
    if reset:
        session.change(methods.SET_PARENT, ParentParams(nodes=names))
    elif avoid:
        _avoid(session, names)
    else:
        _prefer(session, names[:-1], names[-1])


def _avoid(session: Session, parents: tuple[str, ...]) -> None:
    before = {row["name"] for row in _rows(session) if row["parent"] in parents}
    session.change(methods.SET_PARENT, ParentParams(nodes=parents, avoid=True))

    def is_pending(row: NodeInfo) -> bool:
        return row["parent"] in parents or (row["name"] in before and not row["parent"])

    _report(session, [row for row in _wait(session, is_pending) if row["name"] in before])
    undo = f"synodctl set-parent --reset {' '.join(parents)}"
    session.output.note(f"Children avoid {', '.join(parents)} until you run: {undo}")


def _prefer(session: Session, children: tuple[str, ...], parent: str) -> None:
    session.change(methods.SET_PARENT, ParentParams(nodes=children, parent=parent))
    rows = _wait(session, lambda row: row["name"] in children and row["parent"] != parent)
    _report(session, [row for row in rows if row["name"] in children])


def _rows(session: Session) -> list[NodeInfo]:
    return session.query(methods.LIST_NODES)


def _wait(session: Session, is_pending: Callable[[NodeInfo], bool]) -> list[NodeInfo]:
    """Return the rows of list-nodes once no running child is pending."""
    deadline = time.monotonic() + (session.timeout_usec or WAIT_USEC) / USEC_PER_SEC
    with session.output.waiting("the children to move"):
        while True:
            try:
                rows = _rows(session)
            except NoAgentError:
                raise IndefiniteError(f"this node's agent has stopped; {_KEPT}") from None
            pending = [row for row in rows if row["state"] in _AWAITED_STATES and is_pending(row)]
            if not pending:
                return rows
            if time.monotonic() >= deadline:
                raise TimedOutError(f"{_names(pending)} did not move in time; {_KEPT}; see: synodctl status")
            time.sleep(POLL_SEC)


def _report(session: Session, rows: list[NodeInfo]) -> None:
    for parent in sorted({row["parent"] for row in rows}):
        names = _names([row for row in rows if row["parent"] == parent])
        label = f"Attached to {parent}" if parent else "Not online, so the preference applies later"
        session.output.note(f"{label}: {names}.")


def _names(rows: list[NodeInfo]) -> str:
    return abridged(", ".join(row["name"] for row in rows))
