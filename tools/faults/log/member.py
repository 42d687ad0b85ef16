# SPDX-License-Identifier: LGPL-2.1-or-later
"""One member of the embedded log, with clients, as a program.

``python3 -m faults.log.member PLACE NODE=ADDRESS...``: requests come on standard input, one per line; each
reply is a line of JSON.
"""

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from bench.log.workload import arguments
from faults.log.clients import Clients, Copy
from faults.log.histories import HistoryWriter
from logdriver.driver import Driver
from logdriver.embedded import Peer, RaftExecutor, open_log
from synod.base.errors import NotQuorateError
from synod.base.ids import NodeName
from synod.log.runtime.writer import create_log
from synod.log.wal.frames import Identity
from synod.log.wal.wal import FILE
from synod.net.authority import fingerprint
from synod.net.keys import TlsIdentity, load_identity
from synod.net.streams import PeerAddress

PORT: Final = 8470
CLUSTER: Final = "faults"
_CATCH_UP_SEC: Final = 20.0
_AGAIN_SEC: Final = 0.2

Addresses = dict[NodeName, str]
Make = Callable[[Path, TlsIdentity, Addresses], Driver]
"""From a node's place, identity and the addresses of all to its end of the log."""
Asked = Callable[[Driver, Path, str], Awaitable[str]]
"""What a member says when asked for the leader, from its end of the log, its place and its address."""


def embedded(
    place: Path, identity: TlsIdentity, addresses: Addresses, make: type[RaftExecutor] = RaftExecutor
) -> Driver:
    """Open the embedded log on the node's disk."""
    me, directory = identity.node, place / "disk/log"
    if not (directory / FILE).exists():
        create_log(directory, Identity(cluster=CLUSTER, node=me))
    executor = make(directory, CLUSTER, identity, PeerAddress(host=addresses[me], port=PORT))
    executor.set_peers(
        {
            name: Peer(
                address=PeerAddress(host=address, port=PORT),
                fingerprint=fingerprint((place.parent / name / "certificate.pem").read_bytes()),
            )
            for name, address in addresses.items()
            if name != me
        }
    )
    return open_log(executor, tuple(addresses))


async def leads(log: Driver, place: Path, address: str) -> str:
    """Return who leads, by this member's word."""
    del place, address
    return log.status.leader or ""


async def _catch_up(log: Driver) -> None:
    """Pass a barrier; one is refused as soon as a slow disk lets a leader or an etcd miss a beat."""
    async with asyncio.timeout(_CATCH_UP_SEC):
        while True:
            try:
                await log.barrier()
            except NotQuorateError as error:
                print(f"barrier: {error}", file=sys.stderr, flush=True)
                await asyncio.sleep(_AGAIN_SEC)
            else:
                return


async def serve(make: Make, place: Path, addresses: Addresses, asked: Asked) -> None:
    """Take part in the log, and serve requests until standard input ends."""
    identity = load_identity(place / "tls")
    log = make(place, identity, addresses)
    log.start()
    copy = Copy(log)
    following = asyncio.create_task(copy.follow())
    clients, loop = None, asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        answer: object = None
        match line.split():
            case ["work", run, file]:
                clients = Clients(log, copy, identity.node, run, HistoryWriter(Path(file)))
            case ["rest"] if clients is not None:
                await clients.rest()
            case ["sum", run]:
                await _catch_up(log)
                answer = copy.sum(run)
            case _:
                answer = await asked(log, place, addresses[identity.node])
        print(json.dumps(answer), flush=True)
    await log.stop()
    await following


def main(make: Make, asked: Asked = leads) -> None:
    """Run one member."""
    asyncio.run(serve(make, *arguments(), asked))


if __name__ == "__main__":
    main(embedded)
