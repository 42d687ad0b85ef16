# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's part of a push between sites. It passes bytes on; cli/verbs/sites/ reads and checks them.

A check takes seconds for 1,000 units. So it runs in a process with the lowest priority, and takes no time
from the loop that renews the leases.
"""

import asyncio
import json
import logging
import os
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable
from typing import Final

from synod.agent.local.control_socket import LINE_BYTES_MAX
from synod.api.replies import PushResult
from synod.api.shapes import checked
from synod.base.errors import IndefiniteError, RefusedError, UsageError
from synod.base.exits import ExitStatus
from synod.engine.context.view import NodeView
from synod.engine.protocol.requests import Commit
from synod.host.paths import Paths
from synod.loop.process import Ended, run
from synod.model.commands import Desired, RestoreDesired
from synod.model.encoding import decode_command
from synod.model.files.pushes import PushCommand

RECEIVE: Final = ("/usr/bin/nice", "--adjustment=39", "/usr/bin/synodctl", "site", "receive", "--")
RECEIVE_SEC: Final = 110.0
"""The limit on a push, including the wait for an earlier one. The publisher waits for 120 s."""
REPLY_BYTES_MAX: Final = 4 << 20
"""Enough for the old and the new value of every setting."""
WATCH_SEC: Final = 2.0
"""The interval between checks for something new to push. It also merges the steps of one change."""
_ERROR_PREFIX: Final = "synodctl: "

_logger: Final = logging.getLogger(__name__)


class PushReceiver:
    """Checks and installs the pushes of other sites, one at a time."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._lock = asyncio.Lock()

    async def receive(self, publisher: str, data: bytes) -> bytes:
        """Return the JSON of ``synodctl site receive``. Raises RefusedError or IndefiniteError."""
        state = self._view.state
        me, ended = state.sites.name, None
        if publisher not in state.files.subscriptions:
            raise RefusedError(f"{me} has no subscription; run there: synodctl site subscribe {publisher}")
        if len(data) > LINE_BYTES_MAX:
            raise RefusedError(f"the push is too large for {me}")
        try:
            async with asyncio.timeout(RECEIVE_SEC), self._lock:
                ended = await run(
                    (*RECEIVE, publisher),
                    stdin=b64encode(data).decode(),
                    environment={"PATH": os.defpath},
                    seconds=RECEIVE_SEC,
                    kept=REPLY_BYTES_MAX,
                )
        except OSError as error:  # including the timeout
            _logger.warning("Cannot complete a push of %s: %r", publisher, error)
        if not isinstance(ended, Ended):
            raise IndefiniteError(f"{me} has not completed the push; see: synodctl site diff {me}")
        if not ended.status:
            return ended.stdout.encode()
        line = ended.stderr.strip().rpartition("\n")[2]
        reason = line.removeprefix(_ERROR_PREFIX) or f"its check has ended with status {ended.status}"
        _logger.warning("A push of %s has failed: %s", publisher, reason)
        if ended.status != ExitStatus.REFUSED:  # only this status says that nothing was changed
            raise IndefiniteError(f"{me} has not completed the push: {reason}")
        raise RefusedError(f"{me} refuses the push: {reason}")


async def send(call: Callable[[str, str, bytes], Awaitable[bytes]], site: str, data: str) -> PushResult:
    """Serve ``push-send``: pass ``data`` to ``site``, and return its reply. Raises SynodError."""
    reply = await call(site, "push", _decode(data))
    try:
        return checked(PushResult, json.loads(reply))
    except (ValueError, RecursionError):
        raise IndefiniteError(f"cannot parse the reply of {site}; see: synodctl site diff {site}") from None


def request(data: str) -> Commit:
    """Build the request for ``push-commit``, whose ``data`` is an encoded command. Raises UsageError."""
    try:
        command = decode_command(_decode(data))
    except ValueError:
        command = None
    if not isinstance(command, PushCommand | RestoreDesired):
        raise UsageError("'data' is not a command of a push")
    return Commit(command=command)


def _decode(data: str) -> bytes:
    try:
        return b64decode(data, validate=True)
    except ValueError:
        raise UsageError("'data' is not in base64") from None


async def announce_changes(view: NodeView) -> None:
    """Write the file of synod-push@.path whenever there may be something new to push, until cancelled."""
    paths = Paths.from_environment()
    seen: object = None
    specs: object = None
    while True:
        await asyncio.sleep(WATCH_SEC)
        state = view.state
        held = [(name, one.tenure) for name, one in state.tickets.items() if one.holder and one.is_granted]
        if not held:
            continue
        rows = (row for row in state.rows.values() if row.spec and (row.spec.tickets or row.spec.after))
        mark = (held, state.files.revision, [row.unit for row in rows if row.desired is Desired.STARTED])
        if mark != seen or view.specs is not specs:  # every daemon-reload replaces the annotations
            seen, specs = mark, view.specs
            try:
                paths.push_trigger.write_bytes(b"")
            except OSError as error:
                _logger.warning("Cannot write %s, ignoring: %s", paths.push_trigger, error.strerror)
