# SPDX-License-Identifier: LGPL-2.1-or-later
"""What commands print, held in tests/golden/cli/; SYNOD_REWRITE=1 rewrites it, and the diff is the review.

A file names what the agent answers to each method, and which log of tests/golden/wal/ is on the disk, then
commands, each with what it prints. ``! `` marks standard error, ``= `` an exit status other than 0, ``| ``
an empty line of output.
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
    return [*(line or "|" for line in ran.out.splitlines()), *(f"! {line}" for line in ran.err.splitlines()),
            *([f"= {ran.status}"] if ran.status else [])]  # fmt: skip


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
