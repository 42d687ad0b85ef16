# SPDX-License-Identifier: LGPL-2.1-or-later
"""Inquiries: two nodes exchange a report about themselves, without a stream and without a quorum.

An inquiry is a TLS connection with the protocol ``synod-inquiry/1`` and one frame in each direction. Both
ends need a certificate of the cluster's authority, but need not be members or at their recorded addresses.
So an inquiry works where a stream is refused: after a change of address (discovery.py), and between two
generations of a cluster (agent/recovery/). The receiver decides how far it trusts a report.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from synod.base.codec import Codec
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.net.channel import FAILURES, Channel, Encoding
from synod.net.keys import TlsIdentity
from synod.net.settings import DIAL_USEC, USER_TIMEOUT_USEC
from synod.net.sockets import connect
from synod.net.tls import ALPN_INQUIRY, client_context, peer_of

REPORT_BYTES_MAX: Final = 256 << 10
"""Enough for the addresses of a few thousand members."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hint:
    """An address that a node has, or has asked for."""

    node: NodeName
    address: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Report:
    """The sender's state. A receiver that is not a member gets only the first two fields."""

    generation: int
    is_quorate: bool
    process: bytes = b""
    """The id of the sender's process; see net/links/hello.py."""
    address: str = ""
    address_serial: int = 0
    new_address: str = ""
    """The address to which the sender wants to change, if any."""
    last_term: int = 0
    last_index: int = 0
    """With ``last_term``, the newest entry of the sender's embedded log."""
    may_run_exclusive: bool = False
    connected_process: bytes = b""
    """The process that has a stream to the sender under the receiver's name, if any."""
    seen_address: str = ""
    """The receiver's address on this connection."""
    hints: tuple[Hint, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Party:
    """The other end of an inquiry: the name and the key of its certificate, and its address."""

    node: NodeName
    fingerprints: tuple[str, ...]
    address: str


REPORTS: Final = Codec({1: Report}, max_bytes=REPORT_BYTES_MAX, max_items=8192)
_ENCODING: Final = Encoding(sent=REPORTS, received=REPORTS, frame_bytes_max=REPORT_BYTES_MAX + 1)


class Inquiries:
    """The client and the server of the inquiry protocol."""

    def __init__(
        self,
        identity: TlsIdentity,
        report: Callable[[Party], Report],
        heard: Callable[[Party, Report], None],
    ) -> None:
        """``report`` returns this node's report for a party. ``heard`` gets every report that arrives."""
        self._authority_pem = identity.authority_pem
        self._context = client_context(identity, ALPN_INQUIRY)
        self._report = report
        self._heard = heard

    async def ask(self, address: str, port: int) -> tuple[Party, Report] | None:
        """Exchange reports with the node at an address; None if no node of this cluster answers in 2 s."""
        with contextlib.suppress(*FAILURES):
            async with asyncio.timeout(DIAL_USEC / USEC_PER_SEC):
                connection = await connect(address, port, USER_TIMEOUT_USEC)
                with contextlib.closing(await Channel.open(connection, self._context, _ENCODING)) as channel:
                    party = self._identify(channel)
                    channel.send(self._report(party))
                    report = await channel.receive(Report)
                    self._heard(party, report)
                    return party, report
        return None

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one inquiry. A client without a certificate gets nothing."""
        channel = Channel(reader, writer, _ENCODING)
        with contextlib.closing(channel), contextlib.suppress(*FAILURES):
            async with asyncio.timeout(DIAL_USEC / USEC_PER_SEC):
                party = self._identify(channel)
                self._heard(party, await channel.receive(Report))
                await channel.send_last(self._report(party))

    def _identify(self, channel: Channel) -> Party:
        node, fingerprints = peer_of(channel.certificate, self._authority_pem)
        return Party(node=node, fingerprints=fingerprints, address=channel.address)
