#!/usr/bin/python3
# SPDX-License-Identifier: LGPL-2.1-or-later
"""A replicated counter. ``counter.py N`` adds 1 to it N times, and prints each value until it is ended."""

import asyncio
import sys

from synod.client import Change, Client, Group, errors


async def replicate(group: Group) -> None:
    """Apply the increments of all members. After each change, the oldest member sends its value."""
    value, has_state, prefix = 0, False, b""
    async for event in group:
        if isinstance(event, Change):
            prefix = f"value after {event.member.id} {event.reason}: ".encode()
            value = value if has_state else 0  # a new member counts the increments since this change
            if event.members[0] == group.me:
                has_state = True  # if the oldest member had no state, then nobody has it
                await group.send(prefix + b"%d" % value)
            continue
        if event.data == b"increment":
            value += 1
        elif not has_state and event.data.startswith(prefix):
            value, has_state = value + int(event.data.removeprefix(prefix)), True
        if has_state:
            print(value, flush=True)


async def count(group: Group, times: int) -> None:
    """Send the increments. They take effect when they come back, in the same order everywhere."""
    for _ in range(times):
        await group.send(b"increment")
        await asyncio.sleep(0.1)


async def main(times: int) -> None:
    """Stay a member until this process is ended or excluded."""
    async with Client() as client, client.join_group("counter") as group:
        await asyncio.gather(replicate(group), count(group, times))


try:
    asyncio.run(main(int(sys.argv[1]) if sys.argv[1:] else 0))
except errors.SynodError as error:
    sys.exit(f"counter: {error}")
