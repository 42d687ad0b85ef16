# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds the name that was meant by a mistyped one."""

from collections.abc import Iterable
from difflib import SequenceMatcher
from typing import Final

SIMILARITY_MIN: Final = 0.7
"""Admits one wrong letter in four, or two that are exchanged."""
_LENGTH_MAX: Final = 256
"""No name is longer. The comparison takes quadratic time."""


def nearest(name: str, known: Iterable[str]) -> str:
    """Return the known name that is most similar, or "" if none is similar or two are equally so.

    A suffix such as ``.service`` counts only between names that are otherwise equally similar.
    """
    given = name[:_LENGTH_MAX].casefold()
    ranked = sorted((_similarity(given, one.casefold()), one) for one in dict.fromkeys(known))
    if not ranked or ranked[-1][0][0] < SIMILARITY_MIN:
        return ""
    return "" if len(ranked) > 1 and ranked[-2][0] == ranked[-1][0] else ranked[-1][1]


def _similarity(first: str, second: str) -> tuple[float, bool]:
    stems = [name.rpartition(".")[0] or name for name in (first, second)]
    suffixes = [name.removeprefix(stem) for name, stem in zip((first, second), stems, strict=True)]
    return SequenceMatcher(None, stems[0], stems[1]).ratio(), suffixes[0] == suffixes[1]
