# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands of docs/tutorial.rst work as written, and print what it shows.

SYNOD_REWRITE=1 writes the output into the tutorial; review the diff afterwards. Output that is shown as
``...`` is not compared.
"""

import os
import re
import time
from typing import Final

import pytest

from harness.cluster import Cluster
from harness.examples.document import COMMAND_SEC, NETWORKS, for_lab
from tests.nodes.labs import needs
from tests.paths import ROOT

pytestmark = [pytest.mark.system, needs(image="services", daemons=("nginx",))]

TUTORIAL: Final = ROOT / "docs/tutorial.rst"
STEP: Final = re.compile(r"^    ([\w,]+)# (.+\n(?:    > .*\n)*)((?:\n?    (?![\w,]+# ).*\n)*)", re.MULTILINE)
"""The nodes, the command with its continuation lines, and the output."""
TOKEN: Final = re.compile(r"\b\w{8}\.\w{20,}\.\w{20,}\b")
VARYING: Final = re.compile(r"\b[0-9a-f]{16,}\b|\d{4}-\d\d-\d\d(T| \S+ )\S+|\w{3} \d\d [\d:]{8}|\[\d+\]")
"""Identifiers, times and process ids."""
OCCASIONAL: Final = re.compile(r"^(Waiting for|Still waiting|The cluster had no quorum) .*\n", re.MULTILINE)
"""Lines that depend on the timing, and that the tutorial omits."""
QUERIES: Final = ("synodctl status", "synodctl list-", "synodctl history")
"""A reader is slower than the test, and sees the state after the cluster has settled."""
SETTLE_SEC: Final = 20
WALK_SEC: Final = 2
"""A reader needs time to reach the plug. Without it, the history may lack the last start on that node."""
MISTAKE: Final = "synodctl restart"
"""The only command that is meant to fail."""


def essence(output: str) -> list[str]:
    return VARYING.sub("*", output).split()


class Reader:
    """Follows the tutorial."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._token = cluster, ""

    def _run(self, nodes: str, command: str) -> str:
        script = f"exec 2>&1; cd /root; {for_lab(command).replace('TOKEN', self._token)}"
        for node in nodes.split(","):
            done = self._cluster.run(node, "sh", "-ec", script, timeout=COMMAND_SEC)
            assert bool(done.returncode) == command.startswith(MISTAKE), f"{command}{done.stdout}"
        output = OCCASIONAL.sub("", done.stdout)
        if found := TOKEN.search(output):
            self._token, output = found[0], output.replace(found[0], "TOKEN")
        for documented, real in NETWORKS.items():
            output = output.replace(real, documented)
        return output

    def _do_what_the_prose_says(self, prose: str) -> None:
        if "Cut the power of node1" in prose:
            time.sleep(WALK_SEC)
            self._cluster.cut_power("node1")
        if re.search(r"Switch .* on again", prose):
            self._cluster.power_on(["node1"])
            self._cluster.wait(lambda: self._cluster.is_quorate("node1"), "node1 has rejoined")

    def follow(self, prose: str, step: re.Match[str]) -> str:
        """Return the step with its real output."""
        nodes, command, shown = step[1], step[2].replace("    > ", ""), step[3]
        self._do_what_the_prose_says(prose)
        output = self._run(nodes, command)
        if shown.strip() == "...":
            return step[0]
        deadline = time.monotonic() + SETTLE_SEC
        while (
            command.startswith(QUERIES) and essence(output) != essence(shown) and time.monotonic() < deadline
        ):
            time.sleep(1)
            output = self._run(nodes, command)
        if essence(output) == essence(shown):
            return step[0]
        lines = "".join(f"    {line}".rstrip() + "\n" for line in output.splitlines())
        return step[0].removesuffix(shown) + lines


def test_the_tutorial(new_lab: Cluster) -> None:
    """Nodes cannot download packages, so their image has them."""
    new_lab.wait_sec = 60
    text, reader = TUTORIAL.read_text(), Reader(new_lab)
    real, end = "", 0
    for step in STEP.finditer(text):
        prose, end = text[end : step.start()], step.end()
        real += prose + reader.follow(prose, step)
    real += text[end:]
    if os.environ.get("SYNOD_REWRITE"):
        TUTORIAL.write_text(real)
    assert real.splitlines() == TUTORIAL.read_text().splitlines()
    assert new_lab.active("worker") == ["node2"]
