# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs on a node: ``client.py MODE BYTES`` is a member through synod.client. cpg_client.c is its twin.

It prints ``members COUNT USEC`` at each change. Once there are three members, it prints ``rate NUMBER`` for
the messages that it has received in each second. The mode ``send`` sends at full speed, ``ping`` sends a
message whenever the last has come back, and ``listen`` sends nothing.
"""

import asyncio
import sys
import time

from synod.client import Change, Client, Group

MEMBERS = 3


class Member:
    """Counts the messages of a group."""

    def __init__(self, group: Group, mode: str, data: bytes) -> None:
        self._group, self._mode, self._data = group, mode, data
        self._count = 0
        self._is_complete = asyncio.Event()

    async def receive(self) -> None:
        """Take each event from the library."""
        async for event in self._group:
            if isinstance(event, Change):
                print("members", len(event.members), time.time_ns() // 1000, flush=True)
                if len(event.members) == MEMBERS:
                    self._is_complete.set()
            else:
                self._count += 1
                if self._mode == "ping":
                    await self._group.send(self._data)

    async def send(self) -> None:
        """Pass each message to the library in a call of its own."""
        await self._is_complete.wait()
        if self._mode == "ping":
            await self._group.send(self._data)
        while self._mode == "send":
            await self._group.send(self._data)

    async def report(self) -> None:
        """Print the rates."""
        await self._is_complete.wait()
        while True:
            self._count, begin = 0, time.monotonic()
            await asyncio.sleep(1)
            print("rate", round(self._count / (time.monotonic() - begin)), flush=True)


async def main(mode: str, size: str) -> None:
    """Run until the process is killed."""
    async with Client() as client, client.join_group("bench") as group:
        member = Member(group, mode, bytes(int(size)))
        await asyncio.gather(member.receive(), member.send(), member.report())


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
