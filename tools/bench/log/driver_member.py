# SPDX-License-Identifier: LGPL-2.1-or-later
"""A member of the embedded log that uses the asyncio driver, and its proposers, as a program.

The agent does not use this driver. Usage: ``python3 -m bench.log.driver_member DISK NODE=ADDRESS...``. The
directory DISK holds this node's identity and, below log/, its entries. All nodes found the log together.
"""

import asyncio
from pathlib import Path
from typing import Final

import uvloop

from bench.log import workload
from logdriver.embedded import Peer, RaftExecutor, open_log
from synod.base.errors import SynodError
from synod.base.ids import NodeName
from synod.log.runtime.writer import create_log
from synod.log.wal.frames import Identity
from synod.net.authority import fingerprint
from synod.net.keys import load_identity
from synod.net.streams import PeerAddress

PORT: Final = 8470
CLUSTER: Final = "bench"


async def main(disk: Path, addresses: dict[NodeName, str]) -> None:
    """Take part, and write what is ordered."""
    identity = load_identity(disk / "tls")
    me = identity.node
    if not (disk / "log").exists():
        create_log(disk / "log", Identity(cluster=CLUSTER, node=me))
    executor = RaftExecutor(disk / "log", CLUSTER, identity, PeerAddress(host=addresses[me], port=PORT))
    log = open_log(executor, tuple(addresses))
    log.start()
    executor.set_peers(
        {
            name: Peer(
                address=PeerAddress(host=address, port=PORT),
                fingerprint=fingerprint((disk.parent / name / "certificate.pem").read_bytes()),
            )
            for name, address in addresses.items()
            if name != me
        }
    )
    await workload.serve(log.append, lambda: log.status.leader or "", (SynodError,))
    await log.stop()


if __name__ == "__main__":
    uvloop.install()
    asyncio.run(main(*workload.arguments()))
