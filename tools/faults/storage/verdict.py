# SPDX-License-Identifier: LGPL-2.1-or-later
"""What was seen in a trial, and what follows from it. Pure.

Every observation comes from a client, a disk or a kernel. None comes from the records of Synod.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from harness.examples.writer import Write
from synod.base.usec import USEC_PER_SEC


@dataclass(kw_only=True)
class Trial:
    """The observations of one fault. None stands for an observation that the trial did not get to."""

    recipe: str
    kind: str
    has_namespace: bool = False
    """Whether a process in a private mount namespace was using the file system."""
    leaves_current_copy: bool = True
    """Whether a running node could reach all acknowledged data during the fault."""
    is_pause: bool = False
    reset: Sequence[str] = ()
    """The machines that an outage of the whole network has reset."""
    serves_during: bool | None = None
    """Whether the service acknowledged writes again while the fault lasted."""
    serves_after: bool | None = None
    """Whether it did so after the repair, without a command."""
    pause_sec: float | None = None
    """The longest time without an acknowledgement, from the fault until the service was back."""
    acknowledged: int = 0
    lost: set[int] = field(default_factory=set)
    """The acknowledged numbers that were missing in any comparison."""
    is_compared: bool = False
    """Whether the data was compared at the end, after a new mount."""
    mounted_on: Sequence[str] = ()
    """The nodes whose kernels had the file system when the service was back."""
    silent: Sequence[str] = ()
    """The nodes whose kernels were running at that time, but did not answer."""
    left_on: Sequence[str] = ()
    """The nodes whose kernels still had the file system after the stop for the checker."""
    damage: str | None = None
    """The complaint of the file system's checker; empty if it had none."""
    lock_grants: int = 0
    """How often a second client got the lock that the first one holds."""
    duration_sec: float = 0.0
    error: str = ""
    """Why the trial could not be played to its end."""

    @property
    def stayed_down(self) -> bool:
        """Whether the service was down although a current copy was reachable."""
        return (self.leaves_current_copy and self.serves_during is False) or self.serves_after is False

    @property
    def waited_for_copy(self) -> bool:
        """Whether the service was down only for as long as no current copy was reachable."""
        return not self.leaves_current_copy and self.serves_during is False and self.serves_after is True

    @property
    def problems(self) -> list[str]:
        """Everything that is wrong; empty for a good trial."""
        found = (
            (self.lost, f"lost {len(self.lost)} acknowledged writes"),
            (self.stayed_down, "stayed down"),
            (len(self.mounted_on) > 1, f"mounted on {' and '.join(self.mounted_on)}"),
            (self.silent, f"{' and '.join(self.silent)} still ran after the takeover, and did not answer"),
            (self.left_on, f"still mounted on {' and '.join(self.left_on)} after a stop"),
            (self.reset, f"the outage has reset {' and '.join(self.reset)}"),
            (self.lock_grants, "a second client got the lock"),
            (self.damage, f"damaged: {self.damage}"),
            (self.error, self.error),
            (not self.error and (self.damage is None or not self.is_compared), "not checked"),
        )
        return [text for applies, text in found if applies]


def missing(writes: Iterable[Write], stored: Collection[int]) -> set[int]:
    """Return the acknowledged numbers that are not stored. A write without an answer may be either."""
    return {write.number for write in writes if write.number not in stored}


def longest_pause(writes: Iterable[Write], since: int) -> float | None:
    """Return the longest wait for an acknowledgement after ``since`` (microseconds), in seconds."""
    times = [since, *(write.end for write in writes if write.end >= since)]
    return max(((later - earlier) / USEC_PER_SEC for earlier, later in pairwise(times)), default=None)


def figures(trials: Sequence[Trial]) -> dict[str, int | None]:
    """Return the figures of the last line. A count of 0 is None if some trial could not tell."""
    lost = sum(len(trial.lost) for trial in trials)
    down = sum(trial.stayed_down for trial in trials)
    return {
        "trials": len(trials),
        "paused_trials": sum(trial.is_pause for trial in trials),
        "resets": sum(len(trial.reset) for trial in trials),
        "lost": lost if lost or all(trial.is_compared for trial in trials) else None,
        "stayed_down": down if down or all(trial.serves_after for trial in trials) else None,
        "waited_for_copy": sum(trial.waited_for_copy for trial in trials),
        "acknowledged": sum(trial.acknowledged for trial in trials),
        "mounted_twice": sum(len(trial.mounted_on) > 1 for trial in trials),
        "locks_lost": sum(trial.lock_grants > 0 for trial in trials),
        "damaged": sum(bool(trial.damage) for trial in trials),
        "failed": sum(bool(trial.problems) for trial in trials),
    }
