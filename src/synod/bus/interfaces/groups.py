# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Groups. groups/daemon.py describes the request to the group daemon."""

import asyncio
import json
import socket
from typing import Final

from synod.api.async_client import REQUEST_SEC
from synod.base.codec import MalformedError
from synod.base.errors import SynodError, UsageError
from synod.bus.callers import Call
from synod.bus.declarations import method
from synod.bus.service import Interface
from synod.client.errors import from_name
from synod.net.frames import HEADER_BYTES, frame_length
from synod.net.group_frames import group_name_problem

ACTION: Final = "org.synod1.join-group"


class Groups(Interface):
    """Process groups; see synod-groups(7)."""

    NAME = "org.synod1.Groups"

    @method("s group", "h socket")
    async def join(self, call: Call, group: str) -> int:
        """Return the socket of a new member. After an error the caller is no member."""
        if problem := group_name_problem(group):
            raise UsageError(problem)
        await self.service.polkit.require(call, ACTION, {"group": group})
        request = json.dumps({"group": group, "pid": call.pid, "uid": call.uid})
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
            try:
                connection.connect(str(self.service.paths.groups_socket))
                connection.send(f"{request}\n".encode())
                reply = await asyncio.wait_for(_read_reply(connection), REQUEST_SEC)
            except (OSError, MalformedError):
                text = "the group daemon does not answer; see: systemctl status 'synod-groups.*'"
                raise SynodError(text) from None
            if reply:
                raise from_name(reply["error"], reply["text"])
            connection.setblocking(True)
            return connection.detach()


async def _read_reply(connection: socket.socket) -> dict[str, str]:
    """Read exactly one frame, which was written in one piece. Later frames belong to the caller."""
    header = await asyncio.get_running_loop().sock_recv(connection, HEADER_BYTES)
    if len(header) < HEADER_BYTES:
        raise ConnectionResetError
    return dict(json.loads(connection.recv(frame_length(header))[1:]))
