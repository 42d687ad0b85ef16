# SPDX-License-Identifier: LGPL-2.1-or-later
"""A worker that runs on every node, and works only while it is the elected leader; see synod-lock(7)."""

import asyncio
import socket
import sys

from synod.client import Client
from synod.client.errors import NoAgentError, SynodError

ELECTION = "example/worker"


async def work(token: int) -> None:
    """Do the leader's work. Send the token with each write, so that a store can reject a former leader."""
    while True:
        print(f"working with token {token}", flush=True)
        await asyncio.sleep(1)


async def lead(client: Client) -> None:
    """Wait for the leadership, and work until it is lost."""
    with await client.campaign(ELECTION, socket.gethostname()) as leadership:
        async with asyncio.TaskGroup() as tasks:  # the work has ended before the lock is released
            working = tasks.create_task(work(leadership.token))
            await leadership.lost()
            working.cancel()


async def report(client: Client) -> None:
    """Print each change of the leader. An observer need not be a candidate."""
    async for leader in client.observe(ELECTION):
        print(f"the leader is {leader.value if leader else 'nobody'}", flush=True)


async def main() -> None:
    """Stand for election again after each loss."""
    async with Client() as client, asyncio.TaskGroup() as tasks:
        tasks.create_task(report(client))
        while True:
            try:
                await lead(client)
            except NoAgentError:  # the agent is restarting
                await asyncio.sleep(1)


try:
    asyncio.run(main())
except* SynodError as failures:  # for example, this node has left the cluster
    reason = failures.exceptions[0]
sys.exit(f"worker: {reason}")
