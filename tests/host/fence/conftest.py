# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fixtures for the tests of fence devices."""

from collections.abc import Callable
from pathlib import Path

import pytest

from synod.config.fence import FenceDevice, parse_device
from tests.host.fence.agents import Agents


@pytest.fixture
def agents(tmp_path: Path) -> Agents:
    (tmp_path / "sbin").mkdir()
    return Agents(tmp_path / "sbin")


@pytest.fixture
def device() -> Callable[..., FenceDevice]:
    def make(settings: str = "", options: str = "", agent: str = "fence_test") -> FenceDevice:
        text = f"[Device]\nAgent={agent}\nNodes=node*\nTimeoutSec=10\n{settings}\n[Options]\n{options}\n"
        return parse_device(Path("/etc/synod/fence.d/rack.fence"), text.encode())[0]

    return make


@pytest.fixture
def _bounded() -> None:
    """Overrides the time limit of tests/host: fence agents run under timeouts of their own."""
