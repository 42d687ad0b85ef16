# SPDX-License-Identifier: LGPL-2.1-or-later
"""Stop propagation stays fast on a very deep dependency graph, and does not overflow the stack.

Every node applies every stop, so no annotation may make that slow or make it fail.
"""

import pytest

from synod.base.ids import UnitName
from synod.model.commands import Desired
from synod.model.rows import Row
from synod.model.spec import UnitSpec
from synod.model.transaction import is_left_without


def named(level: int) -> tuple[UnitName, UnitName]:
    return UnitName(f"left{level}.service"), UnitName(f"right{level}.service")


@pytest.mark.parametrize("bottom", [Desired.STARTED, Desired.STOPPED])
def test_the_other_provider_stands_on_a_tall_ladder(bottom: Desired) -> None:
    """There are 2 ** 2000 ways down, and each is longer than Python's stack."""
    rows = {
        name: Row(unit=name, spec=UnitSpec(unit=name, requires=named(level + 1)), desired=Desired.STARTED)
        for level in range(2000)
        for name in named(level)
    }
    rows[named(1999)[0]].desired = bottom
    web = UnitName("web.service")
    user = Row(unit=web, spec=UnitSpec(unit=web, requires_any=named(0)))
    assert is_left_without(rows, user, rows[named(0)[0]]) is (bottom is Desired.STOPPED)
