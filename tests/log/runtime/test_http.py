# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.log.runtime.http: h11 accepts only ASCII in header fields, but a host name need not be ASCII."""

import socket

from synod.log.runtime.http import HttpConnection


async def test_an_international_host_name_is_sent_in_its_ascii_form() -> None:
    ours, server = socket.socketpair()
    with server:
        server.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
        connection = await HttpConnection.open(ours, "büro.example", 2379, None, fields={}, bytes_max=100)
        try:
            assert (await connection.ask("/v3/kv/range", b"{}")).body == b"{}"
        finally:
            connection.close()
        assert b"Host: xn--bro-hoa.example:2379\r\n" in server.recv(1000)
