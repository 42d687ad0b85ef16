# SPDX-License-Identifier: LGPL-2.1-or-later
"""PROCEDURE of synod-from-pacemaker(7), and the way back, on nodes that run a real Pacemaker."""

import pytest

from bench.failover.pacemaker import PACKAGES, Pacemaker
from bench.failover.system import ADDRESS, APP, DB, unit_file
from harness.cluster import NODES, Cluster, boot, join_all
from tests.nodes.conftest import RELEASES, deb

pytestmark = pytest.mark.system

AGENT = 'class="ocf" provider="heartbeat" type'
MORE = f"""<configuration><resources><group id="store">
<primitive id="fs" {AGENT}="Filesystem"><instance_attributes id="f">
<nvpair id="f1" name="device" value="tmpfs"/><nvpair id="f2" name="fstype" value="tmpfs"/>
<nvpair id="f3" name="directory" value="/srv/my-data"/></instance_attributes></primitive>
<primitive id="mark" {AGENT}="Dummy"><instance_attributes id="m">
<nvpair id="m1" name="state" value="/srv/my-data/password=x"/></instance_attributes></primitive></group>
<clone id="all"><primitive id="each" {AGENT}="Dummy"><instance_attributes id="e">
<nvpair id="e1" name="state" value="/run/each"/></instance_attributes></primitive></clone></resources>
<constraints><rsc_colocation id="c" rsc="store" with-rsc="db" score="INFINITY"/>
<rsc_location id="ban" rsc="db" node="node1" score="-INFINITY"/>
<rsc_location id="home" rsc="db" node="node1" score="500"/></constraints></configuration>"""
"""The parameter of ``mark`` looks like a password, so it reaches the agent as a credential."""
IMPORT = """install -d -m 700 /root/migration && cd /root/migration
cibadmin --query >cib.xml
synodctl import cib cib.xml --to new >commands 2>report
find new/etc -path '*/credstore' -prune -o -type f -exec synodctl verify {} +
cat report
"""
INSTALL = "base64 -d | tar -C / -x --no-overwrite-dir; systemctl daemon-reload; synodctl verify"
WORKS = f"""test -e /srv/my-data/password=x; test -e /run/each; mountpoint /srv/my-data
ip address | grep -F {ADDRESS}/; systemctl is-active {APP}"""


def wait_served(cluster: Cluster) -> str:
    """Wait until a node runs all resources, and return it."""

    def holders() -> list[str]:
        return [node for node in cluster.on() if cluster.run(node, "sh", "-ec", WORKS).returncode == 0]

    cluster.wait(holders, "a node runs all resources", timeout=120, poll=1)
    (holder,) = holders()
    assert holder != "node1", "it is banned"
    return holder


def start_pacemaker(cluster: Cluster) -> None:
    # Filesystem refuses to run without modprobe, which a container cannot use.
    cluster.everywhere("sh", "-c", "echo MODPROBE=true >>/etc/default/pacemaker")
    pacemaker = Pacemaker(cluster)
    pacemaker.set_up()
    cluster.write_units({unit: unit_file(unit, "") for unit in (DB, APP)})
    pacemaker.enable_fencing()
    cluster.ok("node1", "cibadmin", "--modify", "--xml-pipe", stdin=MORE)
    cluster.ok("node1", "crm_resource", "--wait", timeout=90)


def test_there_and_back() -> None:
    with boot("pcmk", release=RELEASES[-1], packages=PACKAGES, deb=deb()) as cluster:
        cluster.wait_sec = cluster.command_sec = 90
        start_pacemaker(cluster)
        wait_served(cluster)
        join_all(cluster, is_fast=False)
        assert "incomplete" not in cluster.ok("node1", "sh", "-ec", IMPORT)
        cluster.everywhere("systemctl", "disable", "--now", "pacemaker")
        cluster.everywhere("systemctl", "disable", "--now", "corosync")
        archive = cluster.ok("node1", "sh", "-c", "tar -C /root/migration/new -c etc | base64")
        cluster.everywhere("sh", "-ec", f"{INSTALL}; fencectl verify", stdin=archive)
        commands = cluster.ok("node1", "cat", "/root/migration/commands")
        cluster.ok("node1", "sh", "-e", "/root/migration/commands")
        for node in NODES[1:]:
            cluster.ok(node, "sh", "-c", "grep ^systemctl | sh -e", stdin=commands)

        first = wait_served(cluster)
        cluster.ok("node1", "synodctl", "fence", first, "--action=off", "--force", "--yes")
        assert wait_served(cluster) != first
        cluster.power_on()
        cluster.wait(lambda: first in cluster.active("synod-ocf@each.service"), "the node is back")

        stop = "sed -n 's/^synodctl start/synodctl stop --wait/p' | sh -e"
        cluster.ok("node1", "sh", "-c", stop, stdin=commands)
        remove = "cd /; base64 -d | tar -t --quoting-style=literal | grep -v /$ | xargs -d '\\n' rm"
        cluster.everywhere("sh", "-ec", f"{remove}; systemctl daemon-reload", stdin=archive)
        cluster.everywhere("systemctl", "enable", "--now", "corosync", "pacemaker")
        wait_served(cluster)
