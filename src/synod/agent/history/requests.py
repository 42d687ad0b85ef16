# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records in the log who has asked for a change, and whether the request has failed (synod-history(7)).

A record follows its request, and never delays or prevents it. api/methods.py has the texts.
"""

import contextlib
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.agent.local.control_socket import Client
from synod.agent.member.runtime import RunningMember
from synod.api.methods import Method, ReplyT
from synod.api.validation import ParamsT
from synod.engine.protocol.requests import Commit
from synod.host.string_paths import read_bytes
from synod.model.commands import RecordRequest

_NO_LOGIN: Final = 0xFFFFFFFF


def user_of(client: Client, named_uid: object) -> str:
    """Return who has sent a request. For root that is the login user, who is unchanged by sudo(8).

    ``named_uid`` is the caller of synod-bus.service, and counts only on the restricted socket.
    A user that is not in /etc/passwd is a number, because a name service could block the agent.
    """
    pid, uid = client.credentials() or (0, 0)
    if client.is_restricted:
        uid = named_uid if isinstance(named_uid, int) else uid
    else:
        with contextlib.suppress(OSError, ValueError):
            login = int(read_bytes(f"/proc/{pid}/loginuid"))
            uid = uid if login == _NO_LOGIN else login
    with contextlib.suppress(OSError):
        for line in Path("/etc/passwd").read_text(errors="replace").splitlines():
            if line.split(":")[2:3] == [str(uid)]:
                return line.partition(":")[0]
    return str(uid)


def record(
    member: RunningMember, client: Client, user: str, method: Method[ParamsT, ReplyT], params: ParamsT
) -> None:
    """Record a request, unless it has failed already or has --runtime."""
    if client.failure or params.get("runtime"):
        return
    words: list[str] = []
    for word in method.record.split():
        if value := params.get(word.strip("{}")) if word.startswith("{") else word:
            words += map(str, value if isinstance(value, list | dict) else [value])
    if params.get("force"):
        words.append("--force")
    subject = next((str(params[key]) for key in ("unit", "ticket", "node") if key in params), "")
    command = RecordRequest(
        node=member.membership.node,
        user=user,
        verb=method.name,
        subject=subject,
        text=_short(" ".join(words)),
    )
    member.run_until_stopped(_commit(member, client, command))


async def _commit(member: RunningMember, client: Client, command: RecordRequest) -> None:
    await member.ask(Commit(command=command))
    await client.wait_closed()
    if client.failure:
        await member.ask(Commit(command=replace(command, failure=_short(client.failure))))


def _short(text: str) -> str:
    return text[:300].encode(errors="replace").decode()
