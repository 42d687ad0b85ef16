# SPDX-License-Identifier: LGPL-2.1-or-later
"""A mistyped verb, unit or node gets a suggestion, in the one line of its error."""

import pytest

from synod.api.replies import NodeInfo, UnitInfo
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

NODES = final(data=complete(list[NodeInfo], [{"name": "node1"}, {"name": "node2"}]))
UNITS = final(data=complete(list[UnitInfo], [{"unit": "nginx.service"}, {"unit": "db.service"}]))


@pytest.mark.parametrize(
    ("words", "end"),
    [
        ("stauts", "No such command 'stauts'; did you mean status?"),
        ("ticket grnat db", "No such command 'grnat'; did you mean grant?"),
        ("start synod-address@192.0.2.7/24", "write -24 instead of /24; try: synodctl start --help"),
    ],
)
def test_a_wrong_word(root: object, synodctl: Synodctl, words: str, end: str) -> None:
    ran = synodctl(*words.split())
    assert (ran.status, ran.err.count("\n"), ran.err.endswith(f"{end}\n")) == (2, 1, True)


def test_a_question_gets_no_suggestion_that_changes_something(synodctl: Synodctl) -> None:
    ran = synodctl("is-enabled", "nginx")
    assert (ran.status, "enable?" in ran.err, "disable?" in ran.err) == (2, False, False)


@pytest.mark.parametrize(
    ("words", "name", "suggestion"),
    [
        ("start ngnix", "ngnix.service", "; did you mean nginx.service?"),
        ("why ngnix", "ngnix.service", "; did you mean nginx.service?"),
        ("move nginx nod2", "nod2", "; did you mean node2?"),
        ("status node1", "node1.service", "; node1 is a node, see: synodctl list-nodes"),
        ("drain node9", "node9", ""),
        ("stop nginx", "nginx.service", ""),
    ],
)
def test_a_wrong_name(
    agent: ScriptedAgent, synodctl: Synodctl, words: str, name: str, suggestion: str
) -> None:
    agent.answers(final(5, f"no '{name}'"), NODES, UNITS)
    ran = synodctl(*words.split())
    assert (ran.status, ran.err) == (5, f"synodctl: no '{name}'{suggestion}\n")


def test_the_error_stays_if_the_agent_ends_before_the_suggestion(
    agent: ScriptedAgent, synodctl: Synodctl
) -> None:
    agent.answers(final(5, "no 'nod2'"), b"")
    ran = synodctl("drain", "nod2")
    assert (ran.status, ran.err) == (5, "synodctl: no 'nod2'\n")
