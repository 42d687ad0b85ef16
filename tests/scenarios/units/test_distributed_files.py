# SPDX-License-Identifier: LGPL-2.1-or-later
"""Distributed files in the engine. The simulator has no installer, so the tests send its reports."""

import pytest

from synod.agent.api.files import progress
from synod.agent.local.installer import failures
from synod.engine.protocol.requests import Commit, StartUnits
from synod.model.files.store import FileChange, ReportFiles, SetFiles
from synod.model.snapshot import decode_state, encode_state
from tests.scenarios.helpers import SEC, becomes, cluster, spec, state, synodctl, u, where
from tests.scenarios.units.annotations import C


def store(*names: str) -> Commit:
    changes = tuple(FileChange(name=name, content=b"[Unit]") for name in names)
    return Commit(command=SetFiles(changes=changes))


@pytest.mark.parametrize("error", ["", "the disk is full"])
def test_a_node_that_missed_files_starts_nothing_until_it_has_reported(error: str) -> None:
    world = cluster(spec("web", instances=None))
    world.run(3 * SEC)
    world["c"].power_cut()
    assert synodctl(world, "a", store("web.service")).status == 0
    assert synodctl(world, "a", StartUnits(unit=u("web"), is_waiting=False)).status == 0
    world["c"].power_on()
    world.run(10 * SEC)
    assert where(world, "web") == "ab"
    revision = state(world).files.revision
    assert synodctl(world, "c", Commit(command=ReportFiles(node=C, revision=revision - 1))).status
    report = ReportFiles(node=C, revision=revision, error=error)
    assert synodctl(world, "c", Commit(command=report)).status == 0
    becomes(world, lambda: where(world, "web") == "abc", "web starts on c")
    assert state(world).files.on(C).pending == (("web.service",) if error else ())
    assert decode_state(encode_state(state(world))) == state(world)


def test_a_command_with_one_invalid_name_stores_nothing() -> None:
    world = cluster()
    assert synodctl(world, "a", store("web.service", "../../shadow")).status == 12
    assert state(world).files.contents == {}


def test_only_a_skipped_file_stays_pending() -> None:
    world, names = cluster(), ("masked.service", "web.service")
    assert synodctl(world, "a", store(*names)).status == 0
    report = ReportFiles(node=C, revision=state(world).files.revision, differing=names[:1])
    assert synodctl(world, "c", Commit(command=report)).status == 0
    now = state(world)
    assert now.files.on(C).pending == names[:1]
    assert [progress(now.files, now.nodes[C], {name})["state"] for name in names] == ["failed", "installed"]
    assert failures(now) == ["c cannot install unit files: it masks masked.service"]
