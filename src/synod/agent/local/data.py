# SPDX-License-Identifier: LGPL-2.1-or-later
"""Schedules the looks of synod-disks.service at the data of services, and passes on their results.

The agent's sandbox hides the processes of other units, and a disk that hangs would block it.
"""

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from synod.api.parameters import FoundData
from synod.api.replies import DataOrder, DataOrders
from synod.base.ids import UnitName
from synod.config.data import DataSettings, data_settings
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.engine.protocol.effects import WatchData
from synod.engine.protocol.events import DataSeen, Event
from synod.model.data_reports import Data
from synod.model.disks import TEXT_LENGTH_MAX

FIRST_SEC: Final = 0.1
"""The first pause between two looks. It doubles, because most programs open their files early."""
LAST_SEC: Final = 10.0
SILENCE_SEC: Final = 15.0
"""How long a requested look may take. The service may have to start, and to give up on a disk that hangs."""
ORDERS_MAX: Final = 200
"""The number of looks in one reply, which keeps the next request below the size limit of a line."""


@dataclass(slots=True, kw_only=True)
class _Watch:
    """The looks at one unit. Times are seconds of the monotonic clock."""

    look: int
    since_usec: int
    """The time of day at which the unit was about to start."""
    due: float
    pause: float = FIRST_SEC
    last: DataSeen | None = None


class DataService:
    """The agent's side of early/disks/data.py."""

    def __init__(self, feed: Callable[[Event], None]) -> None:
        self._feed = feed
        self._read: dict[UnitName, tuple[LoadedUnit, DataSettings | None]] = {}
        self.settings: dict[UnitName, DataSettings] = {}
        self._guarded: list[str] = []
        self._watches: dict[UnitName, _Watch] = {}
        self._has_changed = asyncio.Event()

    def load(self, units: Mapping[UnitName, LoadedUnit], host: Host, mount_points: Iterable[str]) -> None:
        """Replace the annotated units, and the exclusive mounts. Call this before the engine gets them."""
        before = self._read
        self._read = {
            name: before[name]
            if name in before and before[name][0] is unit
            else (unit, data_settings(unit, host))
            for name, unit in units.items()
        }
        self.settings = {name: one for name, (_, one) in self._read.items() if one is not None}
        self._guarded = [*mount_points, *(path for one in self.settings.values() for path in one.mounted)]
        self._watches = {unit: one for unit, one in self._watches.items() if unit in self.settings}

    def watch(self, effect: WatchData) -> None:
        """Execute WatchData."""
        unit, before = effect.unit, self._watches.get(effect.unit)
        # After its end, only a batch unit may have done something that no look has seen.
        if unit not in self.settings or not (effect.look or self._read[unit][0].is_batch):
            self._watches.pop(unit, None)
            return
        self._watches[unit] = watch = _Watch(
            look=effect.look,
            since_usec=before.since_usec if before is not None and before.look else time.time_ns() // 1000,
            due=time.monotonic() + (0 if effect.is_urgent else FIRST_SEC),
        )
        self._has_changed.set()
        asyncio.get_running_loop().call_later(SILENCE_SEC, self._check_answer, unit, watch)

    def _check_answer(self, unit: UnitName, watch: _Watch) -> None:
        """Go by the unit's files if the service is silent. That may bind a unit, and lets it start."""
        if self._watches.get(unit) is watch and watch.last is None and watch.look:
            settings = self.settings[unit]
            guarded = tuple(f"{point}/" for point in self._guarded)
            paths = (
                path for path in (*settings.state, *settings.writable) if not f"{path}/".startswith(guarded)
            )
            fault = "synod-disks.service does not report; unmask and restart it there"
            self._pass_on(
                watch,
                DataSeen(data=Data(unit=unit, local=_text(next(paths, "")), fault=fault), look=watch.look),
            )

    def take(self, results: Iterable[FoundData]) -> None:
        """Pass results to the engine. Findings are repeated, because the log may have dropped them."""
        for one in results:
            unit = UnitName(one["unit"])
            if (watch := self._watches.get(unit)) is None or watch.look != one["look"]:
                continue
            if not watch.look:
                del self._watches[unit]
            data = Data(
                unit=unit,
                local=_text(one["local"]),
                is_certain=one["is_certain"],
                remote=_text(one["remote"]),
                shared=_text(one["shared"]),
                fault=_text(one["fault"]),
            )
            self._pass_on(watch, DataSeen(data=data, look=watch.look, is_unreadable=bool(data.fault)))

    def _pass_on(self, watch: _Watch, seen: DataSeen) -> None:
        if seen != watch.last or seen.data != Data(unit=seen.data.unit):
            watch.last = seen
            self._feed(seen)

    async def next_orders(self) -> DataOrders:
        """Wait until a look is due, but at most LAST_SEC. Looks that are nearly due are made along."""
        end = time.monotonic() + LAST_SEC
        while (wait := min([end, *(one.due for one in self._watches.values())]) - time.monotonic()) > 0:
            self._has_changed.clear()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._has_changed.wait(), wait)
        now = time.monotonic()
        due = [unit for unit, one in self._watches.items() if one.due - one.pause / 2 <= now]
        due.sort(key=lambda unit: self._watches[unit].due)
        return {"orders": [self._order(unit, now) for unit in due[:ORDERS_MAX]], "guarded": self._guarded}

    def _order(self, unit: UnitName, now: float) -> DataOrder:
        watch, settings = self._watches[unit], self.settings[unit]
        watch.pause = min(2 * watch.pause, LAST_SEC)
        watch.due = now + watch.pause
        return {
            "unit": unit,
            "look": watch.look,
            "state": list(settings.state) if watch.look else [],  # their mounts may be gone
            "writable": list(settings.writable),
            "named": list(settings.named),
            "mounted": list(settings.mounted),
            "user": settings.user,
            "is_batch": self._read[unit][0].is_batch,
            "since_usec": watch.since_usec,
        }


def _text(text: str) -> str:
    """Make a text fit for the log and for terminals. A service chooses the names of its files."""
    return "".join(one if one.isprintable() else "?" for one in text[:TEXT_LENGTH_MAX])
