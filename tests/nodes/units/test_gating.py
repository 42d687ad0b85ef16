# SPDX-License-Identifier: LGPL-2.1-or-later
"""Everything that an exclusive unit runs is gated: mounts from fstab, parts, and generated units."""

import contextlib
from collections.abc import Iterator, Mapping

import pytest

from harness.cluster import NODES, Cluster, at_once, join_all
from synod.host.unit_messages import STARTED, STOPPED
from tests.nodes.labs import BOTH_RELEASES, needs

pytestmark = pytest.mark.system

SERVICE = "[Service]\nExecStart=/bin/sleep infinity\n"
HOME = "[X-Synod]\nPrefer=node1:100 node2:50\n"
UMBRELLA = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
GENERATOR = "/etc/systemd/system-generators/other"


@contextlib.contextmanager
def files(cluster: Cluster, texts: Mapping[str, str], *units: str) -> Iterator[None]:
    """Have files on all nodes for the time of a block; ``units`` are stopped at its end."""

    def write(node: str) -> None:
        for path, text in texts.items():
            file = cluster.path(node, path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o755 if text.startswith("#!") else 0o644)
        cluster.ok(node, "systemctl", "daemon-reload")

    at_once(write)
    try:
        cluster.wait_reported(units)
        yield
    finally:
        cluster.repair()
        for unit in units:
            cluster.stop(unit)
        cluster.everywhere("sh", "-c", 'rm -f "$@" && systemctl daemon-reload', "sh", *texts)


@BOTH_RELEASES
def test_mounts_from_fstab_disturb_neither_the_shutdown_nor_the_boot(cluster: Cluster) -> None:
    mounts = ("srv-vault.mount", "srv-vault-inner.mount")
    texts = {
        "/etc/fstab": (
            "vault /srv/vault tmpfs defaults 0 0\n"
            "inner /srv/vault/inner tmpfs defaults 0 0\n"
            "/nowhere/image /srv/far ext4 defaults 0 0\n"
        ),
        "/etc/systemd/system/srv-vault.mount.d/cluster.conf": HOME,
        "/etc/systemd/system/srv-far.mount.d/cluster.conf": "[X-Synod]\nNodes=node3\n",
    }
    with files(cluster, texts, "srv-vault.mount", "srv-far.mount"):
        findings = cluster.run("node1", "synodctl", "verify", "--quiet").stdout.splitlines()
        assert ["fstab-auto" in line for line in findings if "srv-" in line] == [True, True]
        cluster.ok("node3", "systemctl", "start", "srv-vault.mount")
        cluster.wait(lambda: list(map(cluster.active, mounts)) == [["node1"]] * 2, "both are mounted")
        cluster.run("node1", "systemctl", "poweroff")
        # First wait for the end: a query of a node in its last moments can hang.
        cluster.wait(lambda: not cluster.lab.is_on("node1"), "node1 is off")
        cluster.wait(lambda: list(map(cluster.active, mounts)) == [["node2"]] * 2, "both have moved")
        cluster.power_on(["node1"])
        assert cluster.ok("node1", "systemctl", "is-system-running", "--wait").strip() == "running"
        cluster.ok("node1", "systemctl", "is-active", "local-fs.target", "systemd-tmpfiles-setup.service")
        for which in ("-1", "0"):
            assert "ordering cycle" not in cluster.journal("node1", "-b", which)
        # The entry counts as enabled, so the boot has asked for the mount that only node3 may have.
        cluster.wait(lambda: cluster.show("srv-far.mount")["desired"] == "started", "the boot's request")
        cluster.settle()
        cluster.ask("node3", "move", unit="srv-vault.mount", node="node1")
        cluster.wait(lambda: list(map(cluster.active, mounts)) == [["node1"]] * 2, "both are back")
        cluster.ok("node2", "systemctl", "is-active", "local-fs.target")
    cluster.everywhere("sh", "-c", "touch /etc/fstab; systemctl reset-failed")


def test_a_file_system_that_is_mounted_by_hand_is_a_rogue_instance(cluster: Cluster) -> None:
    """systemd sends no PropertiesChanged if it has to load the unit for the new mount."""
    name = "srv-manual.mount"
    texts = {
        "/etc/fstab": "manual /srv/manual tmpfs noauto 0 0\n",
        f"/etc/systemd/system/{name}.d/cluster.conf": HOME,
    }
    with files(cluster, texts, name):
        cluster.ok("node1", "systemctl", "start", name)
        for verb in ("list-jobs", "daemon-reload", "daemon-reexec"):
            cluster.ok("node3", "systemctl", verb)
            cluster.settle()
            cluster.ok("node3", "mount", "--mkdir", "/srv/manual")
            cluster.wait(lambda: "/srv/manual" not in cluster.ok("node3", "mount"), "it is unmounted")
        assert f"'{name}' ran on node3 without a grant" in cluster.ok("node1", "synodctl", "status")
        assert cluster.active(name) == ["node1"]
    cluster.everywhere("touch", "/etc/fstab")
    cluster.wait(lambda: name not in cluster.ok("node3", "systemctl", "--all"), "the agent lets it unload")


def test_the_part_of_an_umbrella_runs_only_under_its_grant(cluster: Cluster) -> None:
    server = "depot@main.service"
    units = {
        "depot.service": f"[Unit]\nWants={server}\n{HOME}{UMBRELLA}",
        "depot@.service": (
            f"[Unit]\nPartOf=depot.service\nBefore=depot.service\n{SERVICE}ExecStop=/bin/sleep 1\n"
        ),
    }
    with cluster.units(units):
        for node in NODES:
            cluster.ok(node, "systemctl", "start", "depot.service", server)
        assert cluster.active(server) == ["node1"]
        first = cluster.invocation("node1", server)
        cluster.ok("node1", "systemctl", "kill", "--signal=KILL", server)
        cluster.wait(lambda: cluster.invocation("node1", server) not in ("", first), "it is recovered")
        cluster.wait(lambda: cluster.active("depot.service") == ["node1"], "the umbrella is up")
        cluster.ok("node1", "systemctl", "start", "depot@late.service")
        cluster.ask("node3", "move", unit="depot.service", node="node2")
        cluster.wait(lambda: cluster.active(server) == ["node2"], "it has moved")
        started = cluster.last("node2", server, STARTED)
        assert all(cluster.last("node1", part, STOPPED) < started for part in (server, "depot@late.service"))


def test_an_error_of_verify_refuses_the_start_and_spares_the_running_unit(cluster: Cluster) -> None:
    unit = "leaky.service"
    with cluster.units({unit: f"[X-Synod]\nNodes=node1\n{SERVICE}"}):
        cluster.ok("node2", "systemctl", "start", unit)
        first = cluster.invocation("node1", unit)
        with cluster.drop_in("node1", unit, "[Service]\nKillMode=process\n"):
            cluster.wait(lambda: "[kill-mode]" in str(cluster.status()["alarms"]), "the alarm")
            assert (cluster.active(unit), cluster.invocation("node1", unit)) == (["node1"], first)
            cluster.stop(unit)
            assert cluster.systemctl("node2", "start", unit) != 0
            assert "KillMode=process" in cluster.journal("node2", "-u", unit)
            assert cluster.active(unit) == []
        cluster.wait(lambda: cluster.active(unit) == ["node1"], "it starts without the error")


def test_a_section_from_an_unknown_generator_is_reported_and_keeps_the_unit_down(cluster: Cluster) -> None:
    script = f"#!/bin/sh\ncat >$1/made.service <<EOF\n[X-Synod]\n{SERVICE}EOF\n"
    with files(cluster, {GENERATOR: script}):
        cluster.wait(lambda: "'made.service' will not start on node1" in str(cluster.status()), "the alarm")
        verdict = cluster.run("node1", "synodctl", "verify")
        assert (verdict.returncode, "not-gated: made.service" in verdict.stdout) == (1, True)
        cluster.systemctl("node1", "start", "made.service")
        assert cluster.active("made.service") == []


@needs(image="services", daemons=("postgresql",))
def test_quadlet_and_postgresql_of_debian(new_lab: Cluster) -> None:
    """The container's commands are replaced, because no container can run in a node."""
    texts = {
        "/etc/containers/systemd/box.container": (
            "[Container]\nRootfs=/srv/rootfs\n[Service]\nRestart=always\n"
            "[Install]\nWantedBy=default.target\n"
        ),
        "/etc/containers/systemd/box.container.d/cluster.conf": "[X-Synod]\n",
        "/etc/systemd/system/box.service.d/stand-in.conf": (
            "[Service]\nType=exec\nExecStart=\nExecStart=/bin/sleep infinity\nExecStop=\nExecStopPost=\n"
        ),
        "/etc/systemd/system/postgresql.service.d/cluster.conf": HOME,
    }

    def servers() -> list[str]:
        return [node for node in NODES if cluster.run(node, "pgrep", "-x", "postgres").returncode == 0]

    cluster = new_lab
    cluster.everywhere("systemctl", "stop", "postgresql.service", "postgresql@*")
    join_all(cluster, is_fast=False)
    with files(cluster, texts, "box.service", "postgresql.service"):
        for node in NODES:
            cluster.ok(node, "systemctl", "start", "box.service", "postgresql.service")
        assert (len(cluster.active("box.service")), servers()) == (1, ["node1"])
        assert "/grant/box.service" in cluster.property("node1", "box.service", "ExecCondition")
        assert cluster.run("node1", "synodctl", "verify").returncode == 0
        cluster.ask("node3", "move", unit="postgresql.service", node="node2")
        cluster.wait(lambda: servers() == ["node2"], "the server has moved", timeout=30)
        passive = next(node for node in ("node1", "node3") if node not in cluster.active("box.service"))
        cluster.cut_power(passive)
        cluster.power_on([passive])
        cluster.settle()
        assert servers() == ["node2"]
        for unit in ("box.service", "postgresql@17-main.service"):
            assert cluster.property(passive, unit, "InactiveExitTimestampMonotonic") == "0"
        cluster.wait(lambda: cluster.active("postgresql.service") == ["node2"], "its start has ended")
        first = cluster.invocation("node2", "postgresql@17-main.service")
        cluster.ok("node2", "systemctl", "kill", "--signal=KILL", "postgresql@17-main.service")
        cluster.wait(
            lambda: (
                cluster.invocation("node2", "postgresql@17-main.service") not in ("", first)
                or servers() == ["node1"]
            ),
            "the server is recovered",
            timeout=30,
        )


@needs(nodes=1)
def test_without_the_modules_of_the_generator_nothing_stops_and_nothing_starts(new_lab: Cluster) -> None:
    def shell(script: str) -> str:
        return new_lab.ok("node1", "sh", "-ec", script, timeout=120)

    def running() -> dict[str, str]:
        return {unit: new_lab.invocation("node1", unit) for unit in units if new_lab.active(unit)}

    modules = "/usr/lib/python3/dist-packages/synod/early/generator"
    units = {
        "db.service": f"{SERVICE}Restart=always\n[X-Synod]\n",
        "every.service": f"{SERVICE}[X-Synod]\nInstances=all\nBindsTo=db.service\nAfter=db.service\n",
    }
    shell("synodctl init --name upgrade")
    new_lab.write_units(units, ["node1"])
    new_lab.wait(lambda: set(units) <= set(new_lab.rows("node1")), "the cluster knows the units")
    shell("systemctl start every.service")
    before = running()
    assert list(before) == list(units)

    generated = "grep -r ^ /run/systemd/generator | sort"
    intact = shell(generated)
    shell(f"mv {modules} /root/modules; systemctl daemon-reload")
    assert shell(generated) == intact

    shell("rm /usr/lib/synod/generator.zip")
    units["new.service"] = f"{SERVICE}[X-Synod]\n"
    new_lab.write_units(units, ["node1"])
    shell("systemctl start new.service")
    new_lab.wait(
        lambda: "reinstall python3-synod" in new_lab.journal("node1", "-u", "synod"), "the agent's warning"
    )
    assert "grant/db.service" in new_lab.property("node1", "db.service", "ExecCondition")
    assert running() == before

    shell("systemctl mask synod.service; sync")  # the agent may lack its modules too
    new_lab.cut_power("node1")
    new_lab.power_on(["node1"])
    shell(f"systemctl start {' '.join(units)}")
    assert running() == {}
