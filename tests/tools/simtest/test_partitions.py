# SPDX-License-Identifier: LGPL-2.1-or-later
"""The rules for floating units catch the mutants that break them."""

import pytest

from mutants import liveness
from mutants.mutant import Mutate, Patch
from simtest.core.violation import ViolationError
from simtest.partitions import ADDRESS, PROXY, split
from simtest.world import CheckedWorld
from synod.engine.protocol.requests import MoveTo
from synod.model.spec import UnitSpec
from synod.sim.clock import Rng
from tests.scenarios.floating.groups import VIP, running
from tests.scenarios.helpers import SEC, behave, cluster, synodctl, u

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0), pytest.mark.usefixtures("no_traces")]


def pair() -> CheckedWorld:
    address = UnitSpec(unit=ADDRESS, instances=None, is_floating=True, colocate_with=(PROXY,))
    world = cluster(UnitSpec(unit=PROXY, instances=None), address, nodes="ab")
    world.run(3 * SEC)
    return world


@pytest.mark.parametrize(
    ("mutate", "rule"),
    [
        (liveness.elects_only_with_a_quorum, "F1"),
        (liveness.waits_for_ever_for_a_silent_holder, "F1"),
        (liveness.starts_no_companion_without_a_quorum, "F1"),
        (liveness.keeps_both_floating_instances, "F2"),
    ],
)
def test_some_split_of_a_pair_shows_the_defect(mutate: Mutate, rule: str, monkeypatch: Patch) -> None:
    def play() -> None:
        for seed in range(20):
            split(Rng("split", seed), pair())

    mutate(monkeypatch)
    with pytest.raises(ViolationError, match=rule):
        play()


def test_a_move_shows_a_second_instance_without_a_fault(monkeypatch: Patch) -> None:
    liveness.bids_beside_a_stopping_holder(monkeypatch)
    world = running("ab", "a", "group")
    behave(world, "proxy", stop_usec=SEC)
    with pytest.raises(ViolationError, match="I11 floating"):
        synodctl(world, "a", MoveTo(unit=u(VIP), is_waiting=True))
