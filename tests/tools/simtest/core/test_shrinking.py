# SPDX-License-Identifier: LGPL-2.1-or-later
from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from simtest.core.shrinking import shrink


@given(st.integers(0, 60), st.sets(st.integers(0, 59), max_size=5))
def test_what_is_needed_is_left(count: int, needed: set[int]) -> None:
    needed = {number for number in needed if number < count}
    assert shrink(range(count), lambda kept: needed <= set(kept)) == sorted(needed)


@given(st.lists(st.integers(0, 20), max_size=25))
def test_nothing_of_the_result_can_be_left_out(numbers: list[int]) -> None:
    total = sum(numbers)

    def fails(kept: Sequence[int]) -> bool:
        return sum(kept) % 7 == total % 7

    kept = shrink(numbers, fails, 10_000)
    assert fails(kept)
    assert not any(fails(kept[:place] + kept[place + 1 :]) for place in range(len(kept)))


def test_it_gives_up_and_says_what_it_has() -> None:
    tried: list[int] = []

    def fails(kept: Sequence[int]) -> bool:
        tried.append(len(kept))
        return 7 in kept

    assert 7 in shrink(range(100), fails, 5)
    assert len(tried) == 5
