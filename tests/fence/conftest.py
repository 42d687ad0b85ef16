# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fixtures for the tests of fence devices."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.fence.agents import Agents, Rack


@pytest.fixture
def agents(tmp_path: Path) -> Agents:
    (tmp_path / "sbin").mkdir()
    return Agents(tmp_path / "sbin")


@pytest.fixture
async def rack(tmp_path: Path, agents: Agents) -> AsyncIterator[Rack]:
    made = Rack(tmp_path, agents.path)
    yield made
    await made.devices.close()
