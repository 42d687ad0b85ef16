# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.placement: affinities to other units."""

import pytest

from synod.base.ids import UnitName
from synod.model.attributes import INFINITY
from synod.model.placement import Affinity
from synod.model.spec import UnitSpec

DB, WEB = UnitName("db.service"), UnitName("web.service")


def test_it_is_written_as_annotations_do():
    assert str(Affinity(unit=DB, score=100)) == "db.service:100"


@pytest.mark.parametrize("score", [0, -1, INFINITY])
def test_it_is_never_a_must(score):
    with pytest.raises(ValueError, match=r"not within 1\.\.999999"):
        Affinity(unit=DB, score=score)


@pytest.mark.parametrize("field", ["prefer_with", "prefer_apart"])
def test_specs_refuse_bad_names_and_duplicates(field):
    with pytest.raises(ValueError, match="not a valid name"):
        UnitSpec(unit=WEB, **{field: (Affinity(unit=UnitName("db"), score=1),)})
    with pytest.raises(ValueError, match="twice"):
        UnitSpec(unit=WEB, **{field: (Affinity(unit=DB, score=1), Affinity(unit=DB, score=2))})
