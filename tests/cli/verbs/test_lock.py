# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl lock`` refuses bad arguments before it asks for the lock, and supervises its command."""

import os
import subprocess
import sys

import pytest

from synod.api.replies import LockClaim
from synod.cli.common.options import with_json_mode
from synod.cli.main import run
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.paths import ROOT


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("x", "expected a command"),
        ("x --", "expected a command"),
        ("x -n true", "options come before NAME"),
        ("/x true", "not a valid lock name"),
        ("-oF x true", "no process would hold"),
        ("-w soon x true", "soon"),
        ("-E 256 x true", "256"),
    ],
)
def test_bad_arguments(words: str, text: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["lock", *words.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert text in line


def test_the_options_of_the_command_are_not_changed() -> None:
    assert with_json_mode(["lock", "x", "lsblk", "--json"])[-1] == "--json"


def supervise(setup: str, *, is_advisory: bool = False) -> subprocess.CompletedProcess[str]:
    """Supervise the ``child`` of a script in a new process, because that changes the signal handlers."""
    script = f"""if True:
        import os, signal, subprocess
        from synod.cli.verbs.lock import Lock, _supervise
        held, agent = os.pipe()
        {setup}
        print(_supervise(child, Lock("x", 1, held), is_advisory={is_advisory}))
    """
    command = [sys.executable, "-c", script]
    return subprocess.run(command, cwd=ROOT / "src", capture_output=True, text=True, timeout=60, check=False)


def test_a_loss_is_reported_even_if_the_command_has_already_exited() -> None:
    assert (
        "was lost during the command"
        in supervise("""
        child = subprocess.Popen(["echo", "lost"], stdout=agent)
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
    """).stderr
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")
def test_a_signal_that_cannot_be_passed_on_does_not_release_the_lock() -> None:
    assert (
        supervise("""
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        child = subprocess.Popen(["sh", "-c", "for i in 1 2 3 4 5; do kill $PPID; sleep 0.1; done; exit 3"])
        os.setuid(65534)
    """).stdout
        == "3\n"
    )


def test_the_loss_of_an_advisory_lock_is_reported_while_the_command_runs() -> None:
    assert (
        "the command continues without it"
        in supervise(
            """
        os.write(agent, b"lost")
        child = subprocess.Popen(["head", "-n1"], stdin=subprocess.PIPE)
        os.dup2(child.stdin.fileno(), 2)
    """,
            is_advisory=True,
        ).stdout
    )


def test_the_list_names_a_lost_holder(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(
        final(data=complete(list[LockClaim], [{"name": "x", "node": "b", "token": 1, "node_state": "lost"}]))
    )
    assert "'b' is lost and cannot release its locks" in synodctl("list-locks").err
