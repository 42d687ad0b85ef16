# SPDX-License-Identifier: LGPL-2.1-or-later
"""set-parent, and the output of status and list-nodes for a cluster with two tiers."""

import pytest

from synod.api.replies import NodeInfo, Status
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final


def child(name: str, parent: str, state: str = "online") -> dict[str, object]:
    return {"name": name, "child": True, "parent": parent, "state": state}


def test_it_waits_for_the_children_that_are_online(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(
        final(),
        *(
            final(data=complete(list[NodeInfo], [child("x", parent), child("y", "", "off")]))
            for parent in "ab"
        ),
    )
    ran = synodctl("set-parent", "x", "y", "b")
    assert agent.heard[0] == {"method": "set-parent", "params": {"nodes": ["x", "y"], "parent": "b"}}
    assert ran.status == 0
    assert ran.err == "Not online, so the preference applies later: y.\nAttached to b: x.\n"


def test_avoid_waits_for_the_new_parents(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    first, *later = (
        final(data=complete(list[NodeInfo], [child("x", parent), child("y", "c")]))
        for parent in ("a", "a", "", "b")
    )
    agent.answers(first, final(), *later)
    assert synodctl("set-parent", "--avoid", "a").err.splitlines() == [
        "Attached to b: x.",
        "Children avoid a until you run: synodctl set-parent --reset a",
    ]


def test_a_child_that_stays_is_named(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(), final(data=complete(list[NodeInfo], [child("x", "a")])))
    ran = synodctl("set-parent", "x", "b", "--timeout=1s")
    assert ran.status == 124
    assert "x did not move in time; the preference remains set" in ran.err


@pytest.mark.parametrize("words", ["x", "--avoid", "--avoid --reset a"])
def test_a_wrong_form_changes_nothing(agent: ScriptedAgent, synodctl: Synodctl, words: str) -> None:
    ran = synodctl("set-parent", *words.split())
    assert (ran.status, ran.err.count("\n"), agent.heard) == (2, 1, [])


def test_list_nodes_shows_parents_and_preferences(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(
        final(
            data=complete(
                list[NodeInfo], [{"name": "a", "avoided": True}, child("x", "b") | {"preferred_parent": "c"}]
            )
        )
    )
    ends = [line.split()[-2:] for line in synodctl("list-nodes").out.splitlines()[:3]]
    assert ends == [["PARENT", "PREFERENCE"], ["-", "avoided"], ["b", "c"]]


def test_the_status_of_a_thousand_nodes_fits_on_a_screen(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    names = [f"n{number}" for number in range(1000)]
    up, down = names[:900], names[900:]
    nodes = [*(child(name, "a") for name in up), *(child(name, "", "lost") for name in down)]
    unit = {
        "unit": "x.service",
        "placed_on": up,
        "reason": f"x.service runs on {', '.join(up)}",
        "instances": [{"node": name, "state": "unknown" if name in down else "active"} for name in names],
    }
    own = {"member": True, "quorate": True, "node": "n7", "lease": "not-needed"}
    agent.answers(
        final(
            data=complete(
                Status, own | {"nodes": [{"name": "a", "state": "online"}, *nodes], "units": [unit]}
            )
        )
    )
    lines = [line.strip() for line in synodctl("status").out.splitlines()]
    assert len(lines) < 45
    assert max(map(len, lines)) < 120
    assert {
        "Warning: n900, n901, n902, n903, n904 and 95 more are lost",
        "Children: 900 on a",
        "Parent: a",
        "Lease: not needed: this node runs no exclusive unit",
        "... and 981 more (899 online, 82 lost); see: synodctl list-nodes",
    } <= set(lines)
    assert "900x:active,100x:unknown" in lines[-1]
