# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the losses and the changes of parent in the journal records of Synod and serf. Pure."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from bench.scale.figures import SERF
from harness.results import OURS

LOST: Final = {
    OURS: re.compile(r"The leader has declared '(\w+)' lost"),
    # serf logs this when its member list changes. Its event handlers run later.
    SERF: re.compile(r"serf: EventMemberFailed: (\w+)"),
}
DETACHED: Final = re.compile(r"Lost the parent '(\w+)'")
ATTACHED: Final = re.compile(r"Attached to the parent '(\w+)'")


class Record(NamedTuple):
    """A message, with the seconds since the beginning of the trial."""

    seconds: float
    text: str


def named(records: Sequence[Record], pattern: re.Pattern[str]) -> dict[str, float]:
    """Return the nodes that the matching records name, each with the time of its first record."""
    return {found[1]: one.seconds for one in reversed(records) if (found := pattern.search(one.text))}


def reattachment(records: Sequence[Record], parent: str) -> tuple[float, float] | None:
    """Return when a child noticed the loss of ``parent`` and when it had another; None until then."""
    noticed = named(records, DETACHED).get(parent)
    if noticed is None:
        return None
    attached = named([one for one in records if one.seconds >= noticed], ATTACHED)
    return (noticed, min(attached.values())) if attached else None
