# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent runs ``synodctl verify`` in a child process, and gets its warnings and errors."""

import sys
from pathlib import Path

import pytest

from synod.agent.local.linter import VERIFY, lint
from synod.config.finding import Severity
from synod.config.verify.linter import verify
from tests.paths import SRC


async def test_all_but_remarks_come_back(tmp_path: Path) -> None:
    units = tmp_path / "etc/systemd/system"
    units.mkdir(parents=True)
    for number in range(50):
        (units / f"{number}.service").write_text("[X-Synod]\n[Service]\nExecStart=/bin/db\nKillMode=none\n")
    (tmp_path / "etc/synod/fence.d/logged-by-the-fencer.fence").mkdir(parents=True)
    synodctl = (sys.executable, "-Bc", "from synod.cli.main import main; main()")
    found = await lint(("env", f"SYNOD_ROOT={tmp_path}", f"PYTHONPATH={SRC}", *synodctl, *VERIFY[-2:]))
    serious = [str(one) for one in verify(tmp_path) if one.severity is not Severity.INFO]
    assert list(map(str, found)) == serious
    assert 50 == len(found) < len(verify(tmp_path))


@pytest.mark.parametrize("argv", [("/nowhere",), ("false",), ("sleep", "60")])
async def test_a_check_that_fails_is_told(argv: tuple[str, ...], caplog: pytest.LogCaptureFixture) -> None:
    assert await lint(argv, seconds=0.1) == []
    assert "To check them, run: synodctl verify" in caplog.text
