# SPDX-License-Identifier: LGPL-2.1-or-later
"""Addresses under NetworkManager (node1), systemd-networkd (node2) and ifupdown (node3).

Each node has a bond of two veth pairs, with a lease of DHCP, and a VLAN on top. The other ends of the pairs
are ports of a bridge in the namespace "switch", which eth1 connects to those of the other nodes. The client
is there too. Each node prefers a unit of its own, with an IPv4 and an IPv6 address on both interfaces.
"""

from collections.abc import Iterable

import pytest

from harness.cluster import NODES, Cluster, at_once, join_all
from tests.nodes.labs import needs

pytestmark = [pytest.mark.system, needs(kernel=True, image="network", in_order=True)]

SWITCH = """sysctl -qw net.ipv4.conf.default.promote_secondaries=1
modprobe bonding max_bonds=0
ip netns add switch
ip link set eth1 netns switch
for i in 2 3; do ip link add eth$i type veth peer name port$i netns switch; done
ip -netns switch -batch - <<END
link add br0 address 02:00:00:00:01:0$N up type bridge mcast_snooping 0
link add br0.7 up link br0 type vlan id 7
link set eth1 up master br0
link set port2 up master br0
link set port3 up master br0
address add 10.78.1.20$N/24 dev br0
address add fd00:1::20$N/64 dev br0 nodad
address add 10.78.7.20$N/24 dev br0.7
address add fd00:7::20$N/64 dev br0.7 nodad
END
[ $N != 1 ] || systemd-run ip netns exec switch dnsmasq --keep-in-foreground --port=0 --interface=br0 \\
    --no-ping --dhcp-range=10.78.1.10,10.78.1.99 --dhcp-leasefile=/run/leases
"""
MANAGERS = {
    "node1": """printf '%s\\n' [main] 'no-auto-default=*' [keyfile] unmanaged-devices=interface-name:eth0 \\
    >/etc/NetworkManager/conf.d/test.conf
systemctl start NetworkManager
nmcli connection add type bond con-name bond0 ifname bond0 bond.options mode=active-backup,miimon=100 \\
    ip6 fd00:1::1/64 connection.autoconnect-ports 1
for i in 2 3; do nmcli connection add type ethernet ifname eth$i controller bond0; done
nmcli connection add type vlan con-name vlan ifname bond0.7 dev bond0 id 7 ip4 10.78.7.1/24 ip6 fd00:7::1/64
""",
    "node2": """cd /etc/systemd/network
printf '%s\\n' [NetDev] Name=bond0 Kind=bond [Bond] Mode=active-backup MIIMonitorSec=100ms >bond.netdev
printf '%s\\n' [NetDev] Name=bond0.7 Kind=vlan [VLAN] Id=7 >vlan.netdev
printf '%s\\n' [Match] 'Name=eth2 eth3' [Network] Bond=bond0 >ports.network
printf '%s\\n' [Match] Name=bond0 [Network] VLAN=bond0.7 DHCP=ipv4 Address=fd00:1::2/64 >bond.network
printf '%s\\n' [Match] Name=bond0.7 [Network] Address=10.78.7.2/24 Address=fd00:7::2/64 >vlan.network
systemctl start systemd-networkd
""",
    "node3": """printf '%s\\n' noarp nodelay >>/etc/dhcpcd.conf
printf '%s\\n' 'auto bond0 bond0.7' \\
    'iface bond0 inet dhcp' 'bond-slaves eth2 eth3' 'bond-mode active-backup' 'bond-miimon 100' \\
    'iface bond0 inet6 static' 'address fd00:1::3/64' \\
    'iface bond0.7 inet static' 'address 10.78.7.3/24' \\
    'iface bond0.7 inet6 static' 'address fd00:7::3/64' >/etc/network/interfaces
systemctl start networking
""",
}
FAIL_OVER = "ip -netns switch link set port2 down; sleep 1; ip -netns switch link set port2 up"
ROUTINE = {
    "node1": (
        "nmcli device reapply bond0; nmcli device reapply bond0.7",
        "systemctl restart NetworkManager; nm-online -sq",
        "nmcli connection up vlan",
        "nmcli connection modify vlan ipv4.addresses 10.78.7.4/24; nmcli device reapply bond0.7",
        FAIL_OVER,
    ),
    "node2": (
        "networkctl reconfigure bond0 bond0.7",
        "systemctl restart systemd-networkd",
        "networkctl delete bond0.7; networkctl reconfigure bond0",
        "sed -i s,7.2/,7.5/, /etc/systemd/network/vlan.network; networkctl reload",
        FAIL_OVER,
    ),
    "node3": (
        "ifdown bond0.7; ifup bond0.7",
        "ip address replace fd00:1::103/64 dev bond0",
        "ip address add 10.78.7.6/24 dev bond0.7; ip address del 10.78.7.3/24 dev bond0.7",
        FAIL_OVER,
    ),
}
LOSSES = {
    "node1": (
        "nmcli connection modify bond0 ipv6.addresses fd00:2::1/64; nmcli device reapply bond0",
        "nmcli connection modify bond0 ipv6.addresses fd00:1::1/64; nmcli device reapply bond0",
    ),
    "node2": ("networkctl down bond0", "networkctl up bond0"),
    "node3": ("ifdown bond0.7 bond0", "ifup bond0 bond0.7"),
}
"""How each node loses a network for good, and gets it back."""


def sh(cluster: Cluster, node: str, script: str) -> str:
    return cluster.ok(node, "sh", "-ec", f"N={node[-1]}\n{script}")


def addresses(owner: str) -> list[str]:
    host = f"10{owner[-1]}"
    return [f"10.78.1.{host}/24", f"fd00:1::{host}/64", f"10.78.7.{host}/24", f"fd00:7::{host}/64"]


def holders(cluster: Cluster, wanted: Iterable[str]) -> set[tuple[str, ...]]:
    """Return the nodes that have an address, for each of these."""
    tables = {node: cluster.ok(node, "ip", "-brief", "address").split() for node in NODES}
    return {tuple(node for node in NODES if address in tables[node]) for address in wanted}


def is_served(cluster: Cluster, owner: str, node: str) -> bool:
    """Return whether only this node has the owner's addresses, answers for them, and has other sources."""
    if holders(cluster, addresses(owner)) != {(node,)}:
        return False
    script = """for host; do
        ip route get ${host%1??}110 | grep ' src ' | grep -Eqv 'src [^ ]*[.:]10[1-3] '
        ip netns exec switch ping -qc1 -W1 $host
        ip -netns switch neighbour show $host | grep -q $(cat /sys/class/net/bond0/address)
    done"""
    hosts = (address.partition("/")[0] for address in addresses(owner))
    return cluster.run(node, "sh", "-ec", script, "sh", *hosts).returncode == 0


def wait_served(cluster: Cluster, owner: str, nodes: Iterable[str], after: str) -> None:
    what = f"one of {nodes} serves the addresses of {owner} after: {after}"
    cluster.wait(lambda: any(is_served(cluster, owner, node) for node in nodes), what, 60, poll=0.5)


def wait_configured(cluster: Cluster, node: str) -> None:
    script = "for to in 10.78.1. fd00:1:: 10.78.7. fd00:7::; do ping -qc1 -W1 ${to}201; done"
    cluster.wait(
        lambda: not cluster.run(node, "sh", "-ec", script).returncode, f"{node} is up", 60, poll=0.5
    )


@pytest.fixture(scope="module")
def nodes(module_lab: Cluster) -> Cluster:
    at_once(lambda node: sh(module_lab, node, SWITCH))
    at_once(lambda node: sh(module_lab, node, MANAGERS[node]))
    join_all(module_lab, is_fast=False)
    units = {"spare.target": "[X-Synod]\nPrefer=node1:2 node2:1\nAddress=10.78.7.109/24@bond0.7\n"}
    for node in NODES:
        words = "{} {} {}@bond0.7 {}@bond0.7".format(*addresses(node))
        units[f"{node}.target"] = f"[X-Synod]\nPrefer={node}:10\nAddress={words}\n"
    module_lab.place(units)
    at_once(lambda node: wait_configured(module_lab, node))
    return module_lab


@pytest.mark.core
def test_an_address_avoids_a_node_that_has_lost_its_configuration_meanwhile(nodes: Cluster) -> None:
    """NetworkManager leaves the link of a device up. This one keeps it from deleting the VLAN."""
    sh(nodes, "node1", "nmcli device modify bond0.7 ipv4.method disabled ipv4.addresses ''")
    try:
        nodes.ok("node3", "synodctl", "start", "spare.target")
        nodes.wait(lambda: holders(nodes, ["10.78.7.109/24"]) != {()}, "a node has the address", poll=0.3)
        assert holders(nodes, ["10.78.7.109/24"]) == {("node2",)}
    finally:
        nodes.stop("spare.target")
        sh(nodes, "node1", "nmcli connection up vlan")
        wait_configured(nodes, "node1")


def test_apply_refuses_only_an_address_that_is_in_no_network_of_any_node(nodes: Cluster) -> None:
    sh(nodes, "node2", "ip address add 10.79.0.2/24 dev eth0")
    script = 'printf "[X-Synod]\\n$1" >/tmp/new.target; synodctl apply --all-nodes --dry-run /tmp/new.target'
    for keys in ("Address=10.79.1.9/24", "Address=10.79.0.9/24\nNodes=node3"):
        refused = nodes.run("node1", "sh", "-c", script, "sh", keys)
        assert refused.stderr.count("\n") == 1
        assert "is in no network of any node" in refused.stderr
    assert nodes.run("node1", "sh", "-c", script, "sh", "Address=10.79.0.9/24").returncode == 10


def test_the_addresses_outlast_the_routine_of_each_manager(nodes: Cluster) -> None:
    nodes.ok("node1", "synodctl", "start", "--wait", *(f"{node}.target" for node in NODES))

    def play(node: str) -> None:
        wait_served(nodes, node, [node], "the start")
        for command in ROUTINE[node]:
            sh(nodes, node, command)
            wait_served(nodes, node, NODES, command)

    at_once(play)


@pytest.mark.parametrize("node", NODES)
def test_the_addresses_leave_a_node_that_loses_their_network(nodes: Cluster, node: str) -> None:
    if holders(nodes, addresses(node)) != {(node,)}:  # on a loaded machine, a repair may have taken too long
        nodes.ok(node, "synodctl", "move", f"{node}.target", node)
    wait_served(nodes, node, [node], "the routine")
    lose, restore = LOSSES[node]
    sh(nodes, node, lose)
    try:
        wait_served(nodes, node, [other for other in NODES if other != node], lose)
    finally:
        sh(nodes, node, restore)
        wait_configured(nodes, node)
    nodes.stop(f"{node}.target")
    nodes.wait(lambda: holders(nodes, addresses(node)) == {()}, "the stop removes the addresses", poll=0.3)
