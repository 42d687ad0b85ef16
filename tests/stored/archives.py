# SPDX-License-Identifier: LGPL-2.1-or-later
"""Unpacks what the releases have stored. tools/harness/stored.py records it; the keys protect nothing."""

import hashlib
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from synod.agent.member.membership import MembershipFiles
from synod.host.paths import Paths
from synod.log.wal.inspect import newest_state
from tests.paths import TESTS

PRERELEASE = "f47e5fbd"
COMMITS = sorted(path.parent.name for path in (TESTS / "stored").glob("*/log.tar.xz"))
NODES = ("node1", "node2", "node3", "node4")


@dataclass
class Stored:
    """The disks of a cluster's nodes, and the output of the release that has written them."""

    commit: str
    directory: Path

    def paths(self, node):
        return Paths(root=self.directory / node)

    def membership(self, node):
        return MembershipFiles(self.paths(node)).load()

    def state(self, node):
        return newest_state(self.paths(node).log / "wal")

    def reported(self, query):
        return json.loads((self.directory / "reported" / f"{query}.json").read_text())

    def digests(self):
        files = (path for path in self.directory.glob("*/var/**/*") if path.is_file())
        return {path: hashlib.sha256(path.read_bytes()).digest() for path in files}


def unpack(commit, stage, directory):
    archive = TESTS / "stored" / commit / f"{stage}.tar.xz"
    # The reserve has 8 MiB of zeros.
    subprocess.run(
        ["tar", "-C", directory, "--no-same-owner", "--exclude=reserve", "-xf", archive], check=True
    )
    return Stored(commit, directory)
