# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl group``: a member of a process group on standard input and output (synod-groups(7))."""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from typing import Final

import click

from synod.base.errors import IndefiniteError, SynodError, UsageError
from synod.cli.common.names import VerbGroup
from synod.cli.common.options import Session, json_option, pass_session, quiet_option
from synod.cli.common.unprivileged import password_agent
from synod.client import BlockingClient, BlockingGroup, Change, Message
from synod.client.errors import LimitExceededError, MembershipEndedError
from synod.net.group_frames import MESSAGE_BYTES_MAX

_READ_BYTES: Final = 64 << 10


@click.group(no_args_is_help=False, cls=VerbGroup)
def group() -> None:
    """Send lines to a process group, or print its messages."""


@contextmanager
def _joined(session: Session, name: str) -> Iterator[BlockingGroup]:
    with BlockingClient(is_interactive=session.may_ask_password) as client, ExitStack() as stack:
        with password_agent(is_wanted=session.may_ask_password):
            member = stack.enter_context(client.join_group(name))
        yield member


@group.command()
@click.argument("name")
@quiet_option
@json_option
@pass_session
def listen(session: Session, name: str) -> None:
    """Print each message of a group as a line, and changes of its members on standard error."""
    with _joined(session, name) as member:
        try:
            for event in member:
                _print(session, event)
                if not member.has_events:
                    sys.stdout.flush()
        except MembershipEndedError as error:
            raise SynodError(str(error)) from None  # a listener has sent nothing, so no outcome is unknown


def _print(session: Session, event: Message | Change) -> None:
    if session.output.is_json:
        data = {"data": event.data.decode(errors="surrogateescape")} if isinstance(event, Message) else {}
        session.output.data(asdict(event) | data)
    elif isinstance(event, Message):
        sys.stdout.buffer.write(event.data + b"\n")
    else:
        members = " ".join(f"{one.node}/{one.pid}" for one in event.members)
        session.output.note(f"{event.member.node}/{event.member.pid}: {event.reason}; members: {members}")


@group.command(context_settings={"allow_extra_args": True})
@click.argument("name")
@pass_session
def send(session: Session, name: str) -> None:
    """Send each line of standard input as a message, and wait until all of them are ordered."""
    if click.get_current_context().args:
        raise UsageError("messages come from standard input; try: echo MESSAGE | synodctl group send NAME")
    failures: list[Exception] = []
    ordered = 0
    with _joined(session, name) as member:
        # A thread, because standard input may be a file or a terminal, and the member must keep reading.
        threading.Thread(target=_send_input, args=(member, failures), daemon=True).start()
        try:
            for event in member:
                ordered += isinstance(event, Message) and event.sender.id == member.me.id
        except MembershipEndedError as error:
            text = f"{error}; {ordered} lines were delivered, the outcome of any others is unknown"
            raise IndefiniteError(text) from None
    if failures:
        raise failures[0]


def _send_input(member: BlockingGroup, failures: list[Exception]) -> None:
    try:
        for lines in _read_lines():
            member.send(*lines)
    except (SynodError, OSError) as error:
        failures.append(error)
    with suppress(MembershipEndedError):
        member.leave()


def _read_lines() -> Iterator[list[bytes]]:
    """Yield the complete lines of each read. sys.stdin would hold a lock that Python needs for its exit."""
    rest, count = b"", 0
    while data := os.read(0, _READ_BYTES):
        *lines, rest = (rest + data).split(b"\n")
        if len(lines[0] if lines else rest) > MESSAGE_BYTES_MAX:
            text = f"line {count + 1} has more than {MESSAGE_BYTES_MAX} bytes; only earlier lines were sent"
            raise LimitExceededError(text)
        count += len(lines)
        yield lines
    if rest:
        yield [rest]
