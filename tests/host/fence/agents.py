# SPDX-License-Identifier: LGPL-2.1-or-later
"""Small scripts that act as fence agents and record their input, and helpers that judge device files."""

from pathlib import Path

from synod.base.ids import NodeName
from synod.config.fence import FenceConfig, parse_device
from synod.config.finding import Finding
from synod.host.fence.agent import PATH, FenceCommand
from synod.host.fence.registry import FenceRegistry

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
        self.path = f"{directory}:/usr/bin:/bin"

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


def registry_of(*files: str, path: str = PATH) -> FenceRegistry:
    """Return a registry of the files d0.fence, d1.fence and so on. Each text follows the line [Device]."""
    devices = (
        parse_device(Path(f"/etc/synod/fence.d/d{number}.fence"), f"[Device]\n{text}\n".encode())[0]
        for number, text in enumerate(files)
    )
    return FenceRegistry(FenceConfig(devices=tuple(devices)), path=path)


async def reviewed(*files: str, path: str = PATH) -> tuple[FenceRegistry, list[Finding]]:
    """Return the registry of some files in a cluster of MEMBERS, and its findings."""
    registry = registry_of(*files, path=path)
    return registry, await registry.review(MEMBERS)


async def accepted(text: str) -> FenceCommand:
    """Return the device of node1 in a file that must be accepted."""
    command = (await reviewed(text))[0].find(MEMBERS[0])
    assert isinstance(command, FenceCommand), command
    return command
