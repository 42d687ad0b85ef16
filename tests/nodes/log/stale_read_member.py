# SPDX-License-Identifier: LGPL-2.1-or-later
"""A deliberately broken log member that answers reads from its local state, without a read barrier."""

from faults.log.member import embedded, main
from logdriver.driver import Driver
from logdriver.ordered import BEGINNING, TIMEOUT_USEC, Position
from synod.base.usec import Usec


class StaleDriver(Driver):
    async def barrier(self, *, timeout_usec: Usec = TIMEOUT_USEC) -> Position:
        return BEGINNING


def stale(*words) -> Driver:
    log = embedded(*words)
    log.__class__ = StaleDriver
    return log


if __name__ == "__main__":
    main(stale)
