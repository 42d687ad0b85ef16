# SPDX-License-Identifier: LGPL-2.1-or-later
"""A committed recovery is completed by the next agent, wherever the last agent was killed."""

import asyncio
import itertools
import os
import sys
from pathlib import Path

import pytest

from synod.agent.member.membership import MembershipFiles
from synod.agent.recovery.generation import commit_generation, complete_generation
from synod.base.errors import SupersededError
from synod.host.paths import Paths
from synod.log.wal.inspect import newest_state
from synod.log.wal.wal import FILE
from synod.model.generation import begin_generation
from synod.model.state import ClusterState
from tests.model.state.helpers import A, Log, found

KILLED = 9


def generation(index: int) -> ClusterState:
    log = Log()
    log.add(found())
    begin_generation(log.state, log.state.nodes[A], index)
    return log.state


def start_agent(files: MembershipFiles) -> None:
    if files.recovery.exists():
        asyncio.run(complete_generation(files, lambda: asyncio.sleep(0)))


def member(root: Path) -> MembershipFiles:
    files = MembershipFiles(Paths(root=root))
    commit_generation(files, generation(100))
    start_agent(files)
    return files


def recover_until(files: MembershipFiles, operations: int) -> int:
    """Recover in a process that ends after that many file operations, and return its exit status."""
    if child := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    count = itertools.count()

    def audit(event: str, _: object) -> None:
        if event.startswith(("open", "os.")) and next(count) == operations:
            os._exit(KILLED)

    try:
        sys.addaudithook(audit)
        commit_generation(files, generation(200))
        start_agent(files)
        os._exit(0)
    finally:
        os._exit(1)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_crash_leaves_the_old_or_the_new_generation(tmp_path: Path) -> None:
    outcomes, status = [], KILLED
    while status == KILLED:
        files = member(tmp_path / str(len(outcomes)))
        status = recover_until(files, len(outcomes))
        start_agent(files)
        outcomes.append(files.load().generation)
        assert newest_state(files.log / FILE) == generation(outcomes[-1])
    assert status == 0
    assert [index for index, _ in itertools.groupby(outcomes)] == [100, 200]


def test_a_superseded_node_stays_out_until_it_leaves(tmp_path: Path) -> None:
    member(tmp_path).mark_superseded(SupersededError("recovered"))
    files = MembershipFiles(Paths(root=tmp_path))
    with pytest.raises(SupersededError, match="recovered"):
        files.load()
    files.forget()
    assert files.load() is None
