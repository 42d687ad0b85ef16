# SPDX-License-Identifier: LGPL-2.1-or-later
from hypothesis import given
from hypothesis import strategies as st

from synod.cli.verbs.analyze import svg


@given(st.floats(0.001, 10_000), st.integers(2, 20))
def test_ticks_are_few_and_within(seconds: float, most: int) -> None:
    found = svg.ticks(seconds, most)

    assert found[0] == 0
    assert 1 <= len(found) <= most
    assert found[-1] <= seconds + 1e-3


def test_ticks_are_round() -> None:
    assert svg.ticks(2.4, 6) == [0, 0.5, 1, 1.5, 2]
