# SPDX-License-Identifier: LGPL-2.1-or-later
"""Completion in interactive shells: type a line on a terminal, and see which arguments the program gets."""

import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pexpect
import pytest

from synod.api.replies import NodeInfo, UnitInfo
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, final
from tests.paths import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.sweep(keep=0)]

SHARE = ROOT / "packaging/tree/usr/share"
SHELLS = {
    "bash": ("bash --norc", f"source {SHARE}/bash-completion/completions/synodctl"),
    "zsh": ("zsh -f", f"fpath+={SHARE}/zsh/site-functions; autoload compinit; compinit -u -D"),
    "fish": (
        "fish --no-config",
        f"set fish_complete_path {SHARE}/fish/vendor_completions.d; "
        "set fish_autosuggestion_enabled 0; bind \\t complete",
    ),
}
PROGRAM = f"""#!/bin/sh
[ -z "$_SYNODCTL_COMPLETE" ] || exec {sys.executable} -m synod
printf '<<%s>>\\n' "$*"
"""
Enter = Callable[[str], str]


@pytest.fixture(params=SHELLS)
def enter(request: pytest.FixtureRequest, tmp_path: Path, root: Path) -> Iterator[Enter]:
    (tmp_path / "synodctl").write_text(PROGRAM)
    (tmp_path / "synodctl").chmod(0o755)
    # Without this folder, fish starts a background process that reads all manual pages.
    (tmp_path / ".local/share/fish/generated_completions").mkdir(parents=True)
    environment = {
        **os.environ,
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "PYTHONPATH": os.pathsep.join(sys.path),
        "TERM": "xterm",
    }
    command, setup = SHELLS[request.param]
    with pexpect.spawn(command, env=environment, cwd=tmp_path, encoding="utf-8", timeout=120) as shell:
        shell.sendline(setup)

        def call(keys: str) -> str:
            shell.sendline(f"synodctl {keys}")
            shell.expect("<<(.*)>>")
            return str(shell.match[1])

        call("")
        yield call


def test_verbs_options_and_values(enter: Enter) -> None:
    assert enter("cluster-log mi\t") == "cluster-log migrate"
    assert enter("list-u\t--no-le\t--json=s\t") == "list-units --no-legend --json=short"
    assert enter("set-property Strategy=b\t") == "set-property Strategy=balanced"


def test_names_from_the_agent(enter: Enter, agent: ScriptedAgent) -> None:
    names = ("job@a.service", "ip@fd00::1.service", r"srv-a\x2db.mount")
    agent.answers(final(data=complete(list[UnitInfo], [{"unit": name} for name in names])))
    assert enter("start job@a\tip@fd00::\tsrv\t") == f"start {' '.join(names)}"
    assert enter("start srv-a\\\\x\t") == f"start {names[2]}"
    agent.answers(final(data=complete(list[NodeInfo], [{"name": "node1"}])))
    assert enter("move db \t") == "move db node1"


def test_files_are_offered_only_where_the_verb_takes_one(enter: Enter, tmp_path: Path) -> None:
    (tmp_path / "web.service").touch()
    assert enter("verify we\t") == "verify web.service"
    assert enter("lab up --deb=we\t") == "lab up --deb=web.service"
    assert enter("drain we\t") == "drain we"
