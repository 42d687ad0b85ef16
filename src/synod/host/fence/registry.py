# SPDX-License-Identifier: LGPL-2.1-or-later
"""Judges the configured fence devices, and selects the device for a node.

The agent and ``synodctl verify`` both get their findings from ``FenceRegistry.review``. There is no other
way to a FenceCommand, so no device is used before its agent's metadata was judged.
"""

import asyncio
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from synod.base.ids import NodeName
from synod.config.fence import DeviceError, FenceConfig
from synod.config.finding import Finding
from synod.host.fence.agent import PATH, FenceCommand, read_metadata
from synod.host.fence.metadata import Metadata
from synod.host.fence.rules import judge, shared_outlets

DIRECTORY: Final = "/etc/synod/fence.d/"


class FenceRegistry:
    """The devices that ``load_fence`` found. Create a new registry when the files have changed."""

    def __init__(self, config: FenceConfig, *, path: str = PATH) -> None:
        self._config = config
        self._path = path
        self._lock = asyncio.Lock()
        self._metadata: dict[str, Metadata] = {}
        """By agent. A failure is not kept, so that the next review asks again."""
        self._devices: dict[Path, FenceCommand | Finding] = {}
        self._nodes: dict[NodeName, FenceCommand | Finding] = {}

    @property
    def lacks_metadata(self) -> bool:
        """Whether an agent has not given its metadata yet, so that another review may accept its device."""
        return any(device.agent not in self._metadata for device in self._config.devices)

    async def review(self, members: Iterable[NodeName]) -> list[Finding]:
        """Judge the devices for these nodes and those that the files name; return all findings, sorted.

        This runs each agent's action "metadata", until it has succeeded once. It contacts no device.
        """
        async with self._lock:
            await self._judge_devices()
        config = self._config
        named = (node for device in config.devices for node in device.named)
        nodes: dict[NodeName, FenceCommand | Finding] = {}
        for node in sorted({*members, *named}):
            try:
                if (device := config.device_of(node)) is not None:
                    nodes[node] = self._devices[device.path]
            except DeviceError as error:
                nodes[node] = error.finding
        usages = {node: found.usage for node, found in nodes.items() if isinstance(found, FenceCommand)}
        self._nodes = nodes | shared_outlets(usages)
        findings = [*config.problems, *config.warnings]
        for found in (*self._devices.values(), *self._nodes.values()):
            findings += found.usage.findings if isinstance(found, FenceCommand) else (found,)
        return sorted(dict.fromkeys(findings), key=lambda found: (found.file, found.line))

    def find(self, node: NodeName) -> FenceCommand | str:
        """Return the device that the last review accepted for a node, or else why there is none."""
        found = self._nodes.get(node)
        if found is None:
            broken = f"; {self._config.problems[0]}" if self._config.problems else ""
            hint = f"add a file to {DIRECTORY}, see synod.fence(5)"
            return f"no fence device is configured for '{node}': {hint}{broken}"
        return found if isinstance(found, FenceCommand) else str(found)

    async def _judge_devices(self) -> None:
        for device in self._config.devices:
            if isinstance(self._devices.get(device.path), FenceCommand):
                continue
            try:
                if device.agent not in self._metadata:
                    self._metadata[device.agent] = await read_metadata(device, self._path)
                usage = judge(device, self._metadata[device.agent])
                self._devices[device.path] = FenceCommand(usage, path=self._path)
            except DeviceError as error:
                self._devices[device.path] = error.finding
