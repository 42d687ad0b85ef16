# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reports why a request is still waiting, whichever component handles the request.

synodctl prints the status lines of its request. systemctl cannot, so the reason for which a gate, an await
or a hold waits goes to the journal of its unit, where ``systemctl status`` shows it.
"""

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple

from synod.agent.local.control_socket import Client
from synod.host.journal import Journal
from synod.loop.tasks import reported

INTERVAL_SEC: Final = 4.0
"""Longer than an election, and shorter than the time after which synodctl repeats the last status."""


class _Reason(NamedTuple):
    text: str
    lacks_quorum: bool


class LongWaits:
    """Checks each waiting client every INTERVAL_SEC, and reports the reason when it has changed."""

    def __init__(self, journal: Callable[[], Journal], quorum_problem: Callable[[], str]) -> None:
        self._journal = journal
        self._quorum_problem = quorum_problem

    def watch(self, client: Client, unit: str = "") -> None:
        """Watch a client until its reply. ``unit`` is a waiter's unit."""
        self._check_later(client, unit, _Reason("", lacks_quorum=False))

    def _check_later(self, client: Client, unit: str, last: _Reason) -> None:
        if client.is_waiting:
            asyncio.get_running_loop().call_later(INTERVAL_SEC, self._check, client, unit, last)

    def _check(self, client: Client, unit: str, last: _Reason) -> None:
        with reported():
            problem = self._quorum_problem()
            reason = _Reason(problem or client.last_status, lacks_quorum=bool(problem))
            if client.is_waiting and reason != last:
                if reason.lacks_quorum != last.lacks_quorum:  # the client has received every other status
                    client.send_status(reason.text)
                if unit and reason.text:
                    self._journal().send(f"Still waiting: {reason.text}", unit=unit)
            self._check_later(client, unit, reason)
