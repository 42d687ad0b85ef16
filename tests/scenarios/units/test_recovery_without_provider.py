# SPDX-License-Identifier: LGPL-2.1-or-later
"""A unit that can run without its provider is recovered in the usual time, whatever the provider's state.

Fuzz runs give a cluster ten minutes to converge, so they miss a wait that ends with a timeout.
"""

from collections.abc import Callable

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName, UnitName
from synod.base.messages import MessageId
from synod.engine.protocol.requests import MoveTo, StopUnits
from tests.scenarios.helpers import SEC, behave, cluster, on, said, synodctl, systemctl, u, where


def fail(world: CheckedWorld) -> None:
    behave(world, "db", failures=1000)
    world["b"].services.crash(u("db"))


def mask(world: CheckedWorld) -> None:
    world["b"].mask(u("db"))
    assert world["b"].agent is not None
    world["b"].agent.load_specs()
    systemctl(world, "b", "stop", "db")


def stop_without_agent(world: CheckedWorld) -> None:
    world["b"].stop_agent()
    world.run(3 * SEC)
    systemctl(world, "b", "stop", "db")


FATES: dict[str, Callable[[CheckedWorld], object]] = {
    "up": lambda _: None,
    "stopped on its node": lambda w: systemctl(w, "b", "stop", "db"),
    "stopped everywhere": lambda w: synodctl(w, "a", StopUnits(unit=u("db"), is_waiting=True)),
    "failed": fail,
    "masked": mask,
    "without power": lambda w: w["b"].power_cut(),
    "shut down": lambda w: w["b"].shut_down(is_reboot=False),
    "without agent": lambda w: w["b"].stop_agent(),
    "stopped without agent": stop_without_agent,
}
BLOWS: dict[str, tuple[Callable[[CheckedWorld], object], str, int]] = {
    "power loss": (lambda w: w["c"].power_cut(), "a", 8 * SEC),
    "crash": (lambda w: w["c"].services.crash(u("web")), "c", SEC),
    "move": (lambda w: w.synodctl("a", MoveTo(unit=u("web"), node=NodeName("a"))), "a", SEC),
}
"""What happens to web, where it runs after that, and how soon."""


@pytest.mark.parametrize("blow", BLOWS)
@pytest.mark.parametrize("fate", FATES)
@pytest.mark.parametrize("instances", [1, None])
def test_it_waits_for_no_provider_that_does_not_come(instances: int | None, fate: str, blow: str) -> None:
    web = on("web", "a", "c", prefer="c:100", wants="db", after="db")
    world = cluster(on("db", "b", instances=instances), web, nodes="abcde")
    world.run(3 * SEC)
    systemctl(world, "b", "start", "db")
    systemctl(world, "c", "start", "web")
    world.run(SEC)
    FATES[fate](world)
    world.run(8 * SEC)
    assert where(world, "web") == "c"
    strike, home, span = BLOWS[blow]
    strike(world)
    world.run(span)
    assert where(world, "web") == home
    waiter = world[home].services.show(UnitName("synod-await@db.service.service"))
    assert not waiter.job, "it would absorb the next start request"


def test_a_provider_that_is_on_its_way_up_is_not_reported_as_refused() -> None:
    world = cluster(on("db", "b", instances=None), on("web", "a", "c", prefer="c:100", wants="db"))
    behave(world, "db", start_usec=3 * SEC)
    systemctl(world, "c", "start", "web")
    synodctl(world, "a", MoveTo(unit=u("web"), node=NodeName("a")))
    world.run(5 * SEC)
    assert (where(world, "db"), where(world, "web")) == ("b", "a")
    assert said(world["a"], MessageId.UNIT_REFUSED) == []
