# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl apply --all-nodes``, ``cat``, ``edit`` and ``revert`` on two nodes, a witness and a spare."""

import fcntl
import json

import pytest

from harness.cluster import UNIT_DIRECTORY, Cluster
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(image="services", nodes=4)]

SLEEP = "[Service]\nExecStart=/bin/sleep infinity\n"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"
ADDRESS = "synod-address@10.77.0.50-24.service"


@pytest.fixture(scope="module")
def trio(module_lab: Cluster) -> Cluster:
    cluster = module_lab
    cluster.ok("node1", "synodctl", "init", "--name", "files", "--address", "10.77.0.1")
    join(cluster, "node2", "voter")
    join(cluster, "node3", "witness")
    cluster.wait(lambda: len(cluster.status("node1")["voters"]) == 3, "all nodes vote")
    return cluster


def join(cluster: Cluster, node: str, role: str) -> None:
    token = cluster.request("node1", "token", role=role)["token"]
    cluster.ok(node, "synodctl", "join", "node1", "--token", token)


def apply(cluster: Cluster, files: dict[str, str], *options: str, status: int = 0) -> dict[str, str]:
    """Apply files on node1, and return "FILES STATE" by node."""
    for name, text in files.items():
        cluster.lab.write("node1", f"/root/{name}", text)
    words = ("synodctl", "apply", "--all-nodes", "--json=short", *options)
    ran = cluster.run("node1", *words, *(f"/root/{name}" for name in files))
    assert ran.returncode == status, ran.stdout + ran.stderr + cluster.diagnostics()
    nodes = json.loads(ran.stdout)["nodes"] if ran.stdout else ()
    return {one["node"]: f"{one['files']} {one['state']}" for one in nodes}


def has(cluster: Cluster, node: str, name: str) -> bool:
    return cluster.path(node, f"{UNIT_DIRECTORY}/{name}").exists()


def test_units_of_every_kind_start_right_after_the_command(trio: Cluster) -> None:
    needs = "".join(f"{key}={ADDRESS} srv-a.mount\n" for key in ("Requires", "After", "ColocateWith"))
    files = {
        "app.service": f"{SLEEP}[X-Synod]\n{needs}Nodes=node2\n",
        "srv-a.mount": "[Mount]\nWhat=tmpfs\nWhere=/srv/a\nType=tmpfs\n[X-Synod]\n",
        f"{ADDRESS}.d/cluster.conf": "[X-Synod]\nPriority=1\n",
        "job.service": "[Service]\nType=oneshot\nExecStart=/bin/true\n[X-Synod]\n",
        "job.timer": "[Timer]\nOnCalendar=yearly\n",
        "box.container": "[Container]\nImage=localhost/none\n[X-Synod]\nNodes=node2\n",
        "box.service.d/plain.conf": f"[Service]\nType=exec\nExecStart=\nExecStop=\nExecStopPost=\n{SLEEP}",
    }
    apply(trio, files, "--dry-run", status=10)
    assert not has(trio, "node1", "app.service")
    assert apply(trio, files) == {"node1": "new installed", "node2": "new installed"}
    trio.ok("node1", "systemctl", "start", "app", "box", "job.timer")
    assert trio.active("app") == trio.active("box") == trio.active(ADDRESS) == ["node2"]
    assert len(trio.active("job.timer")) == 1
    assert not has(trio, "node3", "app.service")
    apply(trio, files, "--dry-run")
    apply(trio, {"box.container": "[Container]\nImgae=localhost/none\n"}, status=6)
    assert trio.run("node1", "synodctl", "revert", "--full", "box.container").returncode == 12
    for unit in ("app.service", "box.service", "job.timer", "srv-a.mount", ADDRESS):
        trio.stop(unit)


def test_edit_cat_and_revert(trio: Cluster) -> None:
    trio.ok("node2", "env", "EDITOR=sed -i '1i [X-Synod]'", "synodctl", "edit", "fstrim")
    assert trio.is_reported("fstrim.service", ["node1", "node2"])
    assert trio.ok("node1", "synodctl", "cat", "fstrim") == trio.ok("node1", "systemctl", "cat", "fstrim")
    assert "cluster.conf\n[X-Synod]" in trio.ok("node3", "synodctl", "cat", "fstrim")
    assert trio.run("node3", "synodctl", "revert", "fstrim").returncode == 12
    trio.ok("node1", "synodctl", "revert", "fstrim")
    assert not has(trio, "node2", "fstrim.service.d")
    said = trio.ok("node1", "synodctl", "edit", "--force", "--full", "--stdin", "own", stdin=SLEEP)
    print(said)
    assert f"Distributed {UNIT_DIRECTORY}/own.service." in said
    trio.ok("node2", "synodctl", "revert", "own")
    assert has(trio, "node1", "own.service")
    trio.ok("node2", "synodctl", "revert", "--full", "own")
    assert not has(trio, "node1", "own.service")


def test_a_mask_delays_only_the_file_of_its_unit(trio: Cluster) -> None:
    files = {"one.service": SLEEP, "two.service": SLEEP}
    trio.ok("node2", "systemctl", "mask", "two.service")
    assert apply(trio, files, status=1) == {"node1": "new installed", "node2": "old failed"}
    assert has(trio, "node2", "one.service")
    assert "node2 cannot install unit files" in str(trio.status("node1"))
    trio.ok("node2", "systemctl", "unmask", "two.service")
    assert apply(trio, files)["node2"] == "new installed"
    trio.write_units({"one.service": f"{SLEEP}Nice=1\n"}, ["node2"])
    trio.wait(lambda: "modified" in str(trio.request("node1", "files", names=[*files])), "node2 reports it")
    assert apply(trio, files, "--dry-run", status=10)["node2"] == "other modified"
    apply(trio, files)
    assert trio.property("node2", "one.service", "Nice") == "0"
    assert "Nice=1" in trio.ok("node2", "cat", f"{UNIT_DIRECTORY}/one.service.~1~")


def test_a_file_of_another_node_is_replaced_only_by_force_and_kept(trio: Cluster) -> None:
    name, own = "kept.service.d/override.conf", "[Service]\nEnvironment=PEER=lb2"
    trio.write_units({"kept.service": SLEEP}, ["node1", "node2"])
    trio.write_units({name: own}, ["node2"])
    edit = ("node1", "synodctl", "edit", "--stdin", "kept")
    trio.ok(*edit, stdin="[X-Synod]\n")
    refused = trio.run(*edit, "--drop-in=override", stdin="[Service]\nNice=1\n")
    assert (refused.returncode, f"{name} on node2 was not installed" in refused.stderr) == (12, True)
    assert (trio.ok("node2", "cat", f"{UNIT_DIRECTORY}/{name}"), has(trio, "node1", name)) == (own, False)
    for nice, options in ("1", ["--force"]), ("2", []):
        trio.ok(*edit, "--drop-in=override", *options, stdin=f"[Service]\nNice={nice}\n")
        assert trio.property("node2", "kept.service", "Nice") == nice
    assert trio.ok("node2", "sh", "-c", f"cat {UNIT_DIRECTORY}/kept.service.d/*~") == own
    assert trio.property("node2", "kept.service", "Environment") == ""


def test_the_advice_for_a_service_that_runs_everywhere_works(trio: Cluster) -> None:
    trio.write_units({"eager.service": SLEEP}, ["node1", "node2"])
    for node in "node1", "node2":
        trio.ok(node, "systemctl", "start", "eager")
    said = trio.run("node1", "synodctl", "edit", "--stdin", "eager", stdin="[X-Synod]\n").stderr
    advice = said.splitlines()[-1]
    assert advice.startswith("eager.service already runs on node1, node2")
    trio.ok("node2", *advice.rpartition(": ")[2].split())
    trio.wait(lambda: trio.show("eager.service")["placed_on"] == ["node1"], "the other copy is adopted")
    assert trio.active("eager") == ["node1"]
    trio.stop("eager.service")


def test_aliases_and_templates_that_only_another_node_has(trio: Cluster) -> None:
    trio.path("node2", f"{UNIT_DIRECTORY}/sql.service").symlink_to("maria.service")
    needs = "BindsTo=sql.service\nRequires=pool@a.service\nAfter=sql.service pool@a.service\n"
    trio.place({"shop.service": f"{SLEEP}[X-Synod]\n{needs}"}, ["node1"])
    trio.place(dict.fromkeys(("maria.service", "pool@.service"), f"{SLEEP}[X-Synod]\n"), ["node2"])
    trio.wait(lambda: "maria.service" in str(trio.show("shop.service")), "node1 has replaced the alias")
    trio.wait_reported(["pool@a.service"], ["node2"])
    trio.ok("node1", "systemctl", "start", "shop")
    assert trio.active("maria") == trio.active("pool@a") == ["node2"]
    trio.ok("node3", "synodctl", "stop", "--wait", "sql")
    assert trio.active("maria") == trio.active("shop") == []
    trio.ok("node3", "synodctl", "start", "--wait", "pool@b")
    trio.ok("node2", "synodctl", "restart", "pool@c")
    assert trio.active("pool@b") == trio.active("pool@c") == ["node2"]
    trio.ok("node1", "synodctl", "why", "synod-address@10.77.0.51-24")
    assert trio.run("node1", "synodctl", "show", "none@a").returncode == 5
    for instance in "abc":
        trio.stop(f"pool@{instance}.service")


def test_absent_refusing_and_new_nodes(trio: Cluster) -> None:
    setting, files = "/etc/synod/synod.conf", {"late.service": f"{SLEEP}[X-Synod]\nInstances=all\n"}
    trio.ok("node2", "systemctl", "stop", "synod.service")
    trio.wait(lambda: trio.is_quorate("node1"), "node1 has a quorum")
    assert apply(trio, files)["node2"] == "old absent"
    trio.lab.write("node2", setting, "[Agent]\nAcceptFiles=no\n")
    trio.repair()
    assert apply(trio, files, status=12)["node2"] == "old refused"
    assert not has(trio, "node2", "late.service")
    trio.ok("node1", "synodctl", "start", "late")
    trio.ok("node2", "sh", "-c", f"rm {setting} && systemctl restart synod.service")
    trio.write_units({"brought.service": SLEEP}, ["node1", "node4"])
    trio.ok("node4", "systemctl", "start", "brought")
    trio.ok("node1", "synodctl", "edit", "--stdin", "brought", stdin="[X-Synod]\n")
    trio.ok("node1", "synodctl", "start", "--wait", "brought")
    trio.lab.write("node1", f"{UNIT_DIRECTORY}/brought.service.d/install.conf", INSTALL)
    trio.lab.write("node4", f"{UNIT_DIRECTORY}/brought.service.d/install.conf", INSTALL)
    trio.ok("node1", "synodctl", "enable", "brought")
    token = trio.request("node1", "token", role="satellite")["token"]
    refused = trio.run("node4", "synodctl", "join", "node1", "--token", token)
    assert refused.returncode == 12
    assert "brought.service, which has Instances=1 and runs on node1" in refused.stderr
    assert "node4" not in trio.states("node1")
    trio.ok("node4", *refused.stderr.rpartition(": ")[2].split())
    trio.ok("node4", "synodctl", "join", "node1", "--token", token)
    trio.wait(lambda: trio.systemctl("node4", "is-enabled", "brought") == 0, "the new node has enabled it")
    for node in "node2", "node4":
        trio.wait(lambda node=node: trio.systemctl(node, "is-active", "late") == 0, f"late runs on {node}")
    assert trio.active("brought") == ["node1"]


def test_a_node_that_loses_power_during_the_command_starts_with_the_new_files(trio: Cluster) -> None:
    def version(number: int) -> dict[str, str]:
        mark = f"ExecStartPre=/bin/sh -c 'echo {number} >>/run/versions'\n"
        return {"each.service": f"{SLEEP}{mark}[X-Synod]\nInstances=all\n"}

    apply(trio, version(1))
    trio.ok("node1", "synodctl", "start", "--wait", "each")
    with trio.path("node2", "/var/lib/synod/files-undo.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # holds the installation up
        assert apply(trio, version(2), "--timeout=4s", status=124)["node2"] == "unknown installing"
        trio.cut_power("node2")
    trio.repair()
    trio.wait(lambda: "node2" in trio.active("each"), "the unit runs on node2 again")
    assert trio.ok("node2", "cat", "/run/versions") == "2"
    assert apply(trio, version(2), "--dry-run")["node2"] == "new installed"
