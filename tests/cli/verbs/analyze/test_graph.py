# SPDX-License-Identifier: LGPL-2.1-or-later
"""``list-dependencies`` and ``dot``, with the replies of the real engine."""

import subprocess
from xml.etree import ElementTree

import pytest

from synod.engine.status.cluster import list_dependencies
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.scenarios.helpers import SEC, cluster, node_of, on, spec, systemctl


@pytest.fixture(scope="module")
def replies() -> list[bytes]:
    """The reply of a with a quorum, and without one."""
    world = cluster(
        on(r"my\x2ddisk", "a", before="db"),
        on("db", "a", requires=r"my\x2ddisk"),
        on("web", "b", binds_to="db", after="db", wants="cache"),
        on("cache", "c", wants="db"),
        spec("ping", wants="pong"),
        spec("pong", wants="ping gone"),
        spec("part", part_of="web"),
    )
    world.run(3 * SEC)
    systemctl(world, "a", "start", "web")
    world.run(SEC)
    quorate = final(data=list_dependencies(node_of(world, "a")))
    world["b"].power_cut()
    world["c"].power_cut()
    world.run(10 * SEC)
    return [quorate, final(data=list_dependencies(node_of(world, "a")))]


@pytest.fixture(autouse=True)
def _answer(agent: ScriptedAgent, replies: list[bytes]) -> None:
    agent.answers(replies[0])


def test_all_trees_with_a_cycle_and_a_missing_unit(synodctl: Synodctl) -> None:
    assert (
        synodctl("list-dependencies").out
        == r"""
web.service                         active on b
├─cache.service          Wants      active on c
│ └─db.service           Wants      active on a
│   └─my\x2ddisk.service Requires   active on a
├─db.service ...         BindsTo    active on a
└─part.service           ConsistsOf inactive
ping.service                        inactive
└─pong.service           Wants      inactive
  ├─gone.service         Wants      not-found
  └─ping.service ...     Wants      inactive
""".lstrip()
    )


def test_reverse(synodctl: Synodctl) -> None:
    assert (
        synodctl("list-dependencies", "--reverse", "db").out
        == """
db.service              active on a
├─cache.service Wants   active on c
│ └─web.service Wants   active on b
└─web.service   BindsTo active on b
""".lstrip()
    )


@pytest.mark.parametrize("verb", ["list-dependencies", "dot"])
def test_an_unknown_unit(synodctl: Synodctl, verb: str) -> None:
    ran = synodctl(verb, "wbe")
    assert (ran.status, ran.out, ran.err.count("\n")) == (5, "", 1)


@pytest.mark.parametrize("verb", ["list-dependencies", "dot"])
def test_no_quorum(agent: ScriptedAgent, replies: list[bytes], synodctl: Synodctl, verb: str) -> None:
    agent.answers(replies[1])
    ran = synodctl(verb, "web")
    assert "no quorum" in ran.err
    assert "unknown on b" in ran.out
    assert "inactive" not in ran.out  # a has stopped db, which may now run elsewhere


def test_dot_selects_edges(synodctl: Synodctl) -> None:
    assert [line for line in synodctl("dot", "--order", "my*").out.splitlines() if "->" in line] == [
        r'  "db.service" -> "my\\x2ddisk.service" [label="After", color="green"];'
    ]


@pytest.mark.slow
@pytest.mark.sweep(keep=0)
def test_graphviz_draws_the_graph(synodctl: Synodctl) -> None:
    source = synodctl("dot").out
    done = subprocess.run(["dot", "-Tsvg"], input=source, capture_output=True, text=True, check=True)
    picture = ElementTree.fromstring(done.stdout)
    kinds = [group.get("class") for group in picture.findall(".//{*}g")]
    assert (done.stderr, *map(kinds.count, ("cluster", "node", "edge"))) == ("", 3, 8, 8)
    assert r"my\x2ddisk.service" in [text.text for text in picture.findall(".//{*}text")]
