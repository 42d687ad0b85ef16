# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl monitor`` continues from its cursor, and says why it had to."""

import json
from pathlib import Path

import pytest

from synod.base.exits import ExitStatus
from synod.cli.verbs.status.hooks import environment
from synod.model.events.records import Event
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

LOST = Event(kind="node-lost", node="b", text="b is lost", time=1_500_000, cursor="c:5:0:a")
FENCED = Event(kind="node-fenced", node="b", text="b is fenced", cursor="c:8:0:a")
LEFT = final(ExitStatus.NOT_CONFIGURED, "this node has left its cluster")


def batch(cursor: str, event: Event) -> bytes:
    return json.dumps({"events": [event.as_data()], "cursor": cursor, "node": "a"}).encode() + b"\n"


@pytest.mark.parametrize(
    ("ending", "reason"), [(b'{"events": [', "closed"), (final(ExitStatus.TIMEOUT, "cut off"), "cut off")]
)
def test_it_continues(agent: ScriptedAgent, synodctl: Synodctl, ending: bytes, reason: str) -> None:
    agent.answers(batch("c:6:0:a", LOST) + ending, batch("c:9:0:a", FENCED) + LEFT)
    option = f"--cursor-file={agent.path.with_name('cursor')}"
    ran = synodctl("monitor", option)
    assert (ran.status, reason in ran.err) == (ExitStatus.NOT_CONFIGURED, True)
    assert ran.out.splitlines() == [
        "1970-01-01T00:00:01.500Z node-lost       b is lost",
        "-                        node-fenced     b is fenced",
    ]
    assert json.loads(synodctl("monitor", "--json", option).out) == FENCED.as_data()
    assert [one["params"]["cursor"] for one in agent.heard] == ["", "c:6:0:a", "c:9:0:a"]


def test_bad_input_gets_one_line(root: Path, synodctl: Synodctl) -> None:
    (root / "notes").write_text("precious")
    for option, status in (
        ("--after-cursor=x", ExitStatus.USAGE),
        ("--run-hooks", ExitStatus.USAGE),
        (f"--cursor-file={root}/notes", ExitStatus.NOT_CONFIGURED),
        ("--json", ExitStatus.NO_AGENT),
    ):
        ran = synodctl("monitor", option)
        assert (ran.status, ran.err.count("\n")) == (status, 1)
    assert (root / "notes").read_text() == "precious"


def test_the_text_of_an_alarm_sets_no_other_variable_of_a_hook() -> None:
    lines = environment(Event(kind="alarm-raised", text='"\nPATH=$x\\'), "a").splitlines()
    assert r'SYNOD_EVENT_TEXT="\" PATH=\$x\\"' in lines


def test_an_error_names_the_cursor_file(root: Path, agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(batch("c:6:0:a", LOST) + LEFT)
    assert f"{root}/no/cur: cannot save" in synodctl("monitor", f"--cursor-file={root}/no/cur").err
