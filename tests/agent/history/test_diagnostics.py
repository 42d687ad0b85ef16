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
    Diagnostics("b", Calls(b, server), shares_output=True)
    server.start(LOOPBACK, 0)
    try:
        client = streams(a, new_identity("b") if other_key == "server" else b, server.pool.server.port)
        asking = Diagnostics("a", Calls(a, client), shares_output=True)
        with pytest.raises(SynodError, match=error):
            await asking.fetch("journal", {"node": "b", "units": ["no unit"]})
    finally:
        await server.stop()


@pytest.mark.parametrize(
    ("role", "shares_output", "error"),
    [("voter", True, "0 is not a"), ("voter", False, "AcceptFiles=no"), ("satellite", True, "may not read")],
)
async def test_who_gets_the_output_of_a_unit(role: str, error: str, *, shares_output: bool) -> None:
    a, b = new_identity("a"), new_identity("b")
    server = streams(b, a, 1, role)
    Diagnostics("b", Calls(b, server), shares_output=shares_output)
    server.start(LOOPBACK, 0)
    try:
        asking = Diagnostics("a", Calls(a, streams(a, b, server.pool.server.port)), shares_output=True)
        with pytest.raises(SynodError, match=error):
            await asking.fetch_unit_log({"node": "b", "unit": "db.service", "lines": 0})
    finally:
        await server.stop()
