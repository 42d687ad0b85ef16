# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dependencies that follow a unit's states instead of its grant. The states vary with systemd's version."""

import pytest

from harness.cluster import Cluster
from synod.host.unit_messages import STARTED, STOPPED
from tests.nodes.labs import BOTH_RELEASES

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"


def test_the_ends_of_an_instance_start_what_they_name(cluster: Cluster) -> None:
    each = f"[X-Synod]\nInstances=all\nOnFailure=bad.service\nOnSuccess=good.service\n{SERVICE}"
    named = dict.fromkeys(("bad.service", "good.service"), f"[X-Synod]\nNodes=node1\n{SERVICE}")
    with cluster.units({"each.service": f"{each}Restart=always\n", **named}):
        cluster.ok("node2", "systemctl", "start", "each.service")
        cluster.ok("node2", "systemctl", "kill", "--signal=KILL", "each.service")
        cluster.wait(lambda: cluster.active("bad.service") == ["node1"], "OnFailure= is started")
        cluster.wait(lambda: cluster.active("each.service") == ["node2"], "Restart= has brought it back")
        cluster.settle()
        assert cluster.show("good.service")["desired"] == "stopped"
        cluster.ok("node2", "systemctl", "restart", "each.service")
        cluster.wait(lambda: cluster.active("good.service") == ["node1"], "OnSuccess= is started")
        assert "OnSuccess= is not supported" not in cluster.journal("node2", "-u", "synod.service")


@pytest.mark.core
@BOTH_RELEASES
@pytest.mark.parametrize("instances", ["1", "all"])
def test_a_restart_counts_as_its_stop_has_gone(cluster: Cluster, instances: str) -> None:
    """Across nodes as on the unit's own, where the same keys are in [Unit]; only a signal shows "failed"."""
    keys = "OnFailure=bad{0}.service\nOnSuccess=good{0}.service\n".format
    shaky = f"[Unit]\n{keys('-here')}[X-Synod]\nInstances={instances}\nNodes=node2\n{keys('')}{SERVICE}"
    shaky += "ExecStop=/bin/sh -c 'sleep 0.3; rm /run/clean-end'\n"
    named = dict.fromkeys(("bad.service", "good.service"), f"[X-Synod]\nNodes=node1\n{SERVICE}")
    here = dict.fromkeys(("bad-here.service", "good-here.service"), SERVICE)
    with cluster.units({"shaky.service": shaky, **named, **here}):
        cluster.ok("node2", "systemctl", "start", "shaky.service")
        for name, other in ("bad", "good"), ("good", "bad"):
            cluster.ok("node2", "systemctl", "restart", "shaky.service")
            cluster.wait(lambda name=name: cluster.active(f"{name}.service") == ["node1"], f"{name} runs")
            assert cluster.active(f"{name}-here.service") == ["node2"]
            assert cluster.active(f"{other}-here.service") == cluster.active(f"{other}.service") == []
            stopped = cluster.last("node2", "shaky.service", STOPPED)
            assert stopped < cluster.last("node1", f"{name}.service", STARTED)
            cluster.ok("node1", "systemctl", "stop", f"{name}.service")
            cluster.ok("node2", "systemctl", "stop", f"{name}-here.service")
            cluster.ok("node2", "touch", "/run/clean-end")


@pytest.mark.core
def test_a_command_for_a_target_that_is_up_brings_back_what_it_wants(cluster: Cluster) -> None:
    units = {
        "whole.target": "[X-Synod]\nNodes=node1\nWants=piece.service\n",
        "piece.service": f"[X-Synod]\nNodes=node2\nFailureLimit=0\n{SERVICE}",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "whole.target")
        for verb in ("start", "restart"):
            cluster.ok("node2", "systemctl", "kill", "--signal=KILL", "piece.service")
            cluster.wait(lambda: not cluster.show("piece.service")["placed_on"], "it is given up")
            cluster.wait(lambda: not cluster.active("synod-mirror@piece.service.target"), "its mirror too")
            cluster.ok("node1", "systemctl", verb, "whole.target")
            assert [cluster.active(name) for name in units] == [["node1"], ["node2"]]


def test_what_is_bound_can_be_started_after_its_provider_has_failed(cluster: Cluster) -> None:
    units = {
        "tied.service": f"[X-Synod]\nNodes=node1\nBindsTo=post.service\nAfter=post.service\n{SERVICE}",
        "post.service": f"[X-Synod]\nNodes=node2\nFailureLimit=0\n{SERVICE}",
    }
    with cluster.units(units):
        cluster.ok("node1", "systemctl", "start", "tied.service")
        cluster.ok("node2", "systemctl", "kill", "--signal=KILL", "post.service")
        cluster.wait(lambda: not cluster.show("post.service")["placed_on"], "it is given up")
        cluster.wait(lambda: not cluster.active("synod-mirror@post.service.target"), "its mirror too")
        cluster.ok("node1", "systemctl", "start", "tied.service")
        assert [cluster.active(name) for name in units] == [["node1"], ["node2"]]


@pytest.mark.core
def test_a_part_of_an_instance_comes_back_after_it(cluster: Cluster) -> None:
    each = f"[X-Synod]\nInstances=all\nNodes=node1\n{SERVICE}ExecStartPre=/bin/sleep 0.7\n"
    part = f"[X-Synod]\nNodes=node2\nPartOf=each.service\nAfter=each.service\n{SERVICE}"
    with cluster.units({"each.service": each, "part.service": part}):
        cluster.ok("node1", "systemctl", "start", "each.service")
        cluster.ok("node2", "systemctl", "start", "part.service")
        cluster.settle()
        cluster.ok("node1", "systemctl", "restart", "each.service")
        cluster.wait(lambda: cluster.active("part.service") == ["node2"], "the part is back")
        up = cluster.last("node1", "each.service", STARTED)
        assert up <= cluster.last("node2", "part.service", STARTED)


def test_a_unit_that_never_comes_up_is_waited_for_once(cluster: Cluster) -> None:
    loop = f"[X-Synod]\nNodes=node1\n{SERVICE}ExecStartPre=/bin/false\nRestart=always\nRestartSec=3\n"
    later = f"[X-Synod]\nNodes=node2\nAfter=loop.service\nDependencyTimeoutSec=10\n{SERVICE}"
    with cluster.units({"loop.service": loop, "later.service": later}):
        cluster.ask("node3", "start", unit="loop.service")
        cluster.wait(lambda: bool(cluster.show("loop.service")["placed_on"]), "it is tried")
        cluster.ok("node2", "systemctl", "start", "later.service")


@pytest.mark.parametrize("state", ["deactivating", "inactive"])
def test_a_restart_that_is_stopped_half_way_is_a_stop(cluster: Cluster, state: str) -> None:
    slow = f"[X-Synod]\nNodes=node1\n{SERVICE}ExecStartPre=/bin/sleep 60\n"
    later = f"[X-Synod]\nNodes=node2\nAfter=slow.service\n{SERVICE}ExecStop=/bin/sleep 1\n"

    def state_of(node: str, unit: str) -> str:
        return cluster.ok(node, "systemctl", "show", "--value", "--property=ActiveState", unit).strip()

    with cluster.units({"slow.service": slow, "later.service": later}):
        cluster.ok("node2", "systemctl", "start", "later.service")
        cluster.ok("node1", "systemctl", "start", "--no-block", "slow.service")
        cluster.wait(lambda: state_of("node1", "slow.service") == "activating", "the earlier one begins")
        cluster.ok("node2", "systemctl", "restart", "--no-block", "later.service")
        cluster.wait(lambda: state_of("node2", "later.service") == state, "the restart is half way")
        cluster.ok("node2", "systemctl", "stop", "later.service")
        cluster.wait(lambda: cluster.show("later.service")["desired"] == "stopped", "the log has the stop")


def test_a_restart_that_waits_for_what_it_wants_and_then_for_more(cluster: Cluster) -> None:
    """Its gate is asked while it is open; only signals of PID 1 tell that the second half was skipped."""
    units = {
        "slow.service": f"[X-Synod]\nNodes=node1\n{SERVICE}ExecStartPre=/bin/sleep 1\n",
        "quick.service": f"[X-Synod]\nNodes=node1\nWants=slow.service\n{SERVICE}",
        "each.service": "[X-Synod]\nInstances=all\nNodes=node2\nWants=quick.service\n"
        f"After=quick.service slow.service\n{SERVICE}",
    }
    with cluster.units(units):
        cluster.ok("node2", "systemctl", "start", "each.service")
        cluster.wait(lambda: cluster.active("each.service") == ["node2"], "it is up")
        cluster.stop("quick.service")
        cluster.stop("slow.service")
        cluster.ok("node2", "systemctl", "restart", "each.service")
        cluster.wait(lambda: cluster.active("each.service") == ["node2"], "it is back")


def test_a_part_goes_down_only_with_the_last_of_several_providers(cluster: Cluster) -> None:
    units = {
        "one.service": f"[X-Synod]\nNodes=node1\n{SERVICE}",
        "two.service": f"[X-Synod]\nNodes=node2\n{SERVICE}",
        "any.service": f"[X-Synod]\nNodes=node3\nRequiresAny=one.service two.service\n{SERVICE}",
        "part.service": f"[X-Synod]\nNodes=node3\nPartOf=any.service\nAfter=any.service\n{SERVICE}",
    }
    with cluster.units(units):
        cluster.ok("node3", "systemctl", "start", "any.service", "part.service")
        cluster.wait_observed("two.service")
        before = cluster.invocation("node3", "part.service")
        cluster.stop("one.service")
        cluster.settle()
        assert cluster.active("part.service") == ["node3"]
        assert cluster.invocation("node3", "part.service") == before
        cluster.stop("two.service")
        cluster.wait(lambda: cluster.active("any.service") == cluster.active("part.service") == [], "down")
        cluster.ok("node1", "systemctl", "start", "one.service")
        cluster.wait(lambda: cluster.active("part.service") == ["node3"], "the part is back")


@pytest.mark.parametrize("instances", ["1", "all"])
def test_of_two_wanted_conflicting_units_the_same_runs_as_on_one_node(
    cluster: Cluster, instances: str
) -> None:
    both = "Wants=old{0}.service new{0}.service\nAfter=old{0}.service new{0}.service\n".format
    units = {
        "old.service": f"[X-Synod]\nNodes=node1\n{SERVICE}",
        "new.service": f"[X-Synod]\nNodes=node2\nConflicts=old.service\n{SERVICE}",
        "both.service": f"[X-Synod]\nNodes=node3\nInstances={instances}\n{both('')}{SERVICE}",
        "old-here.service": SERVICE,
        "new-here.service": f"[Unit]\nConflicts=old-here.service\n{SERVICE}",
        "both-here.service": f"[Unit]\n{both('-here')}{SERVICE}",
    }
    with cluster.units(units):
        for suffix, home in ("-here", "node3"), ("", "node2"):
            runs = set()
            for _ in range(2):  # the second time with the winner up
                cluster.ok("node3", "timeout", "20", "systemctl", "restart", f"both{suffix}.service")
                cluster.settle()
                assert [cluster.active(f"{name}{suffix}.service") for name in ("old", "new")] == [[], [home]]
                runs.add(cluster.invocation(home, f"new{suffix}.service"))
            assert len(runs) == 1
