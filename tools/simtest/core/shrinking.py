# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reduces a failing input to a small failing subset: delta debugging (Zeller and Hildebrandt 2002)."""

from collections.abc import Callable, Sequence
from typing import Final, TypeVar

TRIES_MAX: Final = 400
"""Attempts after which the best result so far is accepted: a minute or two of fuzz runs."""

Item = TypeVar("Item")


def shrink(
    items: Sequence[Item], fails: Callable[[Sequence[Item]], bool], tries: int = TRIES_MAX
) -> list[Item]:
    """Remove as many items as possible, keeping their order, as long as the rest still fails.

    ``items`` as a whole must fail. With enough tries, no single item of the result can be removed.
    """
    kept, size = list(items), len(items)
    while kept and size:
        begin, has_shrunk = 0, False
        while begin < len(kept):
            if not tries:
                return kept
            tries -= 1
            rest = kept[:begin] + kept[begin + size :]
            if fails(rest):
                kept, has_shrunk = rest, True
            else:
                begin += size
        if size > 1 or not has_shrunk:
            size //= 2
    return kept
