# SPDX-License-Identifier: LGPL-2.1-or-later
"""The entries of applications do not erase the history that ``synodctl why --at`` reads."""

from pathlib import Path

import pytest

from synod.base.errors import NoSuchObjectError
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Entry, HardState, ReqId
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.wal import archive, snapshots, times
from synod.log.wal.frames import Identity
from synod.log.wal.inspect import look_back
from synod.log.wal.wal import Wal, create
from synod.model.applications import ApplicationCommand
from synod.model.commands import Command, SetProperty
from synod.model.encoding import encode_command, is_of_application
from synod.model.locks import ChangeLocks
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from tests.model.test_commands import GOLDEN

LOCKS = ChangeLocks(node="a", boot="b")
OLD, NEW = (SetProperty(name="p", value=value) for value in ("old", "new"))


def written(folder: Path, logs: list[list[Command]]) -> Path:
    """Write entry N at second N, and a snapshot after each list. An empty list is a leader's snapshot."""
    path, owner, state, index = folder / "wal", Identity(cluster="c", node="a"), ClusterState(), 0
    create(path, owner)
    with Wal.open(path, owner)[0] as wal:
        for commands in logs:
            index += not commands
            for command in commands:
                state.apply(command, index := index + 1)
                req = ReqId(client="a", boot="b", seq=index)
                entry = Entry(index=index, term=1, req=req, payload=encode_command(command))
                writes = [Persist(seq=0, hard_state=HardState(term=1), truncate_from=None, entries=(entry,))]
                wal.append(writes)
                times.note(path, writes, index)
            voters, image = Configuration.of(voters=("a",)), encode_state(state)
            snapshot = Snapshot(index=index, term=1, configuration=voters, requests=(), state=image)
            snapshots.stage(path, owner, snapshot)
            wal.begin_after(snapshot)
            times.forget(path, index, index)
    return path


def test_locks_alone_erase_nothing(tmp_path: Path) -> None:
    traffic = [[LOCKS]] * (archive.LOGS_MAX + 4)
    log = written(tmp_path, [[LOCKS, OLD], *traffic, [LOCKS, NEW], *traffic])
    for kind in (int, float):
        found = [look_back(log, kind(when)).state.properties.get("p") for when in (1, 2, 10, 23, 24, 30)]
        assert found == [None, "old", "old", "old", "new", "new"]


@pytest.mark.parametrize("later", [[[NEW]], [[]], [[LOCKS, NEW]] * archive.LOGS_MAX])
def test_the_archive_is_bounded_and_has_no_gap(tmp_path: Path, later: list[list[Command]]) -> None:
    log = written(tmp_path, [[OLD, LOCKS], *later, [LOCKS]])
    with pytest.raises(NoSuchObjectError):
        look_back(log, 1)


def test_the_tags_tell_the_commands_of_applications() -> None:
    for command, data in GOLDEN:
        assert is_of_application(bytes.fromhex(data)) is isinstance(command, ApplicationCommand)
