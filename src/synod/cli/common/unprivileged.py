# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reaches the agent through org.synod1, for users other than root."""

import asyncio
import json
import os
import select
import shutil
import socket
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from synod.base.errors import IndefiniteError, NoAgentError
from synod.client.connection import BusConnection

REGISTER_SEC: Final = 5.0
"""How long pkttyagent may take to register, and to exit."""


def open_request(
    method: str, params: Mapping[str, object], timeout_sec: float, *, is_interactive: bool
) -> socket.socket:
    """Return a socket with the agent's protocol for one request. All errors are definite."""

    async def call() -> int:
        connection = await BusConnection.open()
        try:
            (descriptor,) = await connection.call(
                "org.synod1.Control",
                "OpenRequest",
                "ss",
                (method, json.dumps(params)),
                is_interactive=is_interactive,
                timeout_sec=timeout_sec,
            )
        finally:
            connection.close()
        return int(descriptor)

    try:
        with password_agent(is_wanted=is_interactive):
            return socket.socket(fileno=asyncio.run(call()))
    except IndefiniteError:
        raise NoAgentError("no answer from synod-bus.service or polkit; nothing was changed") from None
    except NoAgentError as error:
        raise NoAgentError(f"synod-bus.service is not available: {error}") from None


@contextmanager
def password_agent(*, is_wanted: bool) -> Iterator[None]:
    """On a terminal, let pkttyagent(1) ask for passwords during a block, unless the session has an agent."""
    if not is_wanted or os.geteuid() == 0 or not os.isatty(0) or not shutil.which("pkttyagent"):
        yield
        return
    registered, notify = os.pipe()
    # polkitd never uses the fallback agent of a process that is outside a login session.
    fallback = ["--fallback"] if "XDG_SESSION_TYPE" in os.environ else []
    command = ("setpriv", "--pdeathsig=TERM", "pkttyagent", *fallback, f"--notify-fd={notify}")
    agent = subprocess.Popen(command, pass_fds=(notify,))
    os.close(notify)
    try:
        select.select([registered], [], [], REGISTER_SEC)
        yield
    finally:
        os.close(registered)
        agent.terminate()  # it restores the terminal's echo
        try:
            agent.wait(REGISTER_SEC)
        except subprocess.TimeoutExpired:
            agent.kill()
            agent.wait()
