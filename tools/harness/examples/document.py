# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the commands of a README or a manual page on lab nodes, as they are written.

A command is an indented line with a prompt, such as ``node1,node2# systemctl stop db``. Consecutive commands
form a block. Two things are replaced: the documentation network by the lab's, and TOKEN by the output of the
previous command. The nodes have no ssh, so tar does the work of scp. The test performs the steps that the
text gives in prose, such as switching a machine on.
"""

import contextlib
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from harness.cluster import Cluster

NETWORKS: Final = {"192.0.2.": "10.77.0.", "198.51.100.": "10.77.1."}
"""The documentation networks of RFC 5737, each with the lab's: for the cluster, and for storage."""
COMMAND_SEC: Final = 120
COPY: Final = "/root/examples"

_TITLE: Final = re.compile(r"^(?:#+ (.+)|(\S.*)\n[-=]{3,})$", re.M)
_BLOCK: Final = re.compile(r"(?:^ +[\w,]+# .+\n)+", re.M)
_SCP: Final = re.compile(r"scp -pr? (\S+)/(\S+) (\w+):(\S+)")


def for_lab(text: str) -> str:
    """Replace the documentation networks by the lab's."""
    for documented, real in NETWORKS.items():
        text = text.replace(documented, real)
    return text


def copy_examples(cluster: Cluster, node: str, source: Path) -> None:
    """Copy a directory of this machine to ``COPY`` on a node, with the lab's network in names and texts."""
    for file in (path for path in source.rglob("*") if path.is_file()):
        copy = cluster.path(node, for_lab(f"{COPY}/{file.relative_to(source)}"))
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(for_lab(file.read_text()))


def read_blocks(path: Path) -> dict[str, list[str]]:
    """Return the blocks of each section that has any, by the section's title."""
    _, *pieces = _TITLE.split(for_lab(path.read_text(encoding="utf-8")))
    sections = zip(pieces[::3], pieces[1::3], map(_BLOCK.findall, pieces[2::3]), strict=True)
    return {markdown or rst: blocks for markdown, rst, blocks in sections if blocks}


@contextlib.contextmanager
def following(cluster: Cluster, blocks: list[str], directory: str = "/root") -> Iterator[Callable[[], str]]:
    """Yield a function that runs the next block and returns its last output. Fail if a block is left."""
    pending = list(blocks)

    def run_next() -> str:
        output = ""
        for line in pending.pop(0).splitlines():
            nodes, _, command = line.strip().partition("# ")
            script = f"cd {directory}; {command.replace('TOKEN', output)}"
            for node in nodes.split(","):
                if scp := _SCP.fullmatch(command):
                    _copy(cluster, node, *scp.groups())
                    continue
                output = cluster.ok(node, "sh", "-ec", script, timeout=COMMAND_SEC)
        return output

    yield run_next
    assert pending == [], "the test does not run these commands"


def _copy(cluster: Cluster, node: str, directory: str, name: str, target: str, destination: str) -> None:
    archive = cluster.ok(node, "bash", "-o", "pipefail", "-c", f"tar -C {directory} -c {name} | base64")
    cluster.ok(target, "sh", "-c", f"base64 -d | tar -C {destination} -xp --no-same-owner", stdin=archive)
