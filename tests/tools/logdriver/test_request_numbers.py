# SPDX-License-Identifier: LGPL-2.1-or-later
from logdriver.driver import RequestNumbers
from synod.log.protocol.dedup import WINDOW


def test_what_was_refused_is_used_again() -> None:
    numbers = RequestNumbers()
    assert [numbers.take() for _ in range(3)] == [1, 2, 3]
    numbers.give_back(2)
    assert [numbers.take() for _ in range(2)] == [2, 4]


def test_an_old_number_is_forgotten() -> None:
    numbers = RequestNumbers()
    for _ in range(WINDOW):
        numbers.take()
    assert not numbers.is_forgotten(1)
    numbers.take()
    assert numbers.is_forgotten(1)
    assert not numbers.is_forgotten(2)
