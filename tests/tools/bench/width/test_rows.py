# SPDX-License-Identifier: LGPL-2.1-or-later
"""bench-width covers every verb of synodctl, and its commands and files are valid."""

import re
import subprocess
import sys

import click
import pytest

from bench.width import inputs
from bench.width.rows import INSTALL, STAGES, UNTIMED
from simtest import shapes
from synod.cli.main import VERBS, synodctl
from tests.paths import SRC

ROWS = [row for stage in (INSTALL, *STAGES) for row in stage.rows]
LINES = [
    found[1].split()
    for row in ROWS
    if isinstance(row.action, str) and (found := re.search(r"(?:^| )synodctl ([a-z][^|]*)", row.action))
]


def leaves():
    context = click.Context(synodctl)
    for verb in VERBS:
        command = synodctl.get_command(context, verb)
        if isinstance(command, click.Group):
            for name in command.list_commands(context):
                yield [verb, name], command.get_command(context, name)
        else:
            yield [verb], command


def test_each_verb_has_either_a_row_or_a_reason():
    verbs = [words for words, _ in leaves()]
    timed = {" ".join(words) for words in verbs if any(line[: len(words)] == words for line in LINES)}
    excused = {" ".join(words) for words in verbs if {words[0], " ".join(words)} & UNTIMED.keys()}
    assert set(map(" ".join, verbs)) - timed == excused
    assert UNTIMED.keys() <= {*VERBS, *excused}


def test_the_options_of_the_rows_exist():
    for words, command in leaves():
        known = {"--", *(name for parameter in command.params for name in parameter.opts)}
        for line in (line for line in LINES if line[: len(words)] == words):
            assert {word for word in line if word.startswith("--")} <= known, line


def test_the_names_of_the_rows_differ():
    assert len({row.name for row in ROWS}) == len(ROWS)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["verify_new", "import_cib", "import_fleet", "import_keepalived"])
def test_the_inputs_are_accepted(name, tmp_path):
    for path, text in inputs.files(shapes.units(shapes.draw(8, 3), 6)).items():
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text(text)
    (row,) = (row for row in ROWS if row.name == name)
    line = row.action.replace("synodctl", f"PYTHONPATH={SRC} {sys.executable} -m synod")
    done = subprocess.run(("bash", "-c", line), cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
