# SPDX-License-Identifier: LGPL-2.1-or-later
"""One member of a log that is kept in etcd, with clients; arguments and requests are those of member.py.

It tries the etcd server on its own host first.
"""

import asyncio
from pathlib import Path

from bench.log import etcd_proposer
from faults.log.member import Addresses, main
from logdriver.driver import Driver
from logdriver.etcd import EtcdExecutor, open_log
from synod.log.runtime.etcd_gateway import Endpoint
from synod.net.keys import TlsIdentity

_PREFIX = "/faults"


def through_etcd(place: Path, identity: TlsIdentity, addresses: Addresses) -> Driver:
    """Open the log in etcd."""
    near = sorted(addresses, key=lambda name: name != identity.node)
    endpoints = [Endpoint(addresses[name], etcd_proposer.PORT) for name in near]
    executor = EtcdExecutor(endpoints, etcd_proposer.context(place / "tls"))
    return open_log(executor, identity.node, _PREFIX, is_new=True)


async def role(log: Driver, place: Path, address: str) -> str:
    """Return the part of this machine's etcd, nothing as long as the log cannot be used."""
    if not log.status.is_quorate:
        return ""
    return await asyncio.to_thread(etcd_proposer.role, address, place / "tls")


if __name__ == "__main__":
    main(through_etcd, role)
