# SPDX-License-Identifier: LGPL-2.1-or-later
"""Small scripts that act as fence agents and record their input, and a directory of device files."""

import asyncio
from collections.abc import Callable
from pathlib import Path

from synod.base.ids import NodeName
from synod.config.finding import Finding
from synod.fence.agent import PATH
from synod.fence.config import DIRECTORY
from synod.fence.core.results import Action, Result
from synod.fence.devices import FenceDevices

MEMBERS = (NodeName("node1"), NodeName("node2"), NodeName("node3"))

# Reads its options as fence agents do; then BODY, with $action and $port.
AGENT = """#!/bin/sh
while IFS='=' read -r key value; do
    echo "$key=$value" >>"$0.told"
    case $key in action) action=$value ;; port) port=$value ;; esac
done
echo "$action $port" >>"$0.asked"
[ $action = metadata ] && exec cat "$0.xml"
"""
HONEST = """[ $action = off ] && touch $0.$port.off
[ $action = on ] && rm -f $0.$port.off
[ $action = status ] || exit 0
[ -e $0.$port.off ] && exit 2
exit 0"""
ALWAYS_OFF = "[ $action = status ] && exit 2; exit 0"


def metadata(name: str = "fence_test", actions: str = "on off status monitor") -> str:
    """Return the metadata of a power switch with several ports."""
    names = ("port", "ip", "username", "passwd", "password", "community", "secret_key")
    parameters = "".join(f'<parameter name="{one}"><content type="string"/></parameter>' for one in names)
    listed = "".join(f'<action name="{action}"/>' for action in actions.split())
    body = f"<parameters>{parameters}</parameters><actions>{listed}</actions>"
    return f'<resource-agent name="{name}">{body}</resource-agent>'


class Agents:
    """A directory of agents, made from the bodies of scripts."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.path = f"{directory}:{PATH}"

    def make(self, body: str, name: str = "fence_test", xml: str = metadata()) -> None:
        path = self.directory / name
        path.write_text(AGENT + body + "\n")
        path.chmod(0o755)
        (self.directory / f"{name}.xml").write_text(xml)

    def asked(self, name: str = "fence_test") -> list[str]:
        path = self.directory / f"{name}.asked"
        return [line.strip() for line in path.read_text().splitlines()] if path.exists() else []

    def told(self, name: str = "fence_test") -> list[str]:
        return (self.directory / f"{name}.told").read_text().splitlines()


class Rack:
    """The files of a machine in a cluster of MEMBERS, and its devices."""

    def __init__(self, root: Path, path: str = PATH) -> None:
        self.directory, self.credentials = root / DIRECTORY, root / "credentials"
        self.directory.mkdir(parents=True)
        self.credentials.mkdir()
        self.devices = FenceDevices(root, path=path, credentials=self.credentials)

    def write(self, name: str, text: str) -> None:
        """Write a file. The text follows the line [Device] or [Topology]."""
        (self.directory / name).touch(0o600)
        (self.directory / name).write_text(f"[{'Device' if '.fence' in name else 'Topology'}]\n{text}\n")

    async def load(self, *files: str, topology: str = "") -> list[Finding]:
        """Write d0.fence, d1.fence and so on, and t.topology; load all files."""
        for number, text in enumerate(files):
            self.write(f"d{number}.fence", text)
        if topology:
            self.write("t.topology", topology)
        return await self.devices.load(MEMBERS)

    async def switch(self, node: NodeName, action: Action = Action.OFF) -> Result:
        return await self.devices.start(node, action).result

    async def problem(self, node: NodeName) -> str:
        """Check the only device of a node."""
        (report,) = await self.devices.check(node)
        return report.problem

    def refusal(self, node: NodeName) -> str:
        return self.devices.node(node).problem


def said(result: Result) -> str:
    return f"{result.outcome}: {result.reason}"


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(30):
        while not condition():  # noqa: ASYNC110 (another process makes it true)
            await asyncio.sleep(0.01)
