# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two tiers with the log in etcd: only the mesh uses etcd, and children do when they find no parent."""

import pytest

from simtest.world import CheckedWorld
from synod.base.ids import NodeName
from synod.base.messages import MessageId
from synod.engine.node import Node
from synod.engine.protocol.effects import LogClosed
from synod.engine.protocol.requests import Drain, MoveLog, PowerOffAll
from synod.engine.status.cluster import list_bounds
from synod.log.etcd.keys import Anchor, Keys, encode_value
from synod.log.etcd.requests import TXN, put, txn
from synod.log.protocol.entries import Durable, HardState
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot, encode_snapshot
from synod.log.protocol.stored import Stored
from synod.model.commands import NodeState, RequestedRole
from tests.log.etcd.cluster import PREFIX, Service
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    behave,
    node_of,
    on,
    said,
    state,
    state_of,
    synodctl,
    systemctl,
    u,
    where,
)

NAMES = "abcdefgh"
MESH = "abcde"


class Site:
    """Eight nodes with the default lease, and their etcd. db runs on the satellite h, and web on g."""

    def __init__(self, seed: int = 0, *, log: str = "etcd", satellites: str = "h") -> None:
        self.service = Service(seed)
        self.service.runs_on_nodes = False
        self.logs = dict.fromkeys(NAMES, log)
        specs = on("db", "g", "h", prefer="h:10"), on("web", "g", requires="db", after="db")
        self.world = world = CheckedWorld(
            seed, NAMES, (*specs, on("spare", "a", "f")), make_node=self._make_node
        )
        self.service.serve(world)
        for machine in world.machines.values():
            machine.leases, machine.growth_bytes_min = (11 * SEC,), 1 << 10
        world.form(())
        for name in NAMES[1:]:
            world.join(name, "a", RequestedRole.SATELLITE if name in satellites else RequestedRole.AUTOMATIC)
            world.run_until(lambda name=name: world.is_settled(name), "the node has joined")
        world.run(2 * SEC)
        assert systemctl(world, "f", "start", "web").status == 0

    def _make_node(self, **options: object) -> Node:
        return (self.service.make_node if self.logs[options["name"]] == "etcd" else Node)(**options)

    def parent(self, name: str) -> str | None:
        return node_of(self.world, name).view.parent

    def clients(self) -> str:
        """Return the nodes that have a watch or send a request to etcd within two seconds."""
        self.service.requests.clear()
        self.world.run(2 * SEC)
        return "".join(sorted({*self.service.requests, *self.service.watchers}))

    def write(self, node: str, count: int) -> None:
        for _ in range(count):
            assert synodctl(self.world, node, Drain(node=NodeName(node), is_drained=False)).status == 0
            self.world.run(5 * MSEC)  # the rate checker would take faster commands for a flood

    def assert_undisturbed(self) -> None:
        for name, node in (("db", "h"), ("web", "g")):
            assert (where(self.world, name), self.world[node].services.runs(u(name))) == (node, 1)
        self.write("h", 1)

    def migrate(self, name: str, closed: LogClosed) -> None:
        """Do on a node what agent/member/log_migration.py does."""
        machine, keys, is_to_etcd = self.world[name], Keys(PREFIX), closed.successor == "etcd"
        snapshot = Snapshot(
            index=closed.index,
            term=closed.term,
            requests=(),
            state=closed.state,
            configuration=Configuration.of(voters=() if is_to_etcd else closed.voters),
        )
        machine.kill_agent()
        machine.disk.wipe()
        if not is_to_etcd:
            machine.disk.stored = Stored(Durable(hard_state=HardState(term=closed.term), snapshot=snapshot))
        elif "etcd" not in self.logs.values():
            anchor = encode_value(Anchor(revision=1, batches=0, index=closed.index, base=closed.term))
            part = put(f"{keys.parts(1)}0000", encode_snapshot(snapshot))
            self.service.etcd.ask(TXN, txn(part, put(keys.anchor, anchor)))
        machine.founders, self.logs[name] = (), closed.successor


def test_only_the_mesh_uses_etcd() -> None:
    site = Site()
    assert "".join(state(site.world).mesh) == site.clients() == MESH
    assert systemctl(site.world, "g", "restart", "web").status == 0
    assert "".join(sorted(site.service.requests)) == MESH
    assert not any(said(site.world[name], MessageId.QUORUM_LOST) for name in NAMES)


@pytest.mark.parametrize("seed", range(2))
def test_a_child_changes_its_parent_without_etcd_and_the_parent_is_replaced(seed: int) -> None:
    site = Site(seed)
    world, parent, before = site.world, site.parent("h"), site.service.requests["h"]
    world[parent].power_cut()
    world.run(15 * SEC)
    site.assert_undisturbed()
    assert site.service.requests["h"] == before
    assert site.clients() == MESH.replace(parent, "") + "f"


def test_a_child_leaves_a_parent_that_does_not_reach_etcd() -> None:
    site = Site()
    parent = site.parent("h")
    site.service.cut[parent] = site.world.clock.now + 60 * SEC
    site.world.run(3 * SEC)
    assert site.parent("h") not in (None, parent)
    site.assert_undisturbed()


def test_children_stay_attached_while_etcd_is_down() -> None:
    site = Site()
    site.service.cut = dict.fromkeys(NAMES, site.world.clock.now + 4 * SEC)
    assert [site.clients() for _ in range(5)] == [MESH] * 5
    site.assert_undisturbed()
    assert not any(node_of(site.world, name).tiers.attachment.unresponsive for name in NAMES)


def test_a_child_that_loses_its_power_in_a_shutdown_is_taken_over() -> None:
    world = Site().world
    behave(world, "db", stop_usec=60 * SEC)
    world["h"].shut_down(is_reboot=False)
    world.run(2 * SEC)
    world["h"].power_cut()
    becomes(world, lambda: where(world, "db") == "g", "db is taken over")


def test_a_slow_stop_outlasts_an_etcd_that_is_powered_off_with_the_cluster() -> None:
    site = Site()
    world = site.world
    behave(world, "db", stop_usec=60 * SEC)
    assert synodctl(world, "a", PowerOffAll()).status == 0
    world.run(SEC)
    site.service.cut = dict.fromkeys(NAMES, world.clock.now + 60 * SEC)
    world.run(20 * SEC)
    assert world["h"].services.is_populated(u("db"))


def test_a_child_gets_a_snapshot_from_its_parent_and_later_continues_in_etcd() -> None:
    site = Site()
    world, had = site.world, node_of(site.world, "f").log_core.commit_index
    site.service.cut["f"] = world.clock.now + 600 * SEC
    world["f"].power_cut()
    site.write("g", 200)
    assert isinstance(node_of(world, "a").log_core.backend.committed_after(had), Snapshot)
    world["f"].power_on()
    becomes(world, lambda: world.is_settled("f"), "f has caught up")
    assert world["f"].disk.stored.base[0] > had
    site.service.cut.clear()
    world["e"].power_cut()
    becomes(world, lambda: "f" in site.service.watchers, "f replaces e")
    site.write("f", 100)
    world.run(SEC)
    assert node_of(world, "f").state == state(world)


@pytest.mark.parametrize("seed", range(2))
def test_a_child_leads_after_the_loss_of_the_whole_mesh(seed: int) -> None:
    site = Site(seed)
    for name in MESH:
        site.world[name].power_cut()
    site.world.run(25 * SEC)
    site.assert_undisturbed()
    assert site.clients() == "fg"
    assert systemctl(site.world, "h", "start", "spare").status == 0
    for name in MESH:
        site.world[name].power_on()
    becomes(site.world, lambda: all(map(site.world.is_settled, NAMES)), "all nodes are back")
    site.world.run(3 * SEC)
    assert len(site.clients()) == len(MESH)
    site.assert_undisturbed()


@pytest.mark.parametrize("victim", ["a", "f"], ids=["leader", "child"])
def test_a_node_that_reaches_only_etcd_disturbs_no_other_node(victim: str) -> None:
    site = Site()
    world = site.world
    world.network.isolate(lambda name: name == victim, tuple(world.machines))
    world.run(5 * SEC)
    if victim == "f":
        world["a"].kill_agent()  # an election
    world.run(20 * SEC)
    site.assert_undisturbed()
    assert [name for name in NAMES if state_of(world, name) is not NodeState.ONLINE] == [victim]


def test_both_of_two_full_members_are_parents() -> None:
    assert Site(satellites="cdefgh").clients() == "ab"


def test_no_satellite_leads_in_place_of_the_only_parent_and_bounds_says_so() -> None:
    world = Site(satellites="bcdefgh").world
    assert "if a fails, the cluster loses its quorum" in str(list_bounds(node_of(world, "a")))
    world["a"].power_cut()
    world.run(10 * SEC)
    assert world.leader() is None


def test_a_satellite_resigns_when_the_cluster_gets_two_tiers() -> None:
    service = Service(0)
    service.runs_on_nodes = False
    world = CheckedWorld(0, "abcdef", make_node=service.make_node)
    service.serve(world)
    world.form(())
    world.join("b", "a", RequestedRole.SATELLITE)
    world.run(2 * SEC)
    world["a"].freeze_agent(3 * SEC)
    world.run(8 * SEC)
    assert world.leader() is world["b"]
    for name in "cdef":
        world.join(name, "a")
    world.run(5 * SEC)
    assert world.leader().name in service.watchers == set("acdef")


@pytest.mark.parametrize(("old", "new"), [("etcd", "embedded"), ("embedded", "etcd")])
def test_a_migration_takes_the_children_along(old: str, new: str) -> None:
    site = Site(log=old)
    world, closed = site.world, dict[str, LogClosed]()

    def close(name: str, effect: LogClosed) -> None:
        closed[name] = effect
        world.clock.after(50 * MSEC, lambda: site.migrate(name, effect))

    for name, machine in world.machines.items():
        machine.log_closed = lambda effect, name=name: close(name, effect)
    world.network.isolate(lambda name: name == "f", tuple(world.machines))
    world.network.reset("f", site.parent("f"))
    assert synodctl(world, "g", MoveLog(successor=new)).status == 0
    world.run(200 * MSEC)
    assert set(closed) == set(NAMES) - {"f"}
    world.network.heal_all()
    world.run(1500 * MSEC)
    assert site.parent("f") is None  # all parents have the new log
    if new == "etcd":
        site.migrate("f", closed["a"])  # its agent polls etcd for the new log
    world.run(12 * SEC)
    site.assert_undisturbed()
    assert set(site.logs.values()) == {new}
    assert all(site.parent(name) and world.is_settled(name) for name in "fgh")
    assert {(one.index, one.voters) for one in closed.values()} == {(closed["a"].index, tuple(MESH))}
    assert site.clients() == (MESH if new == "etcd" else "")
    assert node_of(world, "a").log_core.learners == ()
