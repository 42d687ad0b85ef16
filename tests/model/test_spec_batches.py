# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which annotations a node reports in the same batch, because their units depend on each other."""

import pytest

from synod.model.spec import UnitSpec
from synod.model.spec_index import first_piece

A, B, C, OLD = "a.service", "b.service", "c.service", "old.service"


@pytest.mark.parametrize(
    ("edges", "piece"),
    [
        pytest.param([], [A], id="alone"),
        pytest.param([(A, "requires", C)], [A, C], id="its provider"),
        pytest.param([(A, "wants", OLD), (OLD, "wants", C)], [A, C], id="by way of a known one"),
        pytest.param([(A, "requires", C), (B, "requires", C)], [A, C], id="not who shares its provider"),
        pytest.param([(B, "before", A), (C, "conflicts", A)], [A, B, C], id="who has a say in its start"),
    ],
)
def test_a_unit_comes_with(edges: list[tuple[str, str, str]], piece: list[str]) -> None:
    specs = {unit: UnitSpec(unit=unit, **{key: (other,)}) for unit, key, other in edges}
    assert first_piece([A, B, C], specs, size=1) == piece
