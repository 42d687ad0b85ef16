# SPDX-License-Identifier: LGPL-2.1-or-later
"""Other versions of Synod for a node, made by editing the installed files of the working tree.

In the two consecutive releases, the older lacks the command SetProperty, and the newer has added it at the
next feature level, as HACKING.md prescribes.
"""

import re
from collections.abc import Mapping
from pathlib import Path

import synod
from harness.cluster import Cluster
from synod.base.errors import SynodError
from synod.model.replicas.levels import SUPPORTED_LEVEL

PACKAGE = "/usr/lib/python3/dist-packages/synod"
COMMANDS, LEVELS, STATE = "model/replicas/encoding.py", "model/replicas/levels.py", "model/state.py"
NEXT = SUPPORTED_LEVEL + 1

Build = Mapping[str, Mapping[str, str]]
"""For each edited file, the patterns of lines and their replacements."""

OLDER: Build = {COMMANDS: {r" +\d+: \S+SetProperty,": ""}, LEVELS: {r" +commands\.SetProperty: \d+,": ""}}
NEWER: Build = {
    LEVELS: {
        r"SUPPORTED_LEVEL: Final = \d+": f"SUPPORTED_LEVEL: Final = {NEXT}",
        r" +commands\.SetProperty: \d+,": f"    commands.SetProperty: {NEXT},",
    }
}


def use(cluster: Cluster, node: str, build: Build) -> None:
    """Replace the files and restart the agent, as an upgrade of the package does."""
    for name in (COMMANDS, LEVELS, STATE):
        text = (Path(synod.__file__).parent / name).read_text(encoding="utf-8")
        for pattern, replacement in build.get(name, {}).items():
            text, count = re.subn(f"^{pattern}$", replacement, text, flags=re.MULTILINE)
            if count != 1:
                raise SynodError(f"{name}: {count} lines match '{pattern}'; adapt tools/harness/builds.py")
        cluster.lab.write(node, f"{PACKAGE}/{name}", text)
    cluster.ok(node, "systemctl", "restart", "synod.service")
