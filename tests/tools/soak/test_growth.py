# SPDX-License-Identifier: LGPL-2.1-or-later
"""The work of the engine grows with the size of a shape, and the fuzzer notices if it grows faster."""

import sys
from itertools import product

import pytest

from simtest.core.violation import ViolationError
from simtest.shapes import LINKS, Part
from soak.growth import Meter, check, draw
from synod.engine.node import Node
from synod.engine.unit_router import UnitRouter

pytestmark = pytest.mark.skipif(sys.version_info < (3, 12), reason="needs sys.monitoring")

COLOCATED = (*LINKS[0], "ColocateWith")
SHAPES = {
    "users of one provider": (Part("fan-in", keys=("BindsTo", "After")), "loss"),
    "a chain of per-node units": (Part("chain", ("per-node",)), "loss"),
    "a colocated chain": (Part("chain", keys=COLOCATED), "drain"),
    "a floating group": (Part("chain", ("floating",), COLOCATED), "restart"),
    "a chain with conflicts": (Part("chain", has_conflicts=True), "stop"),
    "a chain of requisites": (Part("chain", keys=(*LINKS[0], "Requisite")), "loss"),
    "a chain that is kept down": (Part("chain", ("floating",), ("PartOf",)), "held"),
}


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 10, 16, 18])
def test_a_few_seeds(seed: int) -> None:
    """Floating units, a fan, layers and a chain."""
    check(*draw(seed))


@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize("seed", [20, 21, 22, 26, 27, 28, 30, 32, 34, 35, 36, 41, 42])
def test_more_seeds(seed: int) -> None:
    check(*draw(seed))


@pytest.mark.sweep(keep=0, over_all=True)
@pytest.mark.parametrize("name", SHAPES)
def test_a_shape_that_is_hard_for_the_engine(name: str) -> None:
    part, episode = SHAPES[name]
    check([part], episode)


def test_an_exponential_step_is_ended_in_spite_of_its_handlers() -> None:
    def walk(depth: int) -> int:
        try:
            return walk(depth - 1) + walk(depth - 1) if depth else 1
        except Exception:  # noqa: BLE001 (as the engine confines a defect)
            return 0

    meter = Meter(1000)
    with meter.installed():
        assert meter.measure(lambda: walk(5)) == 32
        with pytest.raises(ViolationError, match=r"budget: .*walk"):
            meter.measure(lambda: walk(20))


@pytest.mark.sweep(keep=0, over_all=True)
@pytest.mark.parametrize(
    ("owner", "method", "power", "finding"),
    [(UnitRouter, "_changed", 2, "step: .*wasteful"), (Node, "_reconcile_node", 1, "phase: .*wasteful")],
)
def test_planted_work_is_found(
    monkeypatch: pytest.MonkeyPatch, owner: type, method: str, power: int, finding: str
) -> None:
    """A rare step visits all pairs of units, or each step visits all units."""
    inner = getattr(owner, method)

    def wasteful(self, *given):
        units = given[-1] if given else self.view.specs
        for _ in product(range(1 if given else 400), *[units] * power):
            pass
        return inner(self, *given)

    monkeypatch.setattr(owner, method, wasteful)
    with pytest.raises(ViolationError, match=finding):
        check([Part("apart")], "restart", (12, 36))
