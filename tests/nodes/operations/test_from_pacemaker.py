# SPDX-License-Identifier: LGPL-2.1-or-later
"""PROCEDURE of synod-from-pacemaker(7) with mistakes and failures, and the way back, with a real Pacemaker.

tests/nodes/demo runs the procedure without mistakes, while a client is served.
"""

import json

import pytest

from bench.failover.pacemaker import Pacemaker
from bench.failover.system import ADDRESS, APP, DB, GROUP_ADDRESS, unit_file
from harness.cluster import Cluster, join_all
from harness.pacemaker import primitive
from tests.nodes.labs import needs

pytestmark = pytest.mark.system

HOME, SPARE = "node3", "node2"
DAEMONS = {"filed": 7001, "named": 7002, "unknown": 7003, "last": 7004}
"""Resource -> the argument of its sleep(1). They run in a login session, without the agent's variables."""


def daemon(name: str, **more: str) -> str:
    return primitive(name, "anything", binfile="/bin/sleep", cmdline_options=str(DAEMONS[name]), **more)


FRONT = "10.77.0.109"
"""The address at the head of a group, which becomes Address=."""
MORE = f"""<configuration><resources><group id="store">
{primitive("fs", "Filesystem", device="tmpfs", fstype="tmpfs", directory="/srv/my-data")}
{primitive("mark", "Dummy", state="/srv/my-data/password=x")}
{primitive("no-mask", "IPaddr2", ip=GROUP_ADDRESS)}
{daemon("filed", pidfile="/run/filed.pid")}{daemon("named")}{daemon("unknown")}
{daemon("last", pidfile="/run/last.pid")}</group>
<group id="front">{primitive("front-ip", "IPaddr2", ip=FRONT, cidr_netmask="24")}
{primitive("portal", "Dummy", state="/run/portal")}</group>
<clone id="all">{primitive("each", "Dummy", state="/run/each")}</clone>
<clone id="roles"><meta_attributes id="r"><nvpair id="r1" name="promotable" value="true"/></meta_attributes>
{primitive("state", "Stateful", state="/run/state")}</clone></resources>
<constraints><rsc_colocation id="c" rsc="store" with-rsc="db" score="INFINITY"/>
<rsc_colocation id="p" rsc="roles" rsc-role="Promoted" with-rsc="db" score="INFINITY"/>
<rsc_order id="o" first="mark" then="app"/>
<rsc_location id="ban" rsc="db" node="node1" score="-INFINITY"/>
<rsc_location id="front-home" rsc="front" node="{HOME}" score="INFINITY"/>
<rsc_location id="home" rsc="db" node="{HOME}" score="INFINITY"/></constraints></configuration>"""
"""The parameter of ``mark`` looks like a password, so it reaches the agent as a credential."""
IMPORT = f"""crm_attribute --name maintenance-mode --update true; crm_resource --wait
cibadmin --modify --xml-text '<rsc_location id="home" node="{SPARE}" score="50"/>'
install -d -m 700 /root/migration && cd /root/migration
cibadmin --query >cib.xml
synodctl import cib cib.xml --handover --to new >commands 2>report
find new/etc -name credstore -prune -o -type f ! -name '*.json' -exec synodctl verify {{}} +
cat report
"""
"""The imported units prefer a node on which their resources do not run."""
INSTALL = "base64 -d | tar -C / -x --no-overwrite-dir; systemctl daemon-reload; synodctl verify"
REMOVE = "cd /; base64 -d | tar -t --quoting-style=literal | grep -v /$ | xargs -d '\\n' rm -f"
COMMANDS = "/root/migration/commands"
WORKS = f"""test -e /srv/my-data/password=x; test -e /run/each; mountpoint /srv/my-data
ip address | grep -F {ADDRESS}/; ip address | grep -F {GROUP_ADDRESS}/; systemctl is-active {APP}
grep -ixE 'master|promoted' /run/state; pgrep -fx '/bin/sleep {DAEMONS["last"]}'"""
IDENTITY = f"""stat --format='%i %y' /srv/my-data/password=x /run/each /run/state; ip -o -4 address
systemctl show --property=MainPID {DB} {APP}; ip route show 198.51.100.0/24"""
"""The kernel deletes that route with its source address."""


def wait_served(cluster: Cluster) -> list[str]:
    def holders() -> list[str]:
        return [node for node in cluster.on() if cluster.run(node, "sh", "-ec", WORKS).returncode == 0]

    cluster.wait(holders, "a node runs all resources", timeout=120, poll=1)
    return holders()


def pids(cluster: Cluster) -> dict[str, str]:
    return {name: cluster.ok(HOME, "pgrep", "-fx", f"/bin/sleep {word}") for name, word in DAEMONS.items()}


def refusal(cluster: Cluster, node: str, *words: str) -> str:
    done = cluster.run(node, "synodctl", "handover", *words, "--quiet")
    assert done.returncode
    (line,) = done.stderr.splitlines()
    return line


def start_pacemaker(cluster: Cluster) -> None:
    pacemaker = Pacemaker(cluster)
    pacemaker.set_up()
    cluster.write_units({unit: unit_file(unit, "") for unit in (DB, APP)})
    pacemaker.enable_fencing()
    cluster.ok("node1", "cibadmin", "--modify", "--xml-pipe", stdin=MORE)
    cluster.ok("node1", "crm_resource", "--wait")
    assert wait_served(cluster) == [HOME]
    cluster.ok(HOME, "ip", "route", "add", "198.51.100.0/24", "dev", "eth0", "src", FRONT)


def go_back_early(cluster: Cluster, archive: str) -> None:
    """Remove the files, and install them again. The caller checks later that nothing has restarted."""
    cluster.wait(lambda: cluster.show(DB).get("grants"), "the running service has its grant")
    cluster.ok("node1", "synodctl", "pause")
    cluster.everywhere("sh", "-ec", f"{REMOVE}; systemctl daemon-reload", stdin=archive)
    cluster.wait(lambda: "synod" not in cluster.property(HOME, DB, "DropInPaths"), "it has no gate", poll=1)
    cluster.everywhere("sh", "-ec", INSTALL, stdin=archive)


def prepare(cluster: Cluster) -> None:
    cluster.ok("node1", "sh", "-e", COMMANDS)  # too early
    cluster.ok(SPARE, "ip", "address", "add", f"{ADDRESS}/24", "dev", "eth0")
    assert "resource address runs on node2 and node3" in refusal(cluster, SPARE, "prepare")
    cluster.ok(SPARE, "ip", "address", "del", f"{ADDRESS}/24", "dev", "eth0")
    for node in SPARE, "node1":
        cluster.ok(node, "synodctl", "handover", "prepare")
    assert f"{HOME} is not prepared" in refusal(cluster, SPARE, "finish")
    assert "process 1 is no daemon" in refusal(cluster, HOME, "prepare", "--daemon=named=1")


def adopt(cluster: Cluster) -> None:
    """The first attempt fails in the middle of the group."""
    unit = "synod-ocf@filed.service"
    argv = ("synodctl", "handover", "prepare", "--json", f"--daemon=named={pids(cluster)['named']}")
    with cluster.drop_in(HOME, unit, "[X-OCF]\nAgent=ocf:heartbeat:missing\n"):
        (restart,) = (row for row in json.loads(cluster.ok(HOME, *argv)) if row["action"] == "restart")
        assert restart["unit"] == "synod-ocf@unknown.service"
        assert restart["detail"].endswith("also restarts synod-ocf@last.service")
        cluster.wait(lambda: cluster.show(unit)["failure"], "the adoption fails")
    assert f"is not active on {HOME}" in refusal(cluster, SPARE, "finish")
    cluster.ok(HOME, *argv)
    cluster.ok("node1", "sh", "-e", COMMANDS)
    cluster.wait(lambda: cluster.active("synod-ocf@last.service"), "the group is adopted", poll=1)
    cluster.wait(lambda: cluster.active("synod-ocf-promoted@state.service"), "the role is adopted", poll=1)


def finish(cluster: Cluster) -> None:
    assert "systemctl disable --now" in refusal(cluster, HOME, "finish")
    cluster.everywhere("systemctl", "disable", "--now", "pacemaker", "corosync")
    for node in "node1", HOME, SPARE, HOME:
        cluster.ok(node, "synodctl", "handover", "finish")
    cluster.ok("node1", "synodctl", "resume")
    assert wait_served(cluster) == [HOME]
    assert "pacemaker" not in cluster.property(HOME, DB, "DropInPaths")
    assert cluster.active(f"synod-hold@{APP}.service") == [HOME]
    cluster.wait(lambda: not cluster.status()["alarms"], "no alarm is left")
    for node in "node1", SPARE:
        assert "granted by the cluster" not in cluster.journal(node, "--unit=synod.service")


@needs(image="pacemaker", daemons=("corosync", "pacemaker"))
def test_there_and_back(new_lab: Cluster) -> None:
    cluster = new_lab
    cluster.wait_sec = cluster.command_sec = 90
    start_pacemaker(cluster)
    before, identity = pids(cluster), cluster.ok(HOME, "sh", "-ec", IDENTITY)
    join_all(cluster, is_fast=False)
    assert "incomplete" not in cluster.ok("node1", "sh", "-ec", IMPORT)
    archive = cluster.ok("node1", "sh", "-c", "tar -C /root/migration/new -c etc | base64")
    cluster.everywhere("sh", "-ec", f"{INSTALL}; fencectl verify", stdin=archive)
    assert f"Address={FRONT}/24" in cluster.ok(HOME, "systemctl", "cat", "synod-ocf@portal.service")
    assert "synodctl pause" in refusal(cluster, HOME, "prepare")
    go_back_early(cluster, archive)
    prepare(cluster)
    adopt(cluster)
    assert pids(cluster) == before
    finish(cluster)
    assert cluster.ok(HOME, "sh", "-ec", IDENTITY) == identity
    for name, pid in pids(cluster).items():
        assert (pid == before[name]) == (name in ("filed", "named")), name
        assert f"/synod-ocf@{name}.service" in cluster.ok(HOME, "cat", f"/proc/{pid}/cgroup")

    cluster.ok("node1", "synodctl", "move", "--wait", DB, SPARE)
    assert wait_served(cluster) == [SPARE]
    assert len(cluster.ok(HOME, "ip", "-o", "-4", "address", "show", "eth0").splitlines()) == 2
    assert cluster.run(HOME, "pgrep", "-f", "^/bin/sleep 700").stdout == ""

    stop = f"sed -n 's/^synodctl start/synodctl stop --wait/p' {COMMANDS} | sh -e"
    cluster.ok("node1", "sh", "-c", stop)
    cluster.wait(lambda: FRONT not in cluster.ok(HOME, "ip", "address"), "the address stops with its unit")
    cluster.everywhere("sh", "-ec", f"{REMOVE}; systemctl daemon-reload", stdin=archive)
    cluster.everywhere("systemctl", "enable", "--now", "corosync", "pacemaker")
    cluster.wait(Pacemaker(cluster).leader, "Pacemaker has a coordinator", poll=1)
    cluster.ok("node1", "crm_attribute", "--name", "maintenance-mode", "--delete")
    assert len(wait_served(cluster)) == 1
