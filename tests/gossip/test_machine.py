# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the golden scripts of gossip. Each script is named after the property that it shows.

SYNOD_REWRITE=1 writes the actual output into the scripts. Commit a rewritten script only if you understand
every line that changed.
"""

import os
from pathlib import Path

import pytest

from tests.gossip.scripts import Stage
from tests.paths import GOLDEN

SCRIPTS = sorted((GOLDEN / "gossip").glob("*.txt"))


def play(script: str) -> str:
    """Carry out a script; return it with what happened."""
    stage, blocks = Stage(), []
    for block in script.strip().split("\n\n"):
        asked = block.split("\n----")[0].splitlines()
        commands = [line for line in asked if not line.startswith("#")]
        happened = [line for command in commands for line in stage.perform(command)]
        blocks.append("\n".join([*asked, "----", *happened]))
    return "\n\n".join(blocks) + "\n"


@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_script(path: Path) -> None:
    expected = path.read_text()
    happened = play(expected)
    if os.environ.get("SYNOD_REWRITE"):
        path.write_text(happened)
    else:
        assert happened == expected


def test_there_are_scripts() -> None:
    assert len(SCRIPTS) >= 15
