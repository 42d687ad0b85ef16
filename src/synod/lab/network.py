# SPDX-License-Identifier: LGPL-2.1-or-later
"""The lab's network: a bridge in its own namespace, and a namespace with a veth pair for each node.

The namespaces are named synod-lab-LAB-lan and synod-lab-LAB-NODE; ip-netns(8) lists them. The bridge's end
of a veth pair has the node's name. A node gets a new namespace at each boot, so that no socket of the
previous boot can reply. Its MAC address stays the same. A second network has a bridge and veth pairs of its
own.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyroute2 import IPRoute, config, netns
from pyroute2.netlink.exceptions import NetlinkError

from synod.lab.process import LabError, run
from synod.lab.state import (
    NAMESPACE_PREFIX,
    NETWORKS_MAX,
    PREFIX_LENGTH,
    LabState,
    namespace,
    namespace_file,
)

_NFT_SEC = 10.0

# pyroute2 0.9 creates a namespace in a child process. Its default of 2 s is too short on a busy machine.
config.default_communicate_timeout = 30


def bridge_port(node: str, network: int) -> str:
    """Return the name of the bridge's end of a node's veth pair."""
    return f"{node}-{network}" if network else node


def make_lan(lab: str, networks: int = 1) -> None:
    """Create the namespace with a bridge for each network."""
    name = namespace(lab, "lan")
    netns.create(name)
    with _inside(name) as links:
        links.link("set", index=_index(links, "lo"), state="up")
        for network in range(networks):
            links.link("add", ifname=f"br{network}", kind="bridge")
            links.link("set", index=_index(links, f"br{network}"), state="up")


def plug(state: LabState, port: str) -> None:
    """Create a namespace with an address for a node and connect it to the bridge, replacing any old one."""
    unplug(state.name, port)
    try:
        netns.create(namespace(state.name, port))
        for network in range(state.networks):
            _connect(state, port, network)
    except (NetlinkError, OSError) as error:
        raise LabError(f"cannot connect '{port}' to the bridge of lab '{state.name}': {error}") from error


def _connect(state: LabState, node: str, network: int) -> None:
    name, address = namespace(state.name, node), state.address(node, network)
    port, interface = bridge_port(node, network), f"eth{network}"
    mac = state.mac(node, network)
    with _inside(namespace(state.name, "lan")) as links:
        links.link(
            "add", ifname=port, kind="veth", peer={"ifname": interface, "net_ns_fd": name, "address": mac}
        )
        links.link("set", index=_index(links, port), master=_index(links, f"br{network}"), state="up")
    with _inside(name) as links:
        links.link("set", index=_index(links, "lo"), state="up")
        links.addr("add", index=_index(links, interface), address=address, prefixlen=PREFIX_LENGTH)
        links.link("set", index=_index(links, interface), state="up")


def _ports_of(links: IPRoute, node: str) -> list[int]:
    names = [bridge_port(node, network) for network in range(NETWORKS_MAX)]
    return [index for name in names for index in links.link_lookup(ifname=name)]


def cut_power_of(lab: str, port: str) -> None:
    """Set the bridge's end of the node's link down, so that no further packet leaves the node."""
    with _inside(namespace(lab, "lan")) as links:
        for index in _ports_of(links, port):
            links.link("set", index=index, state="down")


def unplug(lab: str, port: str) -> None:
    """Remove the node's namespace and veth pair, if they exist."""
    with _inside(namespace(lab, "lan")) as links:
        for index in _ports_of(links, port):
            links.link("del", index=index)
    if namespace(lab, port) in netns.listnetns():
        netns.remove(namespace(lab, port))


def apply_cuts(state: LabState) -> None:
    """Make the bridge drop every frame, including ARP, between exactly the pairs in ``state.cuts``."""
    rules = "".join(f'iifname "{source}" oifname "{target}" drop; ' for source, target in state.cuts)
    table = f"table bridge cuts {{ chain pairs {{ type filter hook forward priority 0; {rules}}}; }}\n"
    # This is a single transaction. The first two lines remove the table, whether or not it exists.
    run(
        ("nsenter", f"--net={namespace_file(state.name, 'lan')}", "nft", "-f", "-"),
        timeout=_NFT_SEC,
        stdin="add table bridge cuts\ndelete table bridge cuts\n" + (table if rules else ""),
        what=f"change the cuts of lab '{state.name}'",
    )


def remains(lab: str) -> tuple[str, ...]:
    """Return the sorted names of the lab's network namespaces."""
    return tuple(sorted(name for name in netns.listnetns() if name.startswith(namespace(lab, ""))))


def labs() -> tuple[str, ...]:
    """Return the sorted names of the labs that have a network namespace."""
    found = [
        name.removeprefix(NAMESPACE_PREFIX)
        for name in netns.listnetns()
        if name.startswith(NAMESPACE_PREFIX)
    ]
    return tuple(sorted({name.partition("-")[0] for name in found}))


def remove_all(lab: str) -> None:
    """Remove every namespace of the lab."""
    for name in remains(lab):
        netns.remove(name)


def _index(links: IPRoute, name: str) -> int:
    found = links.link_lookup(ifname=name)
    if not found:
        raise LabError(f"there is no network interface '{name}'")
    return int(found[0])


@contextmanager
def entered(name: str) -> Iterator[None]:
    """Move this thread into a namespace for a block. A socket stays in the namespace of its creation."""
    with Path("/proc/thread-self/ns/net").open("rb") as previous:
        try:
            netns.setns(name, flags=0)
        except OSError as error:
            raise LabError(f"cannot enter the network namespace '{name}': {error.strerror}") from error
        try:
            yield
        finally:
            netns.setns(previous.fileno())


@contextmanager
def _inside(name: str) -> Iterator[IPRoute]:
    with entered(name):
        links = IPRoute()
    with links:
        yield links
