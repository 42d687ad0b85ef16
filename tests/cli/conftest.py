# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fixtures that run synodctl in this process, against a scripted agent."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from synod.api.methods import METHODS
from synod.cli.main import run
from tests.cli.scripted_agent import Ran, ScriptedAgent, Synodctl


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A root directory without an agent, and an environment that decides no colours."""
    (tmp_path / "run/synod").mkdir(parents=True)
    monkeypatch.setenv("SYNOD_ROOT", str(tmp_path))
    monkeypatch.setenv("COLUMNS", "100")
    for name in ("SYSTEMD_COLORS", "NO_COLOR"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


@pytest.fixture
def agent(root: Path) -> Iterator[ScriptedAgent]:
    made = ScriptedAgent(root / "run/synod/agent.sock")
    try:
        yield made
    finally:
        made.close()
    for request in made.heard:  # a real agent must accept what the verb has sent
        if request["method"] in METHODS:
            METHODS[request["method"]].validate(request["params"])


@pytest.fixture
def synodctl(capsys: pytest.CaptureFixture[str]) -> Synodctl:
    """Run synodctl with these words."""

    def call(*words: str) -> Ran:
        capsys.readouterr()
        status = int(run(words))
        out, err = capsys.readouterr()
        return Ran(status, out, err)

    return call


@pytest.fixture
def central_europe() -> Iterator[None]:
    """A time zone that is ahead of UTC, and has a summer time."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()
