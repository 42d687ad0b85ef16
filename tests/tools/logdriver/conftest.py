# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fixtures with a cluster of three members, for each log backend that is available on this machine."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.log.runtime.conftest import _no_unhandled_errors  # noqa: F401 - a fixture
from tests.tools.logdriver.cluster import Cluster, EmbeddedCluster
from tests.tools.logdriver.etcd_cluster import EtcdCluster

LIMIT_SEC = 60.0


@pytest.fixture(params=[EmbeddedCluster, EtcdCluster], ids=["embedded", "etcd"])
async def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Cluster]:
    """Three members that have a leader."""
    made: Cluster = request.param(tmp_path)
    async with asyncio.timeout(LIMIT_SEC):
        try:
            for name in made.names:
                await made.start(name)
            await made.settled()
            yield made
        finally:
            await made.close()
