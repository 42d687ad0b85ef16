# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl why``: the explanations that it derives from the replicated state in the agent's reply."""

import json
from base64 import b64encode
from datetime import UTC, datetime
from pathlib import Path

import pytest

from synod.api.replies import Status
from synod.base.ids import Index, NodeName, Term, UnitName
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Entry, HardState, ReqId
from synod.log.wal.frames import Identity
from synod.log.wal.times import note
from synod.log.wal.wal import Wal, create
from synod.model.commands import (
    Desired,
    DrainNode,
    InitCluster,
    NewGrant,
    NodeState,
    Plan,
    ReportSpecs,
    SetDesired,
    SetNode,
    SpecReport,
)
from synod.model.encoding import encode_command
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.whatif import counterfactual
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

NODE, DB = NodeName("node1"), UnitName("db.service")
ANSWER = {
    "unit": DB,
    "text": "no node may run db.service (node1: the node is drained)",
    "nodes": {
        "node1": {"score": -1000000, "reasons": [], "blocked": "the node is drained", "placed": False}
    },
}
TABLE = """
NODE  SCORE     PLACED REASONS
node1 -INFINITY no     the node is drained

1 node listed.
"""


def image(*, is_drained: bool = False, avoids: bool = False, is_wanted: bool = True) -> str:
    state = ClusterState()
    spec = UnitSpec(unit=DB, avoid_nodes=(NODE,) if avoids else ())
    for index, command in enumerate(
        (
            InitCluster(cluster="c", cluster_id="i", node=NODE, address="a", port=1, fingerprint="f"),
            SetNode(node=NODE, state=NodeState.ONLINE, boot="1"),
            ReportSpecs(node=NODE, reports=(SpecReport(unit=DB, spec=spec),)),
            DrainNode(node=NODE, is_drained=is_drained),
            SetDesired(unit=DB, desired=Desired.STARTED if is_wanted else Desired.STOPPED, node=NODE),
        )
    ):
        assert not state.apply(command, index + 1).refusal
    return b64encode(encode_state(state)).decode()


def test_the_command_that_lets_it_run(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=ANSWER | {"state": image(is_drained=True)}))
    ran = synodctl("why", "db")
    said = "It would run on node1 if node1 were not drained: synodctl undrain node1"
    assert (ran.status, ran.err, ran.out) == (0, "", f"{ANSWER['text']}\n{said}\n{TABLE}")
    assert json.loads(synodctl("why", "db", "--json=short").out) == ANSWER | {
        "counterfactual": {
            "node": "node1",
            "constraints": [
                {
                    "text": "node1 is drained",
                    "otherwise": "node1 were not drained",
                    "command": "synodctl undrain node1",
                }
            ],
        },
        "proved": True,
    }


def test_several_things_of_which_one_is_no_command(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=ANSWER | {"state": image(is_drained=True, avoids=True)}))
    assert synodctl("why", "db", "--node=node1").out.splitlines()[1] == (
        "It would run on node1 if node1 were not drained and AvoidNodes=node1 of db.service were removed: "
        "synodctl undrain node1"
    )


def test_nothing_is_in_the_way(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=ANSWER | {"state": image()}))
    for words in ((), ("--node", "node1")):
        assert synodctl("why", "db", *words).out == f"{ANSWER['text']}\n{TABLE}"


def test_not_everything_was_tried(
    agent: ScriptedAgent, synodctl: Synodctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.answers(final(data=ANSWER | {"state": image(avoids=True, is_wanted=False)}))
    monkeypatch.setattr(counterfactual, "TRIALS_MAX", 0)
    monkeypatch.setattr(counterfactual, "GUESSES_MAX", 3)
    assert synodctl("why", "db").out.splitlines()[1] == (
        "It would run on node1 if db.service were started and AvoidNodes=node1 of db.service were removed "
        "(the search was incomplete, so fewer changes may be enough): synodctl start db.service"
    )
    monkeypatch.setattr(counterfactual, "GUESSES_MAX", 2)
    said = "No change was found that would let it run on node1, but the search was incomplete."
    assert synodctl("why", "db", "--node=node1").out.splitlines()[1] == said
    assert '"proved": false' in synodctl("why", "db", "--json=short").out


@pytest.fixture
def history(root: Path) -> None:
    """Lay down a log: db.service was started in 2001, and its node drained in 2002."""
    log, owner = root / "var/lib/synod/log/wal", Identity(cluster="i", node=NODE)
    log.parent.mkdir(parents=True)
    create(log, owner)
    wal, _ = Wal.open(log, owner)
    grant = NewGrant(unit=DB, instance=0, node=NODE)
    spec = UnitSpec(unit=DB)
    for index, (year, command) in enumerate(
        (
            (
                2000,
                InitCluster(cluster="c", cluster_id="i", node=NODE, address="a", port=1, fingerprint="f"),
            ),
            (2000, SetNode(node=NODE, state=NodeState.ONLINE, boot="1")),
            (2000, ReportSpecs(node=NODE, reports=(SpecReport(unit=DB, spec=spec),))),
            (2001, SetDesired(unit=DB, desired=Desired.STARTED, node=NODE)),
            (2001, Plan(revision=4, grants=(grant,), revokes=())),
            (2002, DrainNode(node=NODE, is_drained=True)),
        ),
        1,
    ):
        request = ReqId(client=NODE, boot="1", seq=index)
        entry = Entry(index=Index(index), term=Term(1), payload=encode_command(command), req=request)
        hard = HardState(term=Term(1), commit=Index(index - 1))
        write = Persist(seq=index, hard_state=hard, truncate_from=None, entries=(entry,))
        wal.append([write])
        note(log, [write], datetime(year, 1, 1, tzinfo=UTC).timestamp())
    wal.close()


@pytest.mark.parametrize(
    ("when", "said"),
    [
        (
            "2000-06-01",
            "After entry 3 (2000-01-01 00:00:00 UTC): no start of db.service has been requested yet",
        ),
        ("4", "After entry 4 (2001-01-01 00:00:00 UTC): db.service is not placed on any node"),
        (
            "2001-06-01 12:00",
            "After entry 5 (2001-01-01 00:00:00 UTC): db.service is placed on node1 "
            "(since 2001-01-01 00:00:00 UTC)",
        ),
    ],
)
@pytest.mark.usefixtures("history")
def test_where_it_was_at_another_time(synodctl: Synodctl, when: str, said: str) -> None:
    ran = synodctl("why", "db", "--at", when)
    assert (ran.status, ran.err, ran.out.splitlines()[0]) == (0, "", said)
    assert "node1" in ran.out.splitlines()[-3]


@pytest.mark.usefixtures("history")
def test_only_the_agent_knows_whether_the_last_entry_counts(
    agent: ScriptedAgent, synodctl: Synodctl
) -> None:
    agent.answers(final(data=complete(Status, {})))
    ran = synodctl("why", "db", "--at=-1s")
    assert (ran.status, ran.err) == (5, "synodctl: the local log has the state at entries 0 to 5, not 6\n")
    for applied, blocked in ((5, ""), (6, "the node is drained")):
        agent.answers(final(data=complete(Status, {"applied_index": applied})))
        found = json.loads(synodctl("why", "db", "--at=-1s", "--json=short").out)
        assert (found["entry"], found["nodes"]["node1"]["blocked"]) == (applied, blocked)


@pytest.mark.usefixtures("history")
def test_what_would_have_let_it_run(synodctl: Synodctl) -> None:
    assert synodctl("why", "db", "--at=3").out.splitlines()[1] == (
        "It would have run on node1 if db.service were started."
    )


@pytest.mark.parametrize(
    ("when", "status", "said"),
    [
        ("1999-01-01", 5, "is not available: the local log only goes back to 2000-01-01 00:00:00 UTC"),
        ("1", 5, "after entry 1, no node of the cluster has an annotated unit 'db.service'"),
        ("last night", 2, "'last night' is not a time"),
        ("-soon", 2, "'-soon' is not a time"),
    ],
)
@pytest.mark.usefixtures("history")
def test_times_of_which_nothing_is_known(synodctl: Synodctl, when: str, status: int, said: str) -> None:
    ran = synodctl("why", "db", f"--at={when}")
    assert (ran.status, ran.out) == (status, "")
    assert said in ran.err


@pytest.mark.usefixtures("root")
def test_where_there_is_no_log(synodctl: Synodctl) -> None:
    assert synodctl("why", "db", "--at=1").err == (
        "synodctl: this node has no log; run this command on a member of the cluster\n"
    )


def test_a_node_that_is_none(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=ANSWER))
    ran = synodctl("why", "db", "--node", "node9")
    assert (ran.status, ran.out) == (5, "")
    assert ran.err == "synodctl: 'node9' is not a node of this cluster; see: synodctl list-nodes\n"


@pytest.mark.parametrize("state", ["?", "AAAA", ""])
def test_a_state_of_another_shape_is_not_understood(
    agent: ScriptedAgent, synodctl: Synodctl, state: str
) -> None:
    agent.answers(final(data=ANSWER | {"state": state}))
    ran = synodctl("why", "db")
    assert (ran.status, ran.out) == (1, "")
    assert "cannot parse the agent's reply; the agent may run a different version" in ran.err
