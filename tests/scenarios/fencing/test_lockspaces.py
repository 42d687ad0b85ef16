# SPDX-License-Identifier: LGPL-2.1-or-later
"""A member without its agent is fenced if it keeps a GFS2 frozen, and only then (docs/safety.md, 3.18)."""

import pytest

from synod.dlm.claims import name_of
from synod.dlm.kernel import LOCKSPACES
from synod.engine.fencing.lockspaces import FROZEN_USEC
from synod.engine.protocol.requests import PauseAll
from synod.model.locks import LockRequest
from synod.sim.machine.locks import LockClient
from tests.scenarios.helpers import MSEC, SEC, becomes, cluster, node_of, synodctl, with_devices

pytestmark = pytest.mark.sweep(keep=4)


class Mounted:
    """Five nodes, of which b is a member of the lockspace, has a fence device, and has stopped its agent."""

    def __init__(self, members: str = "bcd", lockspace: str = "shared") -> None:
        self.world, self._lockspace = cluster(nodes="abcde"), lockspace
        self.world.run(5 * SEC)
        with_devices(self.world, "b", "works", "a", "c")
        self.clients = {node: self.mount(node) for node in members}
        self.world["b"].stop_agent()
        self.world.run(2 * SEC)

    def mount(self, node: str) -> LockClient:
        name, path = name_of(self._lockspace), str(LOCKSPACES / self._lockspace)
        request = LockRequest(id=0, name=name, path=path, is_shared=True, value=node)
        client = self.world[node].locks.ask(request, reaction_usec=None, is_killable=False)
        self.world.run(500 * MSEC)
        assert client.is_holding
        return client

    def unmount(self, node: str) -> None:
        self.world[node].locks.close(self.clients[node])
        self.world.run(SEC)

    @property
    def holders(self) -> str:
        return "".join(sorted(node_of(self.world, "c").state.applications.locks.enforced))

    def spares_b(self, usec: int) -> bool:
        self.world.run(usec)
        return (self.world["b"].is_on, self.world["b"].boots) == (True, 1)


def member_stays_without_its_agent() -> None:
    Mounted().world.run(FROZEN_USEC + 15 * SEC)


@pytest.mark.parametrize("event", ["unmount", "failure", "unmount and a new leader"])
def test_it_is_fenced_a_minute_after_another_member_has_gone(event: str) -> None:
    bed = Mounted()
    if event == "failure":
        bed.world["d"].reset()
        becomes(bed.world, lambda: bed.holders == "bc", "the lock of d has ended", 30 * SEC)
    else:
        bed.unmount("d")
    if event.endswith("leader"):
        bed.world["a"].power_cut()
    assert bed.spares_b(FROZEN_USEC - 5 * SEC)
    becomes(bed.world, lambda: bed.holders == "c", "b is fenced", 15 * SEC)
    assert (bed.clients["b"].is_holding, bed.clients["c"].is_holding) == (False, True)


@pytest.mark.parametrize(
    "case",
    ["no change", "failed mount", "last other member", "agent returns", "pause", "LVM", "second blocker"],
)
def test_it_is_spared_unless_that_frees_another_member(case: str) -> None:
    members = {"last other member": "bd", "second blocker": "bcde"}.get(case, "bcd")
    bed = Mounted(members, "lvm_global" if case == "LVM" else "shared")
    if case == "failed mount":
        bed.clients["e"] = bed.mount("e")
        bed.unmount("e")
    elif case == "second blocker":  # which has no device
        bed.world["e"].stop_agent()
        bed.world.run(2 * SEC)
    if case not in ("no change", "failed mount"):
        bed.unmount("d")
    if case == "agent returns":
        bed.world.run(FROZEN_USEC - 10 * SEC)
        bed.world["b"].start_agent()
    elif case == "pause":
        assert synodctl(bed.world, "a", PauseAll(is_paused=True)).status == 0
    assert bed.spares_b(20 * SEC if case == "agent returns" else FROZEN_USEC + 15 * SEC)
