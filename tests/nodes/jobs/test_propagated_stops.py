# SPDX-License-Identifier: LGPL-2.1-or-later
"""Only a request that names a unit stops it for good; a stop that PID 1 propagates to it does not."""

import pytest

from harness.cluster import NODES, Cluster
from tests.nodes.labs import BOTH_RELEASES

pytestmark = pytest.mark.system

MOUNT = "mnt-store.mount"
SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
NEEDS_MOUNT = f"{SERVICE}[Unit]\nRequiresMountsFor=/mnt/store\n"
SERVICES = ("direct.service", "indirect.service")


@pytest.mark.parametrize("placement", [f"ColocateWith={MOUNT}", "Nodes=node1"], ids=["colocated", "pinned"])
def test_services_return_with_their_mount(cluster: Cluster, placement: str) -> None:
    annotation = f"[X-Synod]\n{placement}\n"
    units = {
        "direct.service": NEEDS_MOUNT + annotation,
        "indirect.service": f"{SERVICE}[Unit]\nRequires=between.service\n{annotation}",
        "between.service": NEEDS_MOUNT,
        MOUNT: "[X-Synod]\nPrefer=node1:100\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/mnt/store\n",
    }

    def wait_for(*nodes: str) -> None:
        names = (*SERVICES, MOUNT)
        cluster.wait(lambda: all(tuple(cluster.active(name)) == nodes for name in names), f"all on {nodes}")
        assert [cluster.show(name)["desired"] for name in SERVICES] == ["started", "started"]

    with cluster.units(units):
        for name in (MOUNT, *SERVICES):
            cluster.ask("node3", "start", unit=name, wait=True)
        wait_for("node1")
        cluster.stop(MOUNT)
        wait_for()
        cluster.ask("node3", "start", unit=MOUNT)
        wait_for("node1")
        cluster.ok("node3", "synodctl", "move", "--wait", MOUNT, "node2")
        if "ColocateWith" in placement:
            wait_for("node2")
        else:
            assert f"was stopped with {MOUNT}" in cluster.run("node1", "synodctl", "why", SERVICES[0]).stdout
            assert list(map(cluster.active, SERVICES)) == [[], []]
            cluster.ok("node3", "synodctl", "move", MOUNT, "node1")
            wait_for("node1")
        (node,) = cluster.active(MOUNT)
        cluster.ok(node, "systemctl", "stop", "direct.service")
        assert cluster.show("direct.service", node)["desired"] == "stopped"


def bound_units(dependency: str, settings: str = "") -> dict[str, str]:
    """Return app.service, and two units without an annotation. between.service is bound to helper."""
    order = f"After={dependency.partition('=')[2]}"
    return {
        "app.service": f"{SERVICE}{settings}\n[Unit]\n{dependency}\n{order}\n[X-Synod]\nPrefer=node1:100\n",
        "between.service": f"{SERVICE}[Unit]\nBindsTo=helper.service\nAfter=helper.service\n",
        "helper.service": SERVICE,
    }


@pytest.mark.parametrize("dependency", ["BindsTo=helper.service", "Requires=between.service"])
def test_the_end_of_a_bound_unit_is_a_failure(cluster: Cluster, dependency: str) -> None:
    def pid() -> int:
        return int(cluster.ok("node1", "systemctl", "show", "--value", "-p", "MainPID", "app.service"))

    def kill_helper(signal: str) -> None:
        old = pid()
        cluster.ok("node1", "systemctl", "kill", "--signal", signal, "helper.service")
        cluster.wait(lambda: pid() not in (0, old), "app runs again")

    with cluster.units(bound_units(dependency)):
        cluster.ask("node3", "start", unit="app.service", wait=True)
        kill_helper("KILL")
        kill_helper("TERM")  # a clean exit
        cluster.ok("node1", "systemctl", "kill", "helper.service")
        cluster.wait(lambda: cluster.active("app.service") in (["node2"], ["node3"]), "app has moved")
        (node,) = cluster.active("app.service")
        cluster.ok(node, "systemctl", "stop", "helper.service")
        cluster.wait(lambda: cluster.active("app.service") not in ([], [node]), "app has moved again")


def test_a_bound_unit_that_fails_during_the_start_fails_that_start(cluster: Cluster) -> None:
    on_node1 = "systemctl kill --signal KILL helper.service; exec sleep 30"
    settings = f"ExecStartPre=/bin/sh -c 'if [ %H = node1 ]; then {on_node1}; fi'"
    with cluster.units(bound_units("BindsTo=helper.service", settings)):
        cluster.ask("node3", "start", unit="app.service")
        cluster.wait(lambda: cluster.active("app.service") in (["node2"], ["node3"]), "app runs elsewhere")


APP = "app.service"
ORDERED = "Requires=engine.service\nAfter=engine.service"
SLOW_STOP = "ExecStop=/bin/sleep 2\n"
AGENTS = pytest.mark.parametrize("has_agent", [True, False], ids=["agent", "no-agent"])
# The lines in [Unit] of app.service, and the command on its node.
LOSSES = {
    "requires": (ORDERED, "systemctl stop engine"),
    "unordered": ("Requires=engine.service", "systemctl stop engine; systemctl start engine"),
    "chain": ("PartOf=link.service\nWants=link.service", "systemctl stop engine link"),
    "twice": (ORDERED, "systemctl stop engine engine"),
    "propagated": ("StopPropagatedFrom=engine.service\nWants=engine.service", "systemctl kill engine"),
    "slice": ("[Service]\nSlice=own.slice", "systemctl stop own.slice"),
    "conflict": ("", "systemctl start backup"),
    "unneeded": ("StopWhenUnneeded=yes\nWants=needs-%H.service", "systemctl stop needs-node1"),
    "isolate": ("", "systemctl isolate multi-user.target"),
}
REQUESTS = {
    "first": (ORDERED, "systemctl stop app engine"),
    "second": (ORDERED, "systemctl stop engine app"),
    "unordered": ("BindsTo=engine.service", "systemctl stop app engine"),
    "later": (
        f"{ORDERED}\n[Service]\n{SLOW_STOP}",
        "systemctl stop --no-block engine; sleep 1; systemctl stop app",
    ),
    "after a crash": (ORDERED, "systemctl kill engine; sleep 0.2; systemctl disable --now app"),
    "meanwhile": (
        "Requires=slow.service",
        "systemctl stop --no-block --job-mode=ignore-dependencies slow; systemctl stop app",
    ),
}


def local_units(cases: dict[str, tuple[str, str]]) -> dict[str, str]:
    """Return an instance of app.service for each case, and the units without an annotation."""
    units = {
        "engine.service": SERVICE,
        "slow.service": SERVICE + SLOW_STOP,
        "link.service": f"{SERVICE}[Unit]\nRequires=engine.service\n",
    }
    for number, (lines, _) in enumerate(cases.values()):
        units[f"app{number}.service"] = f"{SERVICE}[Unit]\n{lines}\n[X-Synod]\nPrefer=node1:100\n"
    return units


def play(cluster: Cluster, number: int, command: str, *, has_agent: bool = True) -> str:
    """Start the instance of a case on node1, run the command there, and return the unit's name."""
    app = f"app{number}.service"
    cluster.ask("node3", "start", unit=app, wait=True)
    assert cluster.active(app) == ["node1"]
    if not has_agent:
        # Most commands wait for the hold, and so for the agent.
        start = "systemctl start synod; wait"
        command = f"systemctl stop synod; ({command}) & sleep 3; {start}"
    cluster.ok("node1", "sh", "-c", command.replace(" app", f" {app}"))
    return app


@BOTH_RELEASES
@AGENTS
def test_a_stop_that_names_another_unit_is_recovered(cluster: Cluster, has_agent: bool) -> None:
    """All cases share their unit files, because each daemon-reload takes seconds."""
    names = list(LOSSES)
    backup = f"[Unit]\nConflicts=app{names.index('conflict')}.service\n"
    needs = f"{SERVICE}[Unit]\nWants=app{names.index('unneeded')}.service\n"
    units = local_units(LOSSES) | {
        "backup.service": f"{backup}[Service]\nType=oneshot\nExecStart=/bin/true\n"
    }
    with cluster.units(units | {f"needs-{node}.service": needs for node in NODES}):
        for number, (case, (_, command)) in enumerate(LOSSES.items()):
            app = play(cluster, number, command, has_agent=has_agent)
            places = [["node1"]] if case == "propagated" else [["node2"], ["node3"]]
            cluster.wait(
                lambda app=app, places=places: cluster.active(app) in places, f"{case}: on {places}"
            )
            cluster.stop(app)


@BOTH_RELEASES
@AGENTS
def test_a_stop_that_names_the_unit_lasts(cluster: Cluster, has_agent: bool) -> None:
    with cluster.units(local_units(REQUESTS)):
        for number, (case, (_, command)) in enumerate(REQUESTS.items()):
            if not has_agent and case in ("second", "later", "meanwhile"):
                continue  # see synod-differences(7)
            app = play(cluster, number, command, has_agent=has_agent)
            cluster.wait(lambda app=app: cluster.show(app)["desired"] == "stopped", f"{case}: it is stopped")
            cluster.wait(lambda app=app: not cluster.active(app), f"{case}: it is down")


@pytest.mark.parametrize("instances", ["1", "all"])
@pytest.mark.parametrize("start", ["", "ExecStartPre=/bin/sleep 2"], ids=["running", "starting"])
def test_the_only_node_is_tried_again_after_the_stop_job(
    cluster: Cluster, instances: str, start: str
) -> None:
    app = f"{SERVICE}{start}\n[Unit]\n{ORDERED}\n[X-Synod]\nNodes=node1\nInstances={instances}\n"
    with cluster.units({APP: app, "engine.service": f"{SERVICE}ExecStop=/bin/sleep 3\n"}):
        cluster.ask("node3", "start", unit=APP)
        state = "activating" if start else "active"
        cluster.wait(lambda: cluster.property("node1", APP, "ActiveState") == state, f"app is {state}")
        cluster.ok("node1", "systemctl", "stop", "engine.service")  # fails if a start cancels the job
        cluster.wait(lambda: cluster.active(APP) == ["node1"], "app is back")


def test_a_stop_that_has_outlasted_the_hold_is_recovered(cluster: Cluster) -> None:
    hold = f"synod-hold@{APP}.service"
    with cluster.units(bound_units("Requires=helper.service")):
        cluster.ask("node3", "start", unit=APP, wait=True)
        cluster.ok("node1", "systemctl", "stop", "synod")
        cluster.ok("node1", "systemctl", "stop", "--no-block", "helper")
        cluster.wait(lambda: cluster.property("node1", hold, "SubState") == "stop", "the hold waits")
        cluster.run("node1", "systemctl", "kill", "--signal=KILL", hold)  # instead of its 55 s
        cluster.wait(lambda: not cluster.active("helper.service"), "the stop has ended")
        cluster.ok("node1", "systemctl", "start", "synod")
        cluster.wait(lambda: cluster.active(APP) in (["node2"], ["node3"]), "app has moved")
        cluster.run("node1", "systemctl", "reset-failed", hold)


def test_a_unit_that_waits_for_a_retry_is_stopped_by_name_only(cluster: Cluster) -> None:
    app = f"{SERVICE}ExecStartPre=/bin/false\n[Unit]\n{ORDERED}\n[X-Synod]\nNodes=node1\n"
    pending = f"synod-pending@{APP}.target"
    with cluster.units({APP: app, "engine.service": SERVICE}):
        cluster.ask("node3", "start", unit=APP)
        cluster.ok("node2", "systemctl", "start", "engine.service")
        cluster.wait(lambda: "node2" in cluster.active(pending), "app is pending")
        first = cluster.invocation("node2", pending)
        cluster.ok("node2", "systemctl", "isolate", "multi-user.target")
        cluster.wait(lambda: "node2" in cluster.active(pending), "app is still pending")
        assert cluster.invocation("node2", pending) != first, "the stop has not reached the target"
        assert cluster.show(APP)["desired"] == "started"
        cluster.ok("node2", "systemctl", "stop", APP)
        cluster.wait(lambda: cluster.show(APP)["desired"] == "stopped", "app is stopped")


@pytest.mark.parametrize("mode", ["rescue", "emergency"])
def test_a_node_in_rescue_mode_runs_nothing_and_returns(cluster: Cluster, mode: str) -> None:
    placed = "[X-Synod]\nNodes=node1 node2\n"
    units = {
        APP: f"{SERVICE}{placed}Prefer=node1:100\n",
        MOUNT: f"{placed}Prefer=node1:100\n[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/mnt/store\n",
        "each.service": f"{SERVICE}{placed}Instances=all\n",
    }

    def are_on(*places: list[str]) -> bool:
        return tuple(map(cluster.active, units)) == places

    with cluster.units(units):
        for name in units:
            cluster.ask("node3", "start", unit=name, wait=True)
        cluster.wait(lambda: are_on(["node1"], ["node1"], ["node1", "node2"]), "all units run")
        cluster.ok("node1", "systemctl", "--no-block", mode)
        cluster.wait(lambda: are_on(["node2"], ["node2"], ["node2"]), "node1 runs nothing")
        cluster.wait(lambda: cluster.active(f"{mode}.target") == ["node1"], f"node1 is in {mode} mode")
        cluster.ok("node1", "systemctl", "--no-block", "default")
        cluster.wait(lambda: are_on(["node2"], ["node2"], ["node1", "node2"]), "node1 is back")


@BOTH_RELEASES
@pytest.mark.parametrize("key", ["Requires", "BindsTo"])
@pytest.mark.parametrize("is_named", [False, True])
def test_a_request_that_is_merged_into_the_job_of_the_agent_lasts(
    cluster: Cluster, key: str, is_named: bool
) -> None:
    annotation = "[X-Synod]\nNodes=node1\n"
    units = {
        "engine.service": SERVICE + annotation,
        "app.service": f"{SERVICE}{SLOW_STOP}\n{annotation}{key}=engine.service\nAfter=engine.service\n",
    }
    with cluster.units(units):
        cluster.ask("node3", "start", unit="app.service", wait=True)
        wait = "until [ $(systemctl is-active app) = deactivating ]; do sleep 0.05; done"
        second = "app" if is_named else "engine"
        cluster.ok("node1", "sh", "-c", f"systemctl stop --no-block engine; {wait}; systemctl stop {second}")
        cluster.ask("node1", "stop", unit="engine.service", wait=True)
        desired = "stopped" if is_named else "started"
        cluster.wait(lambda: cluster.show("app.service")["desired"] == desired, f"app is {desired}")


@BOTH_RELEASES
@pytest.mark.parametrize("verb", ["daemon-reload", "daemon-reexec", "reset-failed", "kill -s CONT app"])
def test_other_requests_during_a_stop_job_of_the_agent_do_not_stop_a_moving_unit(
    cluster: Cluster, verb: str
) -> None:
    unit = f"{SERVICE}ExecStop=/bin/sleep 3\n[X-Synod]\nPrefer=node1:10\n"
    with cluster.units({"app.service": unit}):
        cluster.ask("node3", "start", unit="app.service", wait=True)
        wait = "until [ $(systemctl is-active app) = deactivating ]; do sleep 0.05; done"
        cluster.ok("node1", "sh", "-c", f"synodctl move app.service node2; {wait}; systemctl {verb}")
        cluster.wait(lambda: cluster.active("app.service") == ["node2"], "app has moved")
        assert cluster.show("app.service")["desired"] == "started"
