# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-kubernetes.service on real nodes, against a real kube-apiserver with RBAC. No kubelet runs.

``make check-kubernetes`` runs this file. Its name keeps it out of all test tiers.
"""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.cluster import Cluster, join_all
from synod.lab import fence
from synod.lab.state import OUTSIDE
from tests.nodes.labs import OLD_RELEASE
from tests.paths import ROOT

pytestmark = [pytest.mark.system, OLD_RELEASE]

PROGRAMS = ROOT / os.environ.get("SYNOD_KUBERNETES", "build/kubernetes/bin")
UNIT = "synod-kubernetes.service"
WORKER = "worker3.example.org"
OURS = "node.kubernetes.io/out-of-service=synod:NoExecute"
MANUAL = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
OTHER = "dedicated=db:NoSchedule"


class Kubernetes:
    """An API server and its etcd on the lab's network."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cluster, self.directory = cluster, directory
        self.address = cluster.lab.state.address(OUTSIDE)
        (directory / "tokens").write_text("secret,admin,1,system:masters\n")
        subprocess.run(("openssl", "genrsa", "-out", directory / "key"), check=True, timeout=60)

    @contextmanager
    def running(self, *argv: str) -> Iterator[None]:
        with (self.directory / f"{Path(argv[0]).name}.log").open("ab") as log:
            child = self.cluster.lab.outside_popen(argv, stdout=log, stderr=log)
        try:
            yield
        finally:
            child.kill()
            child.wait(30)

    @contextmanager
    def serving(self) -> Iterator[None]:
        here = self.directory
        with self.running(
            f"{PROGRAMS}/kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--cert-dir={here}",
            f"--advertise-address={self.address}",
            f"--token-auth-file={here}/tokens",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://kubernetes.invalid",
            f"--service-account-key-file={here}/key",
            f"--service-account-signing-key-file={here}/key",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--disable-admission-plugins=TaintNodesByCondition",
        ):
            self.shell("until kubectl get --raw /readyz; do sleep 1; done")
            yield

    def shell(self, script: str) -> str:
        """Run a script as an administrator of Kubernetes."""
        server, authority = f"https://{self.address}:6443", f"{self.directory}/apiserver.crt"
        config = {
            "clusters": [{"name": "c", "cluster": {"server": server, "certificate-authority": authority}}],
            "users": [{"name": "u", "user": {"token": "secret"}}],
            "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
            "current-context": "x",
        }
        (self.directory / "admin").write_text(json.dumps(config))
        environment = (
            f"PATH={PROGRAMS}:/usr/bin",
            f"HOME={self.directory}",
            f"KUBECONFIG={self.directory}/admin",
            f"SERVER={server}",
            f"CA={authority}",
        )
        return self.cluster.lab.outside(("env", "-i", *environment, "sh", "-ec", script), timeout=90).stdout

    def taints(self, name: str) -> set[str]:
        found = json.loads(self.shell(f"kubectl get node {name} -o json"))["spec"].get("taints", [])
        return {"{key}={value}:{effect}".format(**taint) for taint in found}

    def expect(self, name: str, *taints: str) -> None:
        self.cluster.wait(lambda: self.taints(name) == set(taints), f"{name} has {taints}", timeout=40)


def set_up(kubernetes: Kubernetes) -> None:
    """Create the nodes, run the examples of the manual page, and start the service on two nodes."""
    cluster, config = kubernetes.cluster, kubernetes.directory / "kubeconfig"
    for name in ("node1", "node2", WORKER, "foreign"):
        node = json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})
        kubernetes.shell(f"echo '{node}' | kubectl create --validate=false -f -")
    kubernetes.shell(f"kubectl taint node {WORKER} {OTHER}; kubectl taint node node1 {MANUAL}")
    examples = (ROOT / f"man/{UNIT}.8.rst").read_text().partition("\nEXAMPLES\n")[2]
    script = "\n".join(re.findall(r"^    (.*)", examples, re.MULTILINE))
    kubernetes.shell(script.replace("/etc/synod/kubeconfig", str(config)))
    for node in ("node2", "node3"):
        assert cluster.property(node, UNIT, "UnitFileState") == "disabled"
        cluster.lab.write(node, "/etc/synod/kubeconfig", config.read_text())
        cluster.ok(node, "systemctl", "enable", "--now", UNIT)
        wait_for_line(cluster, node, "cannot run kubectl")
        shutil.copy(PROGRAMS / "kubectl", cluster.path(node, "/usr/local/bin/kubectl"))
        wait_for_line(cluster, node, "Not matched by name or by the label synod-node: foreign.")


def wait_for_line(cluster: Cluster, node: str, text: str) -> None:
    match = f"_SYSTEMD_INVOCATION_ID={cluster.invocation(node, UNIT)}"
    cluster.wait(lambda: text in cluster.journal(node, match), f"{node} logs '{text}'", timeout=40)


@pytest.fixture
def kubernetes(tmp_path: Path, new_lab: Cluster) -> Iterator[Kubernetes]:
    cluster = new_lab
    fence.install(cluster.lab, "Action=off")
    join_all(cluster, is_fast=False)
    found = Kubernetes(cluster, tmp_path)
    with found.running("etcd", f"--data-dir={tmp_path}/etcd"):
        yield found
    for node in filter(cluster.lab.is_on, cluster.members):
        print(node, cluster.journal(node, "-u", UNIT))


def test_the_taint_follows_the_proof(kubernetes: Kubernetes) -> None:
    cluster = kubernetes.cluster
    with kubernetes.serving():
        set_up(kubernetes)
        cluster.ok("node1", "synodctl", "set-property", "FenceLostNodes=always")

        # node3 has no unit, and runs one of the two services. Its loss alone proves nothing.
        fence.set_fault(cluster.lab.name, fence.Fault.FAIL)
        cluster.lab.kill("node3")
        cluster.wait(lambda: bool(cluster.status("node2")["alarms"]), "the fencing has failed", timeout=40)
        cluster.ok("node2", "systemctl", "restart", UNIT)
        wait_for_line(cluster, "node2", "Managing the taint of 3 of 4")
        assert kubernetes.taints(WORKER) == {OTHER}
        fence.set_fault(cluster.lab.name, None)
        kubernetes.expect(WORKER, OTHER, OURS)

    # While the API server is down, node3 returns, and the node that has set the taint is fenced.
    cluster.lab.boot("node3")
    cluster.settle()
    cluster.ok("node3", "synodctl", "fence", "node2", "--yes", timeout=60)
    wait_for_line(cluster, "node3", "kubectl get nodes has failed")
    with kubernetes.serving():
        kubernetes.expect("node2", OURS)
        kubernetes.expect(WORKER, OTHER)
        assert (kubernetes.taints("node1"), kubernetes.taints("foreign")) == ({MANUAL}, set())
