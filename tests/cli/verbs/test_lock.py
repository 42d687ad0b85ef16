# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl lock`` refuses bad arguments before it asks for the lock."""

import pytest

from synod.cli.common.options import with_json_mode
from synod.cli.main import run


@pytest.mark.parametrize(("words", "text"), [
    ("x", "expected a command"),
    ("x --", "expected a command"),
    ("x -n true", "options come before NAME"),
    ("/x true", "not a valid lock name"),
    ("-oF x true", "no process would hold"),
    ("-w soon x true", "soon"),
    ("-E 256 x true", "256"),
])  # fmt: skip
def test_bad_arguments(words: str, text: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["lock", *words.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert text in line


def test_the_options_of_the_command_are_not_changed() -> None:
    assert with_json_mode(["lock", "x", "lsblk", "--json"])[-1] == "--json"
