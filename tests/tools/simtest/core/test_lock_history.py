# SPDX-License-Identifier: LGPL-2.1-or-later
"""The specification of locks accepts and refuses the right histories."""

from dataclasses import replace

import pytest

from simtest.core.lock_history import Holding, check_holdings

FIRST = Holding(client="a", name="x", token=5, asked_at=0, granted_at=1, ended_at=10)
SECOND = Holding(client="b", name="x", token=6, asked_at=2, granted_at=11, ended_at=12)


@pytest.mark.parametrize(
    ("first", "second", "is_valid"),
    [
        ({}, {}, True),
        ({}, {"granted_at": 9}, False),
        ({}, {"token": 5}, False),
        ({"is_shared": True}, {"granted_at": 9}, False),
        ({}, {"granted_at": 9, "is_shared": True}, False),
        ({"is_shared": True}, {"granted_at": 9, "is_shared": True}, True),
        ({"is_advisory": True}, {"granted_at": 9}, True),
        ({"is_advisory": True}, {"token": 4}, False),
    ],
)
def test_two_holders(first: dict[str, int], second: dict[str, int], is_valid: bool) -> None:
    assert (check_holdings([replace(FIRST, **first), replace(SECOND, **second)]) is None) is is_valid
