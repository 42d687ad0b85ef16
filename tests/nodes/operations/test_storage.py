# SPDX-License-Identifier: LGPL-2.1-or-later
"""The recipes of synod-storage(7) work as written. ``make faults-storage`` plays all faults on each."""

import pytest

from faults.storage.disks import ARRAY, SERVERS
from faults.storage.kinds import KINDS
from faults.storage.recipes import RECIPES, Recipe
from faults.storage.testbed import installed
from faults.storage.trial import play
from harness.command import select
from tests.nodes.labs import deb

pytestmark = pytest.mark.system

OPEN_FOR_EVER = "exec sleep infinity <>/mnt/shop/numbers"


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.name)
def test_no_write_and_no_lock_is_lost_in_a_move_and_a_power_loss(recipe: Recipe) -> None:
    with installed(recipe, deb()) as bed:
        for kind in select(KINDS, "move,power", "kind"):
            assert play(bed, kind, has_namespace=True).problems == [], kind.name


def test_an_nfs_lock_survives_a_second_client_that_reclaims_later() -> None:
    """With delegations, the writer lost its lock here after the grace period (Linux 7.2.7)."""
    (recipe,) = select(RECIPES, "nfs", "recipe")
    with installed(recipe, deb()) as bed:
        cluster, (target,) = bed.cluster, set(SERVERS) - {bed.server()}
        cluster.ok(ARRAY, "systemd-run", "--service-type=exec", "sh", "-c", OPEN_FOR_EVER)
        assert bed.serves(after=1)
        cluster.lab.cut(ARRAY, target, only=0)
        bed.follow("Switch over")
        assert bed.serves(after=1)
        answers = len(bed.answers.read_text())
        cluster.lab.heal()
        bed.require(lambda: len(bed.answers.read_text()) > answers, "the second client gets an answer")
        assert (bed.count_answers("granted"), bed.serves(after=2, within=20)) == (0, True)
