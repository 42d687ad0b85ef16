# SPDX-License-Identifier: LGPL-2.1-or-later
"""A lab with one recipe, installed as its README says, and with a client that writes all the time."""

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import compress
from pathlib import Path
from typing import Final

from faults.storage import guest_clock
from faults.storage.disks import ARRAY, SERVERS
from faults.storage.mutations import Mutation
from faults.storage.recipes import NFS_CLIENT, Program, Recipe
from harness import packages
from harness.cluster import NODES, Cluster, archive, at_once, boot, clock
from harness.examples.document import COPY, following, for_lab, read_blocks
from harness.examples.pairs import EXAMPLES
from harness.examples.writer import Writer
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC
from synod.lab.process import LabError, wait_until

BACK_SEC: Final = 180.0
"""A service that acknowledges nothing for this time has stayed down. It is twice the grace period of NFS."""

_ANSWER_SEC: Final = 5.0
_POLL_SEC: Final = 0.25
_EVERY_TRIAL: Final = ("Switch over", "Stop")


@dataclass(frozen=True)
class Testbed:
    """The cluster, and the output of its clients. Times are in seconds."""

    cluster: Cluster
    recipe: Recipe
    writer: Writer
    answers: Path
    """The output of the recipe's contender."""
    lasting: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    """The faults that the repair has to end."""
    outlasting: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    """Those that end only when all nodes are back."""

    def follow(self, section: str) -> None:
        """Run the commands of a section of the README."""
        _follow(self.cluster, self.recipe.sections[section], self.recipe.example)

    def serves(self, *, after: float = 0, within: float = BACK_SEC) -> bool:
        """Wait for the acknowledgement of a write that begins ``after`` from now; return whether it came."""
        since = clock() + int(after * USEC_PER_SEC)
        return wait_until(lambda: bool(self.writer.writes(since)), timeout=within, poll=_POLL_SEC)

    def require(self, condition: Callable[[], object], what: str) -> None:
        """Wait until a condition holds; raise SynodError otherwise."""
        self.cluster.wait(condition, what, BACK_SEC, poll=_POLL_SEC)

    def has_file_system(self, node: str) -> bool | None:
        """Return whether a node's kernel has the file system, or its PostgreSQL is a primary.

        None stands for a node that is on and does not answer.
        """
        with contextlib.suppress(SynodError):
            done = self.cluster.lab.exec(node, self.recipe.probe, timeout=_ANSWER_SEC, check=False)
            if done.stdout or self.cluster.lab.is_on(node):
                return bool(done.stdout)
        return None if self.cluster.lab.is_on(node) else False

    def server(self) -> str:
        """Return the node that has the file system; raise LabError unless there is exactly one."""
        found = list(compress(SERVERS, at_once(self.has_file_system, SERVERS)))
        if len(found) != 1:
            raise LabError(f"the file system is mounted on {' and '.join(found) or 'no node'}")
        return found[0]

    def stored(self) -> set[int]:
        """Return the numbers that the service has; raise SynodError if it does not answer."""
        node, argv = self.recipe.reader
        return set(map(int, self.cluster.lab.exec(node, argv, timeout=BACK_SEC).stdout.split()))

    def count_answers(self, word: str) -> int:
        """Return how often the contender was "granted" or "refused" the lock so far."""
        return self.answers.read_text(encoding="utf-8").split().count(word)

    def wait_redundant(self) -> None:
        """Wait until both servers could take the data over."""
        disk = self.recipe.disk

        def wait(node: str) -> None:
            self.require(lambda: disk.is_ready(self.cluster, node), f"{node} has a current disk")

        at_once(wait, SERVERS)


@contextlib.contextmanager
def installed(recipe: Recipe, deb: Path, mutation: Mutation | None = None) -> Iterator[Testbed]:
    """Boot a lab with the default settings and no fence device, and start the recipe and its clients."""
    enabled, disabled = packages.only_daemons(*recipe.daemons), packages.only_daemons()
    if recipe.is_virtual:
        enabled += f"\n{guest_clock.setup()}"
    setup = f"case $1 in {'|'.join(SERVERS)})\n{enabled}\n;; *)\n{disabled}\n;; esac"
    options = {"release": "trixie", "deb": deb, "packages": recipe.image, "setup": setup}
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(boot(f"disk{os.getpid()}", recipe.nodes, kernel=True, **options))
        cluster.wait_sec = BACK_SEC
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        writer = Writer(cluster, recipe.example, "numbers", directory / "writes")
        bed = Testbed(cluster, recipe, writer, directory / "answers")
        stack.enter_context(bed.lasting)
        _install(bed, mutation)
        stack.enter_context(_running(cluster, recipe.writer, writer.output))
        writer.next_write()
        bed.answers.touch()
        if recipe.contender:
            stack.enter_context(_running(cluster, recipe.contender, bed.answers))
        yield bed


def _install(bed: Testbed, mutation: Mutation | None) -> None:
    cluster, name = bed.cluster, bed.recipe.example
    files = (path for path in (EXAMPLES / name).rglob("*") if path.is_file())
    texts = {for_lab(f"{COPY}/{path.relative_to(EXAMPLES)}"): for_lab(path.read_text()) for path in files}

    def copy(node: str) -> None:
        cluster.ok(node, "sh", "-ec", 'mkdir -p "$0"; tar -xmP', f"{COPY}/{name}", stdin=archive(texts))
        if mutation and node in NODES:
            mutation.apply(cluster, node)

    at_once(copy, cluster.lab.state.nodes)
    bed.recipe.disk.provide(cluster)
    if not bed.recipe.is_virtual:
        cluster.pretend_physical()
    _follow(cluster, read_blocks(EXAMPLES / "README.md")["The cluster"], name)
    bed.require(lambda: len(cluster.status().get("voters", ())) == len(NODES), "all nodes vote")
    for section in bed.recipe.sections:
        if section in _EVERY_TRIAL:
            break
        bed.follow(section)
    if bed.recipe.prepare:
        cluster.ok(bed.server(), *bed.recipe.prepare)
    cluster.everywhere("sync")
    if not bed.recipe.directory:  # verify warns of the stop timeouts of PostgreSQL, which these recipes keep
        return
    reports = at_once(lambda node: cluster.ok(node, "synodctl", "verify").splitlines(), SERVERS)
    for node, lines in zip(SERVERS, reports, strict=True):
        # The nodes of the lab are virtual machines, and lack fence devices so that the watchdog is tested.
        if warnings := [line for line in lines if "warning:" in line]:
            raise LabError(f"examples/{name} on {node}: {warnings[0]}")


def _follow(cluster: Cluster, blocks: list[str], example: str) -> None:
    blocks = [block.replace(" client# ", f" {ARRAY},{NFS_CLIENT}# ") for block in blocks]
    with following(cluster, blocks, f"{COPY}/{example}") as run_next:
        for _ in blocks:
            run_next()


@contextlib.contextmanager
def _running(cluster: Cluster, program: Program, output: Path) -> Iterator[None]:
    with output.open("w") as file:
        child = cluster.lab.popen(program.node, program.argv, stdout=file)
    try:
        yield
    finally:
        child.kill()
        child.wait(cluster.command_sec)
