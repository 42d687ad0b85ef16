# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fixtures that start a single etcd server for all tests of a module."""

from collections.abc import Iterator

import pytest

from tests.log.etcd.servers import Certificates, Servers, running


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    """One member, in clear."""
    with running(tmp_path_factory.mktemp("etcd"), 1) as servers:
        yield servers


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    """Three members that let in whoever has a certificate."""
    directory = tmp_path_factory.mktemp("guarded")
    with running(directory, 3, Certificates(directory)) as servers:
        yield servers
