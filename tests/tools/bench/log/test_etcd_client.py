# SPDX-License-Identifier: LGPL-2.1-or-later
"""The benchmark's client for etcd: its requests, and how it distinguishes success from failure."""

import asyncio

import pytest

from bench.log.etcd_client import CallError, EtcdClient

ANSWER = bytes.fromhex("000005 00 00 00000001 0000000000")  # DATA with an empty message on stream 1
REFUSAL = bytes.fromhex("000001 01 05 00000003 88")  # HEADERS that end stream 3


class Server(asyncio.Protocol):
    """Keeps what comes."""

    def __init__(self) -> None:
        self.received = b""
        self.has_all = asyncio.Event()
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.received += data
        if b"\x12\x013" in self.received:
            self.has_all.set()


async def test_a_call_succeeds_by_a_message_and_fails_by_headers_alone():
    loop, server = asyncio.get_running_loop(), Server()
    listener = await loop.create_server(lambda: server, "127.0.0.1", 0)
    async with asyncio.timeout(10):
        _, client = await loop.create_connection(EtcdClient, *listener.sockets[0].getsockname())
        one, two, three = (asyncio.ensure_future(client.put(b"key", value)) for value in (b"1", b"2", b"3"))
        await server.has_all.wait()
        assert server.received.startswith(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        assert server.received.count(b"/etcdserverpb.KV/Put") == 1, "named by its index afterwards"
        assert b"\0\0\0\0\x08\x0a\x03key\x12\x011" in server.received
        server.transport.write(ANSWER[:4])
        server.transport.write(ANSWER[4:] + REFUSAL)
        await one
        with pytest.raises(CallError, match="refused"):
            await two
        server.transport.close()
        with pytest.raises(CallError, match="gone"):
            await three
    listener.close()
