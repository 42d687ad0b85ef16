# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.placement: amounts, spreads, and the capacity that follows from a node's attributes."""

import pytest

from synod.base.ids import UnitName
from synod.model.placement import AMOUNT_MAX, MOST_MAX, Spread, Use, capacity, set_of


def test_they_are_written_as_annotations_do():
    assert str(Use(attribute="memory", amount=16)) == "memory:16"
    assert str(Spread(attribute="zone")) == "zone"
    assert str(Spread(attribute="zone", most=2)) == "zone:2"


@pytest.mark.parametrize("keys", [{"amount": 0}, {"amount": AMOUNT_MAX + 1}, {"attribute": "9"}])
def test_amounts_are_checked(keys):
    with pytest.raises(ValueError):
        Use(**{"attribute": "memory", "amount": 1} | keys)


@pytest.mark.parametrize("keys", [{"most": -1}, {"most": MOST_MAX + 1}, {"attribute": ""}])
def test_spreads_are_checked(keys):
    with pytest.raises(ValueError):
        Spread(**{"attribute": "zone"} | keys)


@pytest.mark.parametrize(
    ("value", "amount"), [(None, 0), ("64", 64), ("7.9", 7), ("-3", 0), ("much", 0), ("0", 0)]
)
def test_what_a_node_has(value, amount):
    assert capacity(value) == amount


@pytest.mark.parametrize(
    ("unit", "name"),
    [("web@1.service", "web@.service"), ("web.service", "web.service"), ("a.b@c@d.socket", "a.b@.socket")],
)
def test_sets_are_templates(unit, name):
    assert set_of(UnitName(unit)) == name
