# SPDX-License-Identifier: LGPL-2.1-or-later
"""A token can be given without the command line, and refusals show in the status."""

import io
from pathlib import Path

import pytest

from synod.api.replies import Joined, Status
from synod.base.exits import ExitStatus
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final


def test_a_token_is_read_from_a_file(agent: ScriptedAgent, synodctl: Synodctl, tmp_path: Path) -> None:
    (tmp_path / "token").write_text("T\nignored\n")
    agent.answers(final(data=complete(Joined, {})))
    assert synodctl("join", "node1", "--token-file", str(tmp_path / "token")).status == 0
    assert agent.heard[0]["params"]["token"] == "T"


@pytest.mark.parametrize("words", [(), ("--token-file=-",)])
def test_a_token_is_read_from_standard_input(
    agent: ScriptedAgent, synodctl: Synodctl, monkeypatch: pytest.MonkeyPatch, words: tuple[str, ...]
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"T\n")))
    agent.answers(final(data=complete(Joined, {})))
    assert synodctl("join", "node1", *words).status == 0
    assert agent.heard[0]["params"]["token"] == "T"


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (("--token", "T", "--token-file", "/dev/null"), "give either --token or --token-file"),
        (("--token-file", "/dev/null"), "the first line of '/dev/null' is empty"),
        (("--token-file", "/nonexistent"), "'/nonexistent': No such file or directory"),
    ],
)
def test_a_join_needs_one_token(
    agent: ScriptedAgent, synodctl: Synodctl, words: tuple[str, ...], text: str
) -> None:
    ran = synodctl("join", "node1", *words)
    assert (ran.status, ran.err.count("\n"), agent.heard) == (ExitStatus.USAGE, 1, [])
    assert text in ran.err


def test_tokens_are_listed(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=[{"id": "t7kqy2ab", "role": "any", "expires": 86400 * 10**6, "node": "node1"}]))
    assert synodctl("list-tokens", "--no-legend").out == "t7kqy2ab any 1970-01-02 00:00:00 UTC node1\n"


def test_the_status_counts_refusals(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    counts = {"connections": 0, "joins": 3, "messages": 1}
    agent.answers(
        final(
            data=complete(
                Status, {"member": True, "quorate": True, "nodes": [], "units": [], "refused": counts}
            )
        )
    )
    assert "Refused: joins 3, messages 1\n" in synodctl("status").out
