# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.log.runtime.etcd_gateway: a request's outcome when the server replies badly, late, or never.

tests/log/etcd tests the gateway against a real etcd.
"""

import asyncio
import contextlib
import json
import socket
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest

from synod.base.usec import USEC_PER_MSEC, Usec
from synod.log.protocol.effects import Ask
from synod.log.protocol.events import Answered, Outcome
from synod.log.runtime import etcd_gateway
from synod.log.runtime.etcd_gateway import Endpoint, Gateway

LOOPBACK = "127.0.0.1"
NOBODY = Endpoint(LOOPBACK, 1)
WAIT_SEC = 10

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Asker:
    """A gateway and what it has said."""

    def __init__(self, *endpoints: Endpoint) -> None:
        self.answers: asyncio.Queue[Answered] = asyncio.Queue()
        self.gateway = Gateway(endpoints, None, self.answers.put_nowait)
        self.call = 0

    async def ask(self, path: str = "kv/txn", timeout_usec: int = 5000) -> Answered:
        self.call += 1
        self.gateway.ask(
            Ask(call=self.call, path=path, body={}, timeout_usec=Usec(timeout_usec * USEC_PER_MSEC))
        )
        answer = await asyncio.wait_for(self.answers.get(), WAIT_SEC)
        assert answer.call == self.call
        return answer


@contextlib.asynccontextmanager
async def server(serve: Serve) -> AsyncIterator[Endpoint]:
    """Listen on loopback and let ``serve`` have each connection."""

    async def serve_safely(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError):
            await serve(reader, writer)
        writer.close()

    listener = await asyncio.start_server(serve_safely, LOOPBACK, 0)
    try:
        yield Endpoint(LOOPBACK, listener.sockets[0].getsockname()[1])
    finally:
        listener.close()


def saying(answer: bytes, *, times: int = 1, questions: list[bytes] | None = None) -> Serve:
    """Answer so many questions with the same bytes, then hang up."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for _ in range(times):
            question = await reader.readuntil(b"\r\n\r\n") + await reader.readexactly(2)
            if questions is not None:
                questions.append(question)
            writer.write(answer)
            await writer.drain()

    return serve


def http(body: object, status: int = 200) -> bytes:
    text = json.dumps(body).encode()
    return b"HTTP/1.1 %d x\r\nContent-Length: %d\r\n\r\n%s" % (status, len(text), text)


async def test_an_answer_is_done_and_the_connection_serves_again() -> None:
    questions: list[bytes] = []
    async with server(saying(http({"revision": "1"}), times=3, questions=questions)) as endpoint:
        asker = Asker(endpoint)
        for _ in range(3):
            answer = await asker.ask()
            assert (answer.status, answer.body) == (Outcome.DONE, {"revision": "1"})
        await asker.gateway.stop()
    assert questions[0].startswith(b"POST /v3/kv/txn HTTP/1.1\r\nHost: 127.0.0.1:")
    assert questions[0].endswith(b"\r\n\r\n{}")


async def test_a_question_that_finds_its_old_connection_closed_is_asked_again() -> None:
    async with server(saying(http({}))) as endpoint:
        asker = Asker(endpoint)
        assert [(await asker.ask()).status for _ in range(3)] == [Outcome.DONE] * 3
        await asker.gateway.stop()


@pytest.mark.parametrize("is_gone", [False, True])
async def test_a_refusal_of_the_second_copy_says_nothing_of_the_first(*, is_gone: bool) -> None:
    answers = iter([http({}), b"", http({"error": "no", "message": "no", "code": 7}, 403)])

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while await reader.readuntil(b"{}") and (answer := next(answers)):
            writer.write(answer)

    async with contextlib.AsyncExitStack() as listening:
        asker = Asker(await listening.enter_async_context(server(serve)))
        await asker.ask()
        if is_gone:
            await listening.aclose()
        assert (await asker.ask()).status is Outcome.UNKNOWN
        await asker.gateway.stop()


async def test_where_nobody_listens_nothing_was_asked() -> None:
    answer = await Asker(NOBODY).ask()
    assert answer.status is Outcome.REFUSED
    assert answer.body["message"] == "127.0.0.1 port 1: connection refused"


async def test_the_next_member_is_asked_and_stays_the_one() -> None:
    async with server(saying(http({}), times=2)) as endpoint:
        asker = Asker(NOBODY, endpoint)
        assert (await asker.ask()).status is Outcome.DONE
        assert asker.gateway._endpoints == [endpoint, NOBODY]
        await asker.gateway.stop()


@pytest.mark.parametrize(
    "answer",
    [
        b"",
        b"HTTP/1.1 200 OK\r\nContent-Le",
        b"SSH-2.0-OpenSSH\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{",
        b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        http("text"),
        http({"revision": "1"}, 500),
        b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{",
        b"x" * 100_000 + b"\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 99999999999\r\n\r\n",
    ],
)
async def test_what_is_not_understood_leaves_the_outcome_open(answer: bytes) -> None:
    async with server(saying(answer)) as endpoint:
        asker = Asker(endpoint)
        said = await asker.ask()
        assert said.status is Outcome.UNKNOWN
        assert said.body["message"]
        await asker.gateway.stop()


async def test_silence_leaves_the_outcome_open() -> None:
    async with server(saying(b"")) as endpoint:

        async def keep_silent(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
            await reader.read()

        async with server(keep_silent) as silent:
            asker = Asker(silent, endpoint)
            answer = await asker.ask(timeout_usec=100)
            assert (answer.status, answer.body["message"]) == (Outcome.UNKNOWN, "no answer in time")
            assert asker.gateway._endpoints[0] == endpoint
            await asker.gateway.stop()


async def test_who_does_not_answer_one_question_is_waited_for_by_none() -> None:
    async def keep_silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(chunked(b'{"result":{}}\n'))  # a watch that has begun
        await reader.read()

    async def hang(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
        await reader.read()

    async with server(keep_silent) as silent, server(hang) as other:
        asker = Asker(silent, other)
        assert (await asker.ask("watch")).status is Outcome.DONE
        asker.gateway._avoid(silent, "no answer in time")
        end = await asyncio.wait_for(asker.answers.get(), WAIT_SEC)
        assert (end.status, end.body["message"]) == (Outcome.UNKNOWN, "the server closed the connection")
        await asker.gateway.stop()


@pytest.mark.parametrize(("term", "outcome"), [("7", Outcome.UNKNOWN), ("8", Outcome.DONE)])
async def test_what_went_to_a_lost_leader_is_asked_of_the_next(term: str, outcome: Outcome) -> None:
    terms, swallowed = iter(["7", None, term, term]), asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"{}")
        if (now := next(terms)) is None:
            swallowed.set()
            await reader.read()
        else:
            writer.write(http({"header": {"raft_term": now}}))

    async with server(serve) as endpoint:
        asker = Asker(endpoint)
        await asker.ask()
        asker.gateway.ask(Ask(call=0, path="kv/txn", body={}, timeout_usec=Usec(3000 * USEC_PER_MSEC)))
        await asyncio.wait_for(swallowed.wait(), WAIT_SEC)
        await asker.ask()
        answer = await asyncio.wait_for(asker.answers.get(), WAIT_SEC)
        assert (answer.call, answer.status) == (0, outcome)
        await asker.gateway.stop()


async def test_a_machine_that_does_not_answer_at_all_costs_no_second() -> None:
    with contextlib.ExitStack() as stack:
        dead, *callers = (stack.enter_context(socket.socket()) for _ in range(4))
        dead.bind((LOOPBACK, 0))
        dead.listen(0)
        for caller in callers:  # there is no room for a further connection, and the kernel refuses none
            caller.setblocking(False)
            caller.connect_ex(dead.getsockname())
        async with server(saying(http({}), times=2)) as endpoint:
            silent = Endpoint(*dead.getsockname())
            asker = Asker(silent, endpoint)
            timeout_usec = etcd_gateway.CONNECT_USEC // USEC_PER_MSEC // 2
            assert (await asker.ask(timeout_usec=timeout_usec)).status is Outcome.DONE
            assert asker.gateway._endpoints == [endpoint, silent]
            await asker.gateway.stop()


async def test_a_member_without_a_leader_is_left_for_the_next() -> None:
    error = http({"error": "etcdserver: no leader", "message": "etcdserver: no leader", "code": 14}, 503)
    async with server(saying(error)) as cut_off, server(saying(http({}))) as endpoint:
        asker = Asker(cut_off, endpoint)
        assert [(await asker.ask()).status for _ in range(2)] == [Outcome.UNKNOWN, Outcome.DONE]
        await asker.gateway.stop()


async def test_the_silent_are_asked_last() -> None:
    error = http({"error": "etcdserver: no leader", "message": "etcdserver: no leader", "code": 14}, 503)
    async with server(saying(error)) as one, server(saying(error)) as other:
        asker = Asker(NOBODY, one, other)
        for expected in ([other, one, NOBODY], [one, other, NOBODY]):
            assert (await asker.ask()).status is Outcome.UNKNOWN
            assert asker.gateway._endpoints == expected
        await asker.gateway.stop()


async def test_who_was_silent_once_is_asked_again_if_the_others_are_of_no_use() -> None:
    error = http({"error": "etcdserver: no leader", "message": "etcdserver: no leader", "code": 14}, 503)
    answers = iter([b"", http({})])

    async def come_back(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await saying(next(answers))(reader, writer)

    async with server(come_back) as restarted, server(saying(error)) as cut_off:
        asker = Asker(restarted, cut_off)
        async with asyncio.timeout(WAIT_SEC):
            while (answer := await asker.ask()).status is not Outcome.DONE:
                assert answer.status is Outcome.UNKNOWN
                await asyncio.sleep(0.1)
        await asker.gateway.stop()


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (3, Outcome.REFUSED),
        (11, Outcome.REFUSED),
        (8, Outcome.UNKNOWN),
        (4, Outcome.UNKNOWN),
        (13, Outcome.UNKNOWN),
        (14, Outcome.UNKNOWN),
        ("3", Outcome.UNKNOWN),
        (None, Outcome.UNKNOWN),
    ],
)
async def test_errors_are_definite_only_where_etcd_has_done_nothing(code: object, expected: Outcome) -> None:
    error = {"error": "etcdserver: no", "message": "etcdserver: no", "code": code}
    async with server(saying(http(error, 400))) as endpoint:
        asker = Asker(endpoint)
        answer = await asker.ask()
        assert (answer.status, answer.body["message"]) == (expected, "etcdserver: no")
        await asker.gateway.stop()


def chunked(*parts: bytes) -> bytes:
    body = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in parts)
    return b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + body


async def test_a_watch_yields_lines_wherever_the_chunks_end() -> None:
    async with server(
        saying(chunked(b'{"result":{"a', b'":1}}\n{"result":{"a":2}}\n', b'{"result"'))
    ) as endpoint:
        asker = Asker(endpoint)
        first = await asker.ask("watch")
        second, end = [await asyncio.wait_for(asker.answers.get(), WAIT_SEC) for _ in range(2)]
        assert [first.body, second.body] == [{"a": 1}, {"a": 2}]
        assert [first.status, second.status, end.status] == [Outcome.DONE, Outcome.DONE, Outcome.UNKNOWN]
        await asker.gateway.stop()


async def test_an_error_ends_a_watch() -> None:
    line = b'{"error":{"grpc_code":14,"message":"etcdserver: no leader"}}\n'
    async with server(saying(chunked(line))) as endpoint:
        asker = Asker(endpoint)
        answer = await asker.ask("watch")
        assert (answer.status, answer.body["message"]) == (Outcome.UNKNOWN, "etcdserver: no leader")
        await asker.gateway.stop()
        assert asker.answers.empty()


async def test_the_next_watch_ends_the_one_before() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(chunked(b'{"result":{}}\n'))
        await reader.read()
        gone.put_nowait(None)

    gone: asyncio.Queue[None] = asyncio.Queue()
    async with server(serve) as endpoint:
        asker = Asker(endpoint)
        for _ in range(3):
            assert (await asker.ask("watch")).status is Outcome.DONE
        for _ in range(2):
            await asyncio.wait_for(gone.get(), WAIT_SEC)
        assert asker.answers.empty()
        await asker.gateway.stop()


async def test_a_line_without_an_end_is_not_read_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(etcd_gateway, "ANSWER_BYTES_MAX", 100)
    async with server(saying(chunked(*[b"x" * 60] * 4))) as endpoint:
        asker = Asker(endpoint)
        answer = await asker.ask("watch")
        assert answer.status is Outcome.UNKNOWN
        assert "more than 100 bytes" in str(answer.body["message"])
        await asker.gateway.stop()
