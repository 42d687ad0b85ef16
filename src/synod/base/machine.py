# SPDX-License-Identifier: LGPL-2.1-or-later
"""The interface of all state machines: each takes an event and the time, and returns effects.

A state machine performs no I/O, reads no clock, has no randomness of its own and logs no messages. So the
agent and the simulator can drive the same code, and a seed reproduces a run.
"""

from typing import Protocol, TypeVar

from synod.base.usec import Usec

EventT_contra = TypeVar("EventT_contra", contravariant=True)
EffectT_co = TypeVar("EffectT_co", covariant=True)


class Machine(Protocol[EventT_contra, EffectT_co]):
    """A state machine without I/O.

    The caller executes the effects in the order in which they are returned. If the outcome of an effect
    matters, the caller reports it as a later event.
    """

    @property
    def deadline(self) -> Usec | None:
        """The time at which the caller must call step() with a Tick; None if no timer is running."""

    def step(self, event: EventT_contra, now: Usec) -> tuple[EffectT_co, ...]:
        """Handle one event and return its effects. ``now`` must never decrease."""


class Entropy(Protocol):
    """A source of randomness that the caller seeds."""

    def below(self, limit: int) -> int:
        """Return an integer in [0, limit)."""
