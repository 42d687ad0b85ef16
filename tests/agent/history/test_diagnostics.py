# SPDX-License-Identifier: LGPL-2.1-or-later
"""Who may call a member over TLS, and who may read its journal."""

import pytest

from synod.agent.history.diagnostics import Diagnostics
from synod.agent.member.calls import Calls
from synod.agent.member.membership import Member
from synod.agent.member.streams import Streams
from synod.base.errors import SynodError
from synod.model.commands import RequestedRole
from synod.net.authority import fingerprint
from synod.net.keys import TlsIdentity
from tests.net.conftest import LOOPBACK, new_identity


def streams(own: TlsIdentity, peer: TlsIdentity, port: int, role: str = "voter") -> Streams:
    key = fingerprint(peer.certificate_pem)
    member = Member(name=peer.node, address=LOOPBACK, port=port, fingerprint=key, role=RequestedRole(role))
    return Streams(own, (member,), None, lambda _: None, lambda: False)


@pytest.mark.parametrize(
    ("role", "other_key", "error"),
    [
        ("voter", "", "'b' reports: 'units' is not a list of unit names"),
        ("satellite", "", "may not read other journals"),
        ("witness", "", "may not read other journals"),
        ("voter", "client", "does not answer"),
        ("voter", "server", "does not answer"),
    ],
)
async def test_only_a_member_that_administers_gets_as_far_as_its_arguments(
    role: str, other_key: str, error: str
) -> None:
    a, b = new_identity("a"), new_identity("b")
    server = streams(b, new_identity("a") if other_key == "client" else a, 1, role)
    Diagnostics("b", Calls(b, server))
    server.start(LOOPBACK, 0)
    try:
        client = streams(a, new_identity("b") if other_key == "server" else b, server.pool.server.port)
        with pytest.raises(SynodError, match=error):
            await Diagnostics("a", Calls(a, client)).fetch("journal", {"node": "b", "units": ["no unit"]})
    finally:
        await server.stop()
