# SPDX-License-Identifier: LGPL-2.1-or-later
"""The units of ``synodctl import keepalived`` on real nodes."""

from pathlib import Path

import pytest

from harness.cluster import NODES, Cluster
from synod.importers.keepalived.annotate import translate

pytestmark = pytest.mark.system

TARGET = "vrrp-front.target"
CONFIGURATION = """
vrrp_script hard {
    script "/usr/bin/test ! -e '/run/vrrp/100% $hard'"
    timeout 10
    user nobody
}
vrrp_script soft {
    script "/usr/bin/test ! -e /run/vrrp/soft"
    timeout 10
    weight -5
}
vrrp_instance front {
    interface eth0
    @node2 priority 102
    @node3 priority 101
    virtual_ipaddress { 10.77.0.140/24 }
    track_interface { lo }
    track_script {
        hard
        soft
    }
    notify "/bin/sh -c 'echo $* >>/run/vrrp/states' sh"
}
"""


def wait_for_address(cluster: Cluster, node: str) -> None:
    def holders() -> list[str]:
        return [one for one in NODES if "10.77.0.140/24" in cluster.ok(one, "ip", "address")]

    last = "vrrp-front-notify.service"
    cluster.wait(lambda: cluster.active(last) == holders() == [node], f"{node} has the address", poll=0.3)


def wait_for_state(cluster: Cluster, node: str, words: str) -> None:
    last = ("tail", "-n1", "/run/vrrp/states")
    cluster.wait(lambda: cluster.run(node, *last).stdout == f"INSTANCE front {words}\n", f"{node}: {words}")


def test_the_address_moves_when_a_tracked_script_fails(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / "keepalived.conf").write_text(CONFIGURATION)
    found = translate(dict.fromkeys(NODES, tmp_path / "keepalived.conf"))
    cluster.everywhere("mkdir", "/run/vrrp")
    files = {path.removeprefix("etc/systemd/system/"): text for path, text in found.files.items()}
    drop_ins = {name: files.pop(name) for name in list(files) if "/" in name}
    address = "synod-address@10.77.0.140-24.service"
    cluster.write_units(drop_ins)
    cluster.dirty += [(node, f"/etc/systemd/system/{name}") for node in NODES for name in drop_ins]
    with cluster.units(files):
        try:
            cluster.ok("node1", "synodctl", "verify", *(f"/{path}" for path in found.files))
            cluster.ok("node1", "sh", "-ec", "\n".join(found.commands))
            wait_for_address(cluster, "node2")
            wait_for_state(cluster, "node2", "MASTER 102")
            wait_for_state(cluster, "node3", "BACKUP 101")
            cluster.ok("node3", "touch", "/run/vrrp/100% $hard")
            wait_for_state(cluster, "node3", "FAULT 101")
            cluster.ok("node2", "touch", "/run/vrrp/100% $hard")
            wait_for_address(cluster, "node1")
            wait_for_state(cluster, "node2", "FAULT 102")
            cluster.ok("node3", "rm", "/run/vrrp/100% $hard")
            wait_for_state(cluster, "node3", "BACKUP 101")

            cluster.ok("node2", "rm", "/run/vrrp/100% $hard")
            wait_for_address(cluster, "node2")
            cluster.ok("node2", "touch", "/run/vrrp/soft")
            wait_for_address(cluster, "node3")
            wait_for_state(cluster, "node3", "MASTER 101")
            wait_for_state(cluster, "node2", "BACKUP 102")
            cluster.stop(TARGET)
            assert cluster.active(address) == []
        finally:
            cluster.stop(address)
            cluster.everywhere("rm", "-r", "/run/vrrp")
