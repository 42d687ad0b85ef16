# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares the output of synodctl with the golden files in tests/golden/cli/.

A file first gives the agent's reply to each method, and the log from tests/golden/wal/ that is on the disk.
The commands follow, each with its output. ``! `` marks standard error, ``= `` an exit status other than 0,
and ``| `` an empty line of output.

SYNOD_REWRITE=1 rewrites the files; review the diff afterwards.
"""

import json
import os
import shlex
import shutil
from pathlib import Path

import pytest

from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.paths import GOLDEN

FILES = sorted((GOLDEN / "cli").glob("*.txt"))


def printed(synodctl: Synodctl, words: str) -> list[str]:
    ran = synodctl(*shlex.split(words))
    return [
        *(line or "|" for line in ran.out.splitlines()),
        *(f"! {line}" for line in ran.err.splitlines()),
        *([f"= {ran.status}"] if ran.status else []),
    ]


def have_log(root: Path, name: str) -> None:
    """Give this node a log, and its snapshot if there is one."""
    (root / "var/lib/synod/log").mkdir(parents=True)
    for file in (GOLDEN / "wal").glob(f"{name}*"):
        shutil.copy(file, root / "var/lib/synod/log" / file.name.replace(name, "wal"))


def replay(lines: list[str], root: Path, agent: ScriptedAgent, synodctl: Synodctl) -> list[str]:
    answers: dict[str, object] = {}
    out: list[str] = []
    for line in lines:
        if line.startswith("agent "):
            _, method, text = line.split(" ", 2)
            answers[method] = json.loads(text)
        if line.startswith("disk "):
            have_log(root, line.removeprefix("disk "))
        if line.startswith(("#", "agent ", "disk ")):
            out.append(line)
        elif line.startswith("$ "):
            words = line.removeprefix("$ ")
            method = next(word for word in shlex.split(words) if not word.startswith("-"))
            agent.answers(final(data=answers.get(method)))
            out += ["", line, *(text.replace(str(root), "") for text in printed(synodctl, words))]
    return out


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_golden(file: Path, root: Path, agent: ScriptedAgent, synodctl: Synodctl) -> None:
    lines = file.read_text().splitlines()
    found = replay(lines, root, agent, synodctl)
    if os.environ.get("SYNOD_REWRITE"):
        file.write_text("\n".join(found) + "\n")
    assert found == file.read_text().splitlines()


def test_there_are_golden_files() -> None:
    assert FILES
