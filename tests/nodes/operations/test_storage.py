# SPDX-License-Identifier: LGPL-2.1-or-later
"""The recipes of synod-storage(7) work as written. ``make faults-storage`` plays all faults on each."""

import pytest

from faults.storage.disks import ARRAY, SERVERS
from faults.storage.kinds import KINDS, Kind
from faults.storage.recipes import RECIPES, Recipe
from faults.storage.testbed import BACK_SEC, installed
from faults.storage.trial import play
from harness.command import select
from tests.nodes.labs import deb

pytestmark = [pytest.mark.system, pytest.mark.long]

OPEN_FOR_EVER = "exec sleep infinity <>/mnt/shop/numbers"


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe.name)
def test_no_write_and_no_lock_is_lost_in_a_move_and_a_power_loss(recipe: Recipe) -> None:
    with installed(recipe, deb()) as bed:
        for kind in select(KINDS, "move,power", "kind"):
            if kind.applies_to(recipe):
                assert play(bed, kind, has_namespace=True).problems == [], kind.name


@pytest.mark.parametrize(
    "recipe", select(RECIPES, "iscsi-lvm,nfs", "recipe"), ids=lambda recipe: recipe.name
)
def test_a_restart_of_the_iscsi_login_takes_no_disk_from_under_a_file_system(recipe: Recipe) -> None:
    def restart(bed, node):
        bed.cluster.ok(node, "systemctl", "restart", "open-iscsi.service", timeout=BACK_SEC)
        assert bed.serves(after=1)
        assert bed.server() == node
        assert "I/O error" not in bed.cluster.ok(node, "dmesg")

    with installed(recipe, deb()) as bed:
        kind = Kind(name="logout", inject=restart, effect_sec=0)
        assert play(bed, kind, has_namespace=False).problems == []


def test_a_switchover_to_a_mirror_that_is_cut_off_loses_nothing() -> None:
    (recipe,) = select(RECIPES, "redis-drbd", "recipe")
    with installed(recipe, deb()) as bed:
        bed.wait_redundant()
        cluster, primary = bed.cluster, bed.server()
        cluster.lab.cut(*SERVERS)
        assert bed.serves(after=1)
        assert cluster.run("node3", "synodctl", "move", "--wait", "redis-server.service").returncode != 0
        assert (bed.serves(after=1), bed.server()) == (True, primary)
        cluster.lab.heal()
        bed.wait_redundant()
        bed.follow("Switch over")
        assert (bed.serves(after=1), bed.server() != primary) == (True, True)
        assert {write.number for write in bed.writer.writes()} <= bed.stored()


def test_an_nfs_lock_survives_a_second_client_that_reclaims_later() -> None:
    """It does not with delegations; see tools/findings/nfs-reclaim-with-delegation-loses-lock.sh."""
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
