# SPDX-License-Identifier: LGPL-2.1-or-later
"""Serves the connections of other sites, and of clusters that want to join.

Until a client has proved that it speaks for a site, its connection stays within the limits that
net/server.py has for strangers, and it can send only two small frames.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

from synod.agent.sites.calls import CALL_SEC
from synod.agent.sites.directory import Directory
from synod.agent.sites.links import LinkPool
from synod.agent.sites.wire import (
    ENCODING,
    MESSAGE_BYTES_MAX,
    OPEN_SEC,
    Application,
    Call,
    LinkReply,
    OpenCall,
    OpenLink,
    Result,
)
from synod.base.codec import MalformedError
from synod.base.errors import IndefiniteError, PeerError, RefusedError, SynodError
from synod.loop.tasks import spawn
from synod.net.channel import FAILURES, Channel
from synod.net.join import Greeting

CALLS_MAX: Final = 8
"""The most calls of other sites at a time. Each may buffer a whole message."""

Method = Callable[[str, bytes], Awaitable[bytes]]
"""Gets the calling site and the payload. Returns the result's payload, or raises SynodError."""

_logger = logging.getLogger(__name__)


class LocalSite(Protocol):
    """What the server needs from this node."""

    methods: dict[str, Method]

    def greeting(self) -> Greeting:
        """Return the greeting, with a proof only if this node can serve a call now."""

    def leader(self) -> tuple[str, ...]:
        """Return the endpoints of this cluster's leader; none without a quorum."""

    async def admit(self, application: Application) -> bytes:
        """Add a site, and return the encoded registry. Raises SynodError."""

    def refused(self, address: str, reason: str) -> None:
        """Count and log a refusal."""


class SiteServer:
    """The handler of ``synod-site/1`` on the agent's port."""

    def __init__(self, directory: Directory, links: LinkPool, local: LocalSite) -> None:
        self._directory = directory
        self._links = links
        self._local = local
        self._calls: list[asyncio.Task[None]] = []

    def stop(self) -> None:
        """Cancel the calls in progress."""
        for task in self._calls:
            task.cancel()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve a connection, or pass it on as soon as it is authenticated."""
        if writer.is_closing():
            return
        channel, is_passed_on = Channel(reader, writer, ENCODING), False
        try:
            is_passed_on = await self._open(channel)
        except (PeerError, MalformedError) as error:
            self._local.refused(channel.address, str(error))
        except (OSError, EOFError):
            pass  # clients abandon the connections that they no longer need
        finally:
            if not is_passed_on:
                channel.close()

    async def _open(self, channel: Channel) -> bool:
        first = await asyncio.wait_for(channel.receive(object), OPEN_SEC)
        if isinstance(first, OpenCall) and not channel.certificate:
            await self._serve_join(channel)
            return False
        site = self._directory.site_of(channel.certificate)
        if isinstance(first, OpenLink):
            if self._links.accept(site, first, channel):
                return True
            # Refer unlisted nodes too: each site's registry may be too old to list the other's leader.
            await asyncio.wait_for(channel.send_last(LinkReply(leader=self._local.leader())), OPEN_SEC)
            return False
        if not isinstance(first, OpenCall) or not self._directory.may_speak(site, channel.certificate):
            raise PeerError(f"the client may not speak for the site '{site}'")
        if len(self._calls) >= CALLS_MAX:
            raise PeerError("too many calls of other sites are in progress")
        self._calls.append(task := spawn(self._serve_call(site, channel)))
        task.add_done_callback(self._calls.remove)
        return True

    async def _serve_join(self, channel: Channel) -> None:
        channel.send(self._local.greeting())
        request = await asyncio.wait_for(channel.receive(Call), OPEN_SEC)
        result = await _result(self._local.admit(ENCODING.decode(Application, request.payload)))
        if result.status:
            self._local.refused(channel.address, result.text)
        await asyncio.wait_for(channel.send_last(result), OPEN_SEC)

    async def _serve_call(self, site: str, channel: Channel) -> None:
        with contextlib.closing(channel), contextlib.suppress(*FAILURES, SynodError):
            async with asyncio.timeout(CALL_SEC):
                channel.send(self._local.greeting())
                request = await channel.receive(Call, MESSAGE_BYTES_MAX)
                await channel.send_last(await _result(self._run(site, request)))

    async def _run(self, site: str, request: Call) -> bytes:
        if request.method not in self._local.methods:
            raise RefusedError(f"the other site does not know '{request.method:.80}'; upgrade it")
        return await self._local.methods[request.method](site, request.payload)


async def _result(work: Awaitable[bytes]) -> Result:
    try:
        return Result(payload=await work)
    except SynodError as error:
        return Result(status=int(error.exit_status), text=str(error))
    except Exception:  # another site's request must not end the agent
        _logger.exception("Internal error in a request of another site")
        return Result(status=int(IndefiniteError.exit_status), text="internal error at the other site")
