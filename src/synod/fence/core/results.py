# SPDX-License-Identifier: LGPL-2.1-or-later
"""The actions that can be requested for a node, and their results.

A text about a failure may end with a line of a fence agent's output, in which the known secrets are blanked.
Pass it through ``agent.without_output`` before anybody but root can read it.
"""

from dataclasses import dataclass
from enum import StrEnum

from synod.base.ids import NodeName


class Action(StrEnum):
    """What a request asks for."""

    OFF = "off"
    ON = "on"
    REBOOT = "reboot"
    FENCE = "fence"
    """A reboot if all devices of the level that succeeds have Action=reboot; otherwise off."""


class Outcome(StrEnum):
    """How a request has ended. Only CONFIRMED proves anything."""

    CONFIRMED = "confirmed"
    FAILED = "failed"
    UNKNOWN = "unknown"
    """The time ran out. A device may have switched, or may switch later."""


class Power(StrEnum):
    """The state that a device reports for a node."""

    ON = "on"
    OFF = "off"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The result of switching a node off, or of switching it on."""

    node: NodeName
    goal: Power
    outcome: Outcome
    """CONFIRMED: the node was in the state ``goal`` at some time after the request had arrived."""
    reason: str
    """A line that says what was proved, or else gives the last failure."""
    level: int = 0
    """The level that gave the proof, counted from 1; 0 without a proof."""
    devices: tuple[str, ...] = ()
    """The names of the devices that gave the proof."""
    realtime_usec: int = 0
    """CLOCK_REALTIME of the last answer that belongs to the proof; 0 without a proof."""
    silence_usec: int = 0
    """The longest ``Answer.silence_usec`` of those devices."""
    failures: tuple[str, ...] = ()
    """A line for each level that has failed, even if a later level has succeeded."""

    @property
    def is_confirmed(self) -> bool:
        """Whether this is a proof."""
        return self.outcome is Outcome.CONFIRMED
