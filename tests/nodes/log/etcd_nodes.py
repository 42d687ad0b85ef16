# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs Debian's etcd as a unit with TLS on the nodes of a lab, and configures the agents to use it."""

from synod.base.ids import NodeName
from synod.lab.cluster import Lab
from synod.net.authority import create_authority, create_key, create_request, issue

FILES = "/etc/etcd-tls"
CONF = "/etc/synod/synod.conf.d/log.conf"
SERVER = """ETCD_LISTEN_CLIENT_URLS={client}
ETCD_ADVERTISE_CLIENT_URLS={client}
ETCD_LISTEN_PEER_URLS={peer}
ETCD_INITIAL_ADVERTISE_PEER_URLS={peer}
ETCD_INITIAL_CLUSTER={members}
ETCD_CLIENT_CERT_AUTH=true
ETCD_TRUSTED_CA_FILE={files}/ca.pem
ETCD_CERT_FILE={files}/node.pem
ETCD_KEY_FILE={files}/node.key
ETCD_PEER_CLIENT_CERT_AUTH=true
ETCD_PEER_TRUSTED_CA_FILE={files}/ca.pem
ETCD_PEER_CERT_FILE={files}/node.pem
ETCD_PEER_KEY_FILE={files}/node.key
"""


def start_etcd(lab: Lab, nodes: tuple[str, ...]) -> None:
    """Make these nodes the members of a new etcd, and wait until it answers."""
    authority = create_authority("etcd")
    members = ",".join(f"{node}=https://{lab.state.address(node)}:2380" for node in nodes)
    for node in lab.state.nodes:
        name, key = NodeName(node), create_key()
        certificate = issue(authority, name, create_request(name, key), (lab.state.address(node),))
        files = {"ca.pem": authority.certificate_pem, "node.pem": certificate, "node.key": key}
        for file, data in files.items():
            lab.write(node, f"{FILES}/{file}", data.decode())
    for node in nodes:
        address = lab.state.address(node)
        text = SERVER.format(
            client=f"https://{address}:2379", peer=f"https://{address}:2380", members=members, files=FILES
        )
        lab.write(node, "/etc/default/etcd", text)
        # The package has started one that is alone.
        lab.exec(node, ("sh", "-c", "systemctl stop etcd; rm -rf /var/lib/etcd/default"))
        lab.exec(node, ("systemctl", "start", "--no-block", "etcd"))
    for node in nodes:
        lab.exec(node, ("systemctl", "start", "etcd"))


def settings(lab: Lab, nodes: tuple[str, ...], *, log: str = "etcd") -> str:
    """Return what synod.conf says of the etcd on these nodes."""
    urls = " ".join(f"https://{lab.state.address(node)}:2379" for node in nodes)
    return (
        f"[Log]\nLog={log}\n[Etcd]\nEndpoints={urls}\nTrustedCertificateFile={FILES}/ca.pem\n"
        f"CertificateFile={FILES}/node.pem\nKeyFile={FILES}/node.key\n"
    )
