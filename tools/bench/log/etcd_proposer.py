# SPDX-License-Identifier: LGPL-2.1-or-later
"""Proposers that write to the etcd server on their host: ``python3 -m bench.log.etcd_proposer``.

The arguments are the directory with this node's identity, and the server's address.
"""

import asyncio
import http.client
import itertools
import ssl
import sys
from pathlib import Path
from typing import Final

import uvloop

from bench.log import workload
from bench.log.etcd_client import CallError, EtcdClient

PORT: Final = 2379
_KEYS: Final = 1000
"""Written in turn: etcd keeps every revision anyway, and a log is no single key."""


def context(tls: Path) -> ssl.SSLContext:
    """Return what proves this node to etcd, and etcd to it."""
    made = ssl.create_default_context(cafile=str(tls / "authority.pem"))
    made.load_cert_chain(tls / "node.pem")
    return made


def role(address: str, tls: Path) -> str:
    """Say "leader", "follower", or nothing while there is no leader; from etcd's own metrics."""
    server = http.client.HTTPSConnection(address, PORT, context=context(tls), timeout=5)
    try:
        server.request("GET", "/metrics")
        text = server.getresponse().read().decode()
    except OSError:
        return ""
    finally:
        server.close()
    if "\netcd_server_has_leader 1\n" not in text:
        return ""
    return "leader" if "\netcd_server_is_leader 1\n" in text else "follower"


async def main(disk: Path, address: str) -> None:
    """Write what is ordered."""
    client = await EtcdClient.connect(address, PORT, context(disk / "tls"))
    numbers = itertools.count()
    await workload.serve(
        lambda payload: client.put(b"bench/%d" % (next(numbers) % _KEYS), payload),
        lambda: role(address, disk / "tls"),
        (CallError,),
    )


if __name__ == "__main__":
    uvloop.install()
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2]))
