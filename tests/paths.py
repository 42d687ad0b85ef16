# SPDX-License-Identifier: LGPL-2.1-or-later
"""Directories of the source tree that tests read."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
SRC = ROOT / "src"
TESTS = ROOT / "tests"
GOLDEN = TESTS / "golden"
