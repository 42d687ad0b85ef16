# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records in the log who has asked for a change, and whether the request has failed (synod-history(7)).

A record follows its request, and never delays or prevents it. A start or a stop needs no record, because
SetDesired has the user.
"""

import contextlib
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.agent.local.control_socket import Client, Json
from synod.agent.member.runtime import RunningMember
from synod.engine.protocol.requests import Commit
from synod.model.commands import RecordRequest

RECORDED: Final[dict[str, tuple[str, ...]]] = {
    "restart": ("restart", "unit"),
    "move": ("move", "unit", "node"),
    "adopt": ("adopt", "unit", "node"),
    "reset-failed": ("reset-failed", "units"),
    "acknowledge": ("acknowledge", "ids"),
    "set-files": ("change the files", "files"),
    "set-attribute": ("set-attribute", "node", "name", "value"),
    "set-property": ("set-property", "name", "value"),
    "set-parent": ("set-parent", "nodes", "parent"),
    "set-role": ("set-role", "node", "role"),
    "revoke-token": ("revoke-token", "id"),
    "ticket": ("ticket", "verb", "ticket", "site"),
    "force-ticket": ("ticket --force", "verb", "ticket", "site"),
    **{f"{verb}-ticket": (f"ticket {verb}", "ticket") for verb in ("create", "set", "delete")},
    **{f"site-{verb}": (f"site {verb}", "site") for verb in ("init", "token", "join", "leave", "remove")},
    **{verb: (verb, "node") for verb in ("drain", "undrain", "fence", "confirm-off", "remove")},
    **{verb: (verb,) for verb in ("pause", "resume", "poweroff", "token", "rotate-keys")},
}
"""For each method, the beginning of its text, and the parameters that follow. None of them is secret."""
_NO_LOGIN: Final = 0xFFFFFFFF


def user_of(client: Client, params: Mapping[str, Json]) -> str:
    """Return who has sent a request. For root that is the login user, who is unchanged by sudo(8).

    A user that is not in /etc/passwd is a number, because a name service could block the agent.
    """
    pid, uid = client.credentials() or (0, 0)
    if client.is_restricted:
        given = params.get("uid")
        uid = given if isinstance(given, int) else uid
    else:
        with contextlib.suppress(OSError, ValueError):
            login = int(Path(f"/proc/{pid}/loginuid").read_text())
            uid = uid if login == _NO_LOGIN else login
    with contextlib.suppress(OSError):
        for line in Path("/etc/passwd").read_text(errors="replace").splitlines():
            if line.split(":")[2:3] == [str(uid)]:
                return line.partition(":")[0]
    return str(uid)


def record(member: RunningMember, client: Client, method: str, params: Mapping[str, Json]) -> None:
    """Record a request of RECORDED by ``params["user"]``, unless it has failed or has --runtime."""
    if client.failure or params.get("runtime"):
        return
    verb, *names = RECORDED[method]
    words = [verb]
    for value in filter(None, map(params.get, names)):
        words += map(str, value if isinstance(value, list | dict) else [value])
    subject = next((str(params[key]) for key in ("unit", "ticket", "node") if key in names), "")
    command = RecordRequest(
        node=member.membership.node,
        user=str(params["user"]),
        verb=method,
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
