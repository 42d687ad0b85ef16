# SPDX-License-Identifier: LGPL-2.1-or-later
"""The processes of gates, awaits and holds on one machine: generators/synod-gate and synod-wait."""

from typing import Final, Protocol

from synod.base.ids import UnitName
from synod.base.messages import MessageId
from synod.base.usec import USEC_PER_MSEC, USEC_PER_SEC
from synod.sim.agent import Agent
from synod.sim.clock import Dice, Timekeeper
from synod.sim.definitions import GRANT, LEASE
from synod.sim.services import ServiceManager
from synod.sim.surroundings import Waiter

RETRY_USEC: Final = 100 * USEC_PER_MSEC
"""Between two attempts to reach the agent."""
BOOT_PATIENCE_USEC: Final = 5 * USEC_PER_SEC
"""How long a waiter tries to reach the agent while the machine boots (safety rule 4.3)."""
SPAWNS_USEC: Final = (0, 0, 0, 1 * USEC_PER_MSEC, 8 * USEC_PER_MSEC, 20 * USEC_PER_MSEC)
"""How long the kernel keeps the process of a gate waiting; the agent sees it if it does at all."""


class Host(Protocol):
    """The machine on which they run."""

    agent: Agent | None
    services: ServiceManager
    run: dict[str, int]
    journal: list[tuple[int, str, UnitName | None, MessageId | None]]
    is_on: bool
    is_member: bool

    @property
    def clock(self) -> Timekeeper:
        """Its own, which may begin to drift."""


class Waiters:
    """Lets each of them begin, look for the agent, and exit with its answer."""

    def __init__(self, host: Host, dice: Dice) -> None:
        self._host = host
        self._dice = dice
        self._kernel = dice.fork("spawns")
        self.spawns_usec: tuple[int, ...] = SPAWNS_USEC

    def spawn(self, waiter: Waiter) -> None:
        """Start a process."""
        host, begun = self._host, self._host.clock.now
        held_usec = self._kernel.pick(self.spawns_usec) if waiter.verb == "place" else 0
        if held_usec and host.agent is not None:
            host.agent.bus.gate_spawned(waiter.subject)

        def begin() -> None:
            if waiter.verb == "place" and GRANT + waiter.subject in host.run and LEASE in host.run:
                self._exit(waiter, 0, "")
            else:
                self._call(waiter, begun)

        host.clock.after(held_usec + self._dice.between(1, 5) * USEC_PER_MSEC, begin)

    def retry(self, waiter: Waiter, since: int) -> None:
        """Let a process that has been without an agent ``since`` then look for one again."""
        self._host.clock.after(RETRY_USEC, lambda: self._call(waiter, since))

    def _call(self, waiter: Waiter, since: int) -> None:
        host = self._host
        if not waiter.is_alive or not host.is_on:
            return
        is_hopeless = "booted" not in host.run and host.clock.now - since >= BOOT_PATIENCE_USEC
        if host.agent is not None:
            host.agent.serve(waiter, self._exit)
        elif not host.is_member or (waiter.verb in ("place", "want") and is_hopeless):
            self._exit(waiter, 0, "there is no agent")
        else:
            self.retry(waiter, since)

    def _exit(self, waiter: Waiter, status: int, text: str) -> None:
        host = self._host
        if waiter.is_alive and host.is_on:
            if text:
                host.journal.append((host.clock.now, text, waiter.unit, None))
            host.services.exited(waiter, status)
