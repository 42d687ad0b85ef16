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

from synod.base.codec import Codec, MalformedError
from synod.base.errors import PeerError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC
from synod.net.frames import encode_frame
from synod.net.join import JOIN_KIND, read_frame
from synod.net.keys import TlsIdentity
from synod.net.settings import DIAL_USEC, USER_TIMEOUT_USEC
from synod.net.sockets import connect, plain_address
from synod.net.tls import ALPN_INQUIRY, SERVER_NAME, client_context, peer_of

REPORT_BYTES_MAX: Final = 256 << 10
"""Enough for the addresses of a few thousand members."""
_FAILURES: Final = (OSError, EOFError, MalformedError, PeerError)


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
    fingerprint: str
    address: str


REPORTS: Final = Codec({1: Report}, max_bytes=REPORT_BYTES_MAX, max_items=8192)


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
        with contextlib.suppress(*_FAILURES):
            async with asyncio.timeout(DIAL_USEC / USEC_PER_SEC):
                connection = await connect(address, port, USER_TIMEOUT_USEC)
                reader, writer = await asyncio.open_connection(
                    sock=connection, ssl=self._context, server_hostname=SERVER_NAME
                )
                try:
                    party = self._identify(writer)
                    self._send(party, writer)
                    return party, await self._receive(party, reader)
                finally:
                    writer.transport.abort()
        return None

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer one inquiry. A client without a certificate gets nothing."""
        with contextlib.suppress(*_FAILURES):
            try:
                async with asyncio.timeout(DIAL_USEC / USEC_PER_SEC):
                    party = self._identify(writer)
                    await self._receive(party, reader)
                    self._send(party, writer)
                    await reader.read(1)  # the client disconnects when it has the report
            finally:
                writer.transport.abort()

    def _identify(self, writer: asyncio.StreamWriter) -> Party:
        stream, source = writer.get_extra_info("ssl_object"), writer.get_extra_info("peername")
        if stream is None or source is None:
            raise ConnectionResetError
        node, fingerprint = peer_of(stream, self._authority_pem)
        return Party(node=node, fingerprint=fingerprint, address=plain_address(source[0]))

    def _send(self, party: Party, writer: asyncio.StreamWriter) -> None:
        writer.write(encode_frame(JOIN_KIND, REPORTS.encode(self._report(party))))

    async def _receive(self, party: Party, reader: asyncio.StreamReader) -> Report:
        report = REPORTS.decode(await read_frame(reader, REPORT_BYTES_MAX + 1))
        assert isinstance(report, Report)  # the codec has no other type
        self._heard(party, report)
        return report
