# SPDX-License-Identifier: LGPL-2.1-or-later
"""Edits of the files on the nodes, each of which takes one protection out of Synod.

The run must fail with each of them: ``make faults-storage WITHOUT=NAME``.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from harness.cluster import Cluster
from synod.base.errors import SynodError

_INSTALLED: Final = {"src/": "/usr/lib/python3/dist-packages/", "libexec/": "/usr/lib/synod/"}


@dataclass(frozen=True, kw_only=True)
class Mutation:
    """The replacement of some lines in one file."""

    name: str
    file: str
    """Relative to the source tree."""
    lines: Mapping[str, str]
    """Patterns of lines and their replacements, both without the indentation, which is group 1."""
    recipes: str
    kinds: str
    """The trials that show the defect, unless the command line selects others."""

    def edit(self, text: str) -> str:
        """Return the changed file; raise SynodError unless each pattern matches exactly one line."""
        for pattern, replacement in self.lines.items():
            text, count = re.subn(rf"^( *){pattern}$", rf"\g<1>{replacement}", text, flags=re.MULTILINE)
            if count != 1:
                raise SynodError(f"{self.file}: {count} lines match '{pattern}'; adapt {__file__}")
        return text

    def apply(self, cluster: Cluster, node: str) -> None:
        """Change the installed file, and restart Synod."""
        (path,) = (self.file.replace(old, new, 1) for old, new in _INSTALLED.items() if old in self.file)
        text = self.edit(cluster.run(node, "cat", path).stdout)
        cluster.ok(node, "sh", "-ec", 'cat >"$1"; sync "$1"', "sh", path, stdin=text)
        cluster.ok(
            node,
            "systemctl",
            "try-restart",
            "synod.service",
            "synod-watchdog.service",
            "synod-disks.service",
        )


MUTATIONS: Final = (
    Mutation(
        name="stop-proof",
        file="src/synod/host/in_use.py",
        lines={r"return record.get\(in_use.PROBLEM\) .* (if is_mount\(unit\) .*)": r'return "" \2'},
        recipes="nfs",
        kinds="partition",
    ),
    Mutation(
        name="reservation",
        file="src/synod/early/disks/reservation.py",
        lines={"must_register = are_paths_new": "return key"},
        recipes="iscsi-lvm+reserved",
        kinds="paused-clock",
    ),
    Mutation(
        name="real-proof",
        file="src/synod/model/shared_storage.py",
        lines={r"storage = storage_of\(row, node.name\) if .*": 'storage = ""'},
        recipes="iscsi-lvm+unreserved",
        kinds="paused",
    ),
    Mutation(
        name="drbd-handler",
        file="src/synod/ocf/drbd/main.py",
        # The monitor would make up for the handler within its interval.
        lines={r"copy.exclude_peer\(\)": "pass", r"(elif .*) \(is_mirrored or is_first\):": r"\2 is_first:"},
        recipes="mariadb-drbd",
        kinds="link-then-power",
    ),
    Mutation(
        name="io-check",
        file="src/synod/early/disks/io_check.py",
        lines={r"self.has_just_failed = self._failures .*": "self.has_just_failed = False"},
        recipes="nfs",
        kinds="hung-disk",
    ),
    Mutation(
        name="sysrq",
        file="libexec/synod-watchdog",
        lines={r"sysrq = open_sysrq\(.*": "sysrq = None"},
        recipes="nfs",
        kinds="both-networks",
    ),
)
