# SPDX-License-Identifier: LGPL-2.1-or-later
"""The quorum and the members, and jobs, from org.synod1.Manager."""

import asyncio
from dataclasses import dataclass
from typing import Any, Final

from synod.base.errors import IndefiniteError, SynodError, TimedOutError
from synod.client.connection import DAEMON, NAME, PROPERTIES, BusConnection
from synod.host.systemd.shim import Message

MANAGER: Final = "org.synod1.Manager"
_RULES: Final = (
    f"type='signal',sender='{NAME}',interface='{MANAGER}',member='JobRemoved'",
    f"type='signal',sender='{DAEMON}',member='NameOwnerChanged',arg0='{NAME}',arg2=''",
)
_FAILURES: Final = {"failed": SynodError, "timeout": TimedOutError}


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The cluster as this node sees it; see the manager's properties in org.synod1(5)."""

    state: str
    cluster: str
    node: str
    is_quorate: bool
    leader: str
    members: tuple[str, ...]
    voters: tuple[str, ...]


async def read_status(connection: BusConnection) -> Status:
    """Return the status. Raises NoAgentError only if the service is absent; ``state`` covers the agent."""
    (found,) = await connection.call(PROPERTIES, "GetAll", "s", [MANAGER])
    return Status(
        state=found["State"],
        cluster=found["ClusterName"],
        node=found["NodeName"],
        leader=found["Leader"],
        is_quorate=found["Quorate"],
        members=tuple(found["Members"]),
        voters=tuple(found["Voters"]),
    )


async def run_job(connection: BusConnection, member: str, *names: str, is_interactive: bool) -> str:
    """Call a method that returns a job, and return the job's final text. Raises SynodError unless done."""
    signals: asyncio.Queue[Message | None] = asyncio.Queue()

    def disconnected(_: Any) -> None:
        signals.put_nowait(None)

    for rule in _RULES:
        await connection.subscribe(rule)
    connection.handlers.append(signals.put_nowait)
    connection.transport.ended.add_done_callback(disconnected)
    try:
        (job,) = await connection.call(
            MANAGER, member, "s" * len(names), names, is_interactive=is_interactive, timeout_sec=None
        )
        while (signal := await signals.get()) is not None:
            if signal.destination:
                continue  # any user can send such a signal; the match rules check only broadcasts
            if (signal.sender, signal.body[:1], signal.body[2:]) == (DAEMON, [NAME], [""]):
                break
            if (signal.interface, signal.member) == (MANAGER, "JobRemoved") and signal.body[1] == job:
                result, text = signal.body[3:]
                if result != "done":
                    raise _FAILURES.get(result, IndefiniteError)(text)
                return str(text)
        raise IndefiniteError(f"the connection to {NAME} has ended; {member} may still take effect")
    finally:
        connection.handlers.remove(signals.put_nowait)
        connection.transport.ended.remove_done_callback(disconnected)
