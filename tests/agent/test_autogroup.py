# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's nice value ranks its session, if that is its own; ``make faults-crowd LOAD=4`` shows why."""

import os
from pathlib import Path

import pytest

from synod.agent import autogroup


@pytest.mark.parametrize(("leader", "written"), [(os.getpid(), ["-15"]), (1 + os.getpid(), [])], ids=bool)
def test_only_the_leader_of_a_session_ranks_it(
    leader: int, written: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(autogroup, "AUTOGROUP", tmp_path / "autogroup")
    monkeypatch.setattr(os, "getsid", lambda _: leader)
    monkeypatch.setattr(os, "getpriority", lambda *_: -15)
    autogroup.share_nice_value()
    assert [path.read_text() for path in tmp_path.iterdir()] == written
