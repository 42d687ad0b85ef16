# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs on a node: a member that sends all the time, and prints its history as lines of JSON.

It stops sending at SIGUSR1. A line is written before its message is sent, and survives a power loss because
standard output is a file outside the node.
"""

import asyncio
import itertools
import json
import signal
import sys
import time

from synod.client import Client, Group, Member, Message, errors


def name_of(member: Member) -> str:
    return f"{member.node}.{member.id}"


def record(*fields: object) -> None:
    print(json.dumps(fields), flush=True)


async def send(group: Group) -> None:
    for number in itertools.count():
        record("send", time.time_ns())
        await group.send(f"{name_of(group.me)}/{number}".encode())
        await asyncio.sleep(0.02)


async def main() -> None:
    async with Client() as client, client.join_group(sys.argv[1]) as group:
        record("name", name_of(group.me), group.me.pid)
        sending = asyncio.ensure_future(send(group))
        sending.add_done_callback(lambda _: record("silent"))
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, sending.cancel)
        async for event in group:
            if isinstance(event, Message):
                record("message", event.data.decode(), time.time_ns())
            else:
                record("change", name_of(event.member), event.reason, list(map(name_of, event.members)))


try:
    asyncio.run(main())
except errors.SynodError as error:
    sys.exit(str(error))
