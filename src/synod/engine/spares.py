# SPDX-License-Identifier: LGPL-2.1-or-later
"""Gates whose start is gone: they stay for a moment, for the next one.

PID 1 gives a new start the gate that is still running. If that has its answer already, nobody hears of the
start: it is skipped, and systemctl says that it went well. No answer can rule that out. But the next line of
a script comes just when the agent has learnt of the last one, so the answer is not given then.
"""

from dataclasses import dataclass
from typing import Final

from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.base.usec import USEC_PER_MSEC, Usec
from synod.engine.desk import Desk
from synod.engine.effects import Reply
from synod.engine.requests import Place

NO_START: Final = ("", "stop")
"""Types of a unit's job by which nobody waits for its gate."""
STAY_USEC: Final = Usec(350 * USEC_PER_MSEC)
"""Longer than the next command takes, and no time that a script would sleep."""


@dataclass(slots=True)
class _Spare:
    unit: UnitName
    text: str
    until: Usec
    is_read: bool = False


class Spares:
    """The gates that wait for nothing but a start."""

    def __init__(self, desk: Desk) -> None:
        self._desk = desk
        self._spares: dict[int, _Spare] = {}

    @property
    def deadline(self) -> Usec | None:
        """When the first of them has stayed long enough."""
        if not self._spares:
            return None
        return min((one.until for one in self._spares.values() if not one.is_read), default=None)

    def keep(self, client: int, unit: UnitName, text: str) -> None:
        """Put off the answer to a gate."""
        self._spares[client] = _Spare(unit, text, Usec(self._desk.now + STAY_USEC))

    def gone(self, client: int) -> None:
        """Forget a client that hung up."""
        self._spares.pop(client, None)

    def look(self) -> dict[int, Place]:
        """Answer those that nobody has joined; return the questions of the others, which are new ones."""
        desk, joined = self._desk, dict[int, Place]()
        for client, one in list(self._spares.items()):
            seen = desk.seen(one.unit)
            if seen.job not in NO_START and not seen.is_unclear:
                del self._spares[client]
                joined[client] = Place(unit=one.unit, job=seen.job)
            elif one.unit in desk.gates or (one.is_read and not desk.is_in_doubt(one.unit)):
                del self._spares[client]
                desk.put(Reply(client=client, status=ExitStatus.SUCCESS, text=one.text))
            elif not one.is_read and one.until <= desk.now:  # news of a start are put off
                one.is_read = True
                desk.doubt(one.unit)
        return joined
