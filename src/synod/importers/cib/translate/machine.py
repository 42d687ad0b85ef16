# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the translation needs to know about the software that is installed on this machine."""

import asyncio
import re
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from synod.config.dropins import scan
from synod.config.load import load_unit
from synod.config.specifiers import Host
from synod.fence.agent import Catalog
from synod.fence.disk.agents import SBD, SCSI
from synod.fence.metadata import Metadata


class Machine:
    """The unit files below a root directory, and the fence agents in the search path."""

    def __init__(self, root: Path) -> None:
        self.units = scan(root)
        self._root = root
        self._metadata: dict[str, Metadata | str] = {}

    @cached_property
    def _agents(self) -> list[str]:
        return Catalog().names()

    def leaves_processes(self, unit: str) -> bool:
        """Return whether KillMode= in a service's unit file lets processes survive a stop."""
        loaded = replace(load_unit(self.units, unit, Host()), dropins=())
        return loaded.value("Service", "KillMode") in ("process", "none")

    def existing(self, path: str) -> Path | None:
        """Return the file at a path relative to the root directory, or None if there is none."""
        return self._root / path if (self._root / path).is_file() else None

    def sbd_setting(self, name: str) -> str:
        """Return a variable of sbd's environment file, as Debian or other distributions name it; or ""."""
        for path in ("etc/default/sbd", "etc/sysconfig/sbd"):
            with suppress(OSError):
                text = (self._root / path).read_text(encoding="utf-8", errors="replace")
                values = re.findall(rf"^\s*{name}=(.*)$", text, re.MULTILINE)
                return "".join(values[-1:]).strip().strip("\"'")
        return ""

    def fence_metadata(self, agent: str) -> Metadata | str:
        """Return the metadata of a fence agent, or why there is none. No other program is ever run."""
        if agent not in (*self._agents, SBD, SCSI):
            return f"the fence agent {agent} is not installed on this machine"
        if agent not in self._metadata:
            self._metadata[agent] = asyncio.run(Catalog().read(agent))
        return self._metadata[agent]
