# SPDX-License-Identifier: LGPL-2.1-or-later
"""Questions that the node asks for gates whose processes are being spawned: the commit takes no longer.

Such a question is the gate's own (safety rule 6.1), only sooner. So its process does not say a second wish,
which would repeat a command or a start that has failed: it waits on in the proxy's place, or gets its
answer. One that finds the gate open does not ask at all.
"""

from typing import Final

from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_SEC, Usec
from synod.engine.desk import Desk
from synod.engine.lobby import Lobby
from synod.engine.requests import Place
from synod.engine.spares import NO_START
from synod.engine.waiting import PROXIES_FROM, Waiting

KEEP_USEC: Final = Usec(5 * USEC_PER_SEC)
"""How long a process may take to begin; later it may be another's, of which the signals were missed."""


class Proxies:
    """The last such question for each gate, until its process takes it over."""

    def __init__(self, desk: Desk, lobby: Lobby) -> None:
        self._desk = desk
        self._lobby = lobby
        self._count = 0
        self._asked: dict[UnitName, Waiting] = {}

    def number(self) -> int:
        """Return a client's number that no connection has."""
        self._count += 1
        return PROXIES_FROM + self._count

    def enter(self, one: Waiting) -> None:
        """Note a question that was asked for a gate."""
        self._asked[one.unit] = one

    def outdate(self, unit: UnitName) -> None:
        """Forget an answer: the start is gone, or there is a new one. What waits on, any start may join."""
        if unit in self._asked and self._asked[unit].client not in self._lobby.waiting:
            del self._asked[unit]

    def relieve(self, client: int, request: Place) -> bool:
        """Let the process of a gate take over; return False if its question is a new one."""
        one = self._asked.pop(request.unit, None)
        if one is None:
            return False
        if one.client in self._lobby.waiting:
            self._lobby.pass_on(one, client)
            return True
        if one.answer is None or request.job in NO_START or one.asked_at + KEEP_USEC <= self._desk.now:
            return False
        if one.has_passed and one.unit not in self._desk.gates:
            return False  # closed again: PID 1 would skip the start, and report success
        self._lobby.reply(client, *one.answer)
        return True
