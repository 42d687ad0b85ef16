# SPDX-License-Identifier: LGPL-2.1-or-later
"""Provides libexec/synod-address."""

from pathlib import Path

import pytest

from tests.paths import ROOT

PROGRAM = ROOT / "libexec/synod-address"


@pytest.fixture(scope="session")
def program() -> Path:
    return PROGRAM
