# SPDX-License-Identifier: LGPL-2.1-or-later
"""A real daemon with a device for the nodes a and b."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.fence_daemon import FenceDaemon
from tests.fence.agents import HONEST, Agents


@pytest.fixture
def agents(tmp_path: Path) -> Agents:
    made = Agents(tmp_path)
    made.make(HONEST)
    return made


@pytest.fixture
def daemon(agents: Agents, tmp_path: Path) -> Iterator[FenceDaemon]:
    with FenceDaemon(tmp_path) as made:
        device = f"[Device]\nAgent={tmp_path}/fence_test\nNodes=a b\n[Options]\npassword=hunter2\n"
        made.write("pdu.fence", device)
        yield made
    assert "Traceback" not in made.log.read_text()
