# SPDX-License-Identifier: LGPL-2.1-or-later
"""Connects the commands to this node's agent, and has their timeouts. api/client.py speaks the protocol."""

import socket
from collections.abc import Iterator
from typing import Final

from synod.api import client
from synod.api.client import Question
from synod.api.methods import Method, ReplyT
from synod.api.validation import ParamsT
from synod.base.errors import NotPermittedError
from synod.base.usec import USEC_PER_SEC, Usec
from synod.early.paths import AGENT_SOCKET, root_directory

QUERY_USEC: Final = Usec(10 * USEC_PER_SEC)
"""Queries are answered from memory. An agent that takes longer is hung, and WatchdogSec= will end it."""
CHANGE_USEC: Final = Usec(60 * USEC_PER_SEC)
"""A change waits for the log, which may have to elect a leader first. The agent gives up after 10 s."""
UNITS_USEC: Final = Usec(7 * 86400 * USEC_PER_SEC)
"""The agent enforces DependencyTimeoutSec= on a request that waits for units. Its maximum is a week."""


def open_connection(question: Question[ParamsT, ReplyT], *, may_ask_password: bool = False) -> socket.socket:
    """Connect to the agent: directly, or through org.synod1 if this user may not. Errors are definite."""
    try:
        # Not through host/paths.py, because pathlib would add a twentieth to the time of a query.
        return client.connect(f"{root_directory()}/{AGENT_SOCKET}", question.timeout_usec)
    except NotPermittedError:
        if not question.method.access.is_relayed:
            raise
    from synod.cli.common.unprivileged import open_request  # root's commands start faster without it

    seconds = question.timeout_usec / USEC_PER_SEC
    return open_request(question.method.name, question.params, seconds, is_interactive=may_ask_password)


def query(method: Method[ParamsT, ReplyT], params: ParamsT, timeout_usec: Usec = QUERY_USEC) -> ReplyT:
    """Return the data of a query, even if it reports a problem. Prints nothing. Raises SynodError."""
    question = Question(method=method, params=params, timeout_usec=timeout_usec, is_query=True)
    with open_connection(question) as connection:
        return client.ask(connection, question).data


def stream(method: Method[ParamsT, ReplyT], params: ParamsT, timeout_usec: Usec) -> Iterator[ReplyT]:
    """Yield the lines of a stream, which ends only with a SynodError. The timeout is for the first line."""
    question = Question(method=method, params=params, timeout_usec=timeout_usec, is_query=True)
    with open_connection(question) as connection:
        yield from client.stream(connection, question)
