# SPDX-License-Identifier: LGPL-2.1-or-later
"""The recipes of synod-storage(7) work as written. ``make faults-storage`` plays all faults on each."""

import pytest

from faults.storage.kinds import KINDS
from faults.storage.recipes import RECIPES, Recipe
from faults.storage.testbed import installed
from faults.storage.trial import play
from harness.command import select
from tests.nodes.labs import deb

pytestmark = pytest.mark.system


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.name)
def test_no_write_and_no_lock_is_lost_in_a_move_and_a_power_loss(recipe: Recipe) -> None:
    with installed(recipe, deb()) as bed:
        for kind in select(KINDS, "move,power", "kind"):
            assert play(bed, kind, has_namespace=True).problems == [], kind.name
