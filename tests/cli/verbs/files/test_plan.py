# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl plan`` and ``synodctl apply``, with local unit files and the state that the agent returns."""

import json
from base64 import b64encode
from hashlib import sha256
from pathlib import Path

import pytest

from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.model.commands import (
    Desired,
    DrainNode,
    InitCluster,
    NodeState,
    ReportSpecs,
    SetDesired,
    SetNode,
    SpecReport,
)
from synod.model.rows import Grant, NodeRow, Row
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

NODE, DB = NodeName("node1"), UnitName("db.service")


def answer(*, is_drained: bool = False) -> bytes:
    """Describe a cluster of one node, which db.service avoids, though somebody has started it."""
    state, spec = ClusterState(), UnitSpec(unit=DB, avoid_nodes=(NODE,))
    for index, command in enumerate(
        (
            InitCluster(cluster="c", cluster_id="i", node=NODE, address="a", port=1, fingerprint="f"),
            SetNode(node=NODE, state=NodeState.ONLINE, boot="1"),
            ReportSpecs(node=NODE, reports=(SpecReport(unit=DB, spec=spec),)),
            SetDesired(unit=DB, desired=Desired.STARTED, node=NODE),
            DrainNode(node=NODE, is_drained=is_drained),
        )[: 5 if is_drained else 4]
    ):
        assert not state.apply(command, index + 1).refusal
    image = b64encode(encode_state(state)).decode()
    return final(data={"node": NODE, "image": image, "active": []})


def about_to_move(files: dict[str, bytes] | None = None) -> bytes:
    """Describe a cluster in which somebody has just said where db.service is to run."""
    state, other = ClusterState(cluster="c", cluster_id="i"), NodeName("node2")
    for name in (NODE, other):
        state.nodes[name] = NodeRow(
            name=name, address="a", port=1, fingerprint="f", state=NodeState.ONLINE, boot="1"
        )
    state.files.contents.update(files or {})
    spec = UnitSpec(unit=DB)
    state.rows[DB] = Row(
        unit=DB,
        spec=spec,
        reports=NodeMap(dict.fromkeys(state.nodes, state.specs.add(spec))),
        pin=other,
        desired=Desired.STARTED,
        grants={0: Grant(instance=0, node=NODE, epoch=Epoch(1))},
    )
    return final(data={"node": NODE, "image": b64encode(encode_state(state)).decode(), "active": []})


@pytest.fixture
def waiting(agent: ScriptedAgent) -> ScriptedAgent:
    agent.answers(answer())
    return agent


def write(root: Path, name: str, text: str) -> str:
    file = root / "new" / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return str(file)


def test_a_unit_that_gets_a_place(waiting: ScriptedAgent, synodctl: Synodctl, root: Path) -> None:
    file = write(root, "db.service", "[Service]\nExecStart=/bin/true\n[X-Synod]\nPriority=1\n")
    ran = synodctl("plan", file)
    assert (ran.status, ran.err) == (10, "")
    assert ran.out.splitlines()[:2] == [
        "UNIT       ACTION FROM TO    DOWN REASON",
        "db.service start  -    node1 -    it should be running, and may run on node1; "
        "[Service] ExecStart=: in effect from the next start at the latest",
    ]
    digests = {"db.service": sha256(Path(file).read_bytes()).hexdigest()}
    assert waiting.heard == [{"method": "state", "params": {"units": ["db.service"], "files": digests}}]
    assert json.loads(synodctl("plan", file, "--json=short").out)["units"] == [
        {
            "unit": "db.service",
            "action": "start",
            "before": [],
            "after": ["node1"],
            "reason": "it should be running, and may run on node1",
            "changed": ["[Service] ExecStart="],
            "down": None,
        }
    ]


@pytest.mark.parametrize(
    ("times", "words", "data"),
    [
        (
            {"stop": {"usec": 1_200_001, "is_measured": True}, "start": {"usec": 1, "is_measured": True}},
            "about 1s 210ms",
            {"usec": 1_200_002, "measured": True},
        ),
        (
            {"stop": {"usec": 90_000_000, "is_measured": False}, "start": {"usec": 0, "is_measured": True}},
            "at most 1min 30s",
            {"usec": 90_000_000, "measured": False},
        ),
        ({"stop": {"usec": 1, "is_measured": True}, "start": None}, "unknown", None),
    ],
)
def test_for_how_long_a_unit_is_down(
    agent: ScriptedAgent, synodctl: Synodctl, times: object, words: str, data: object
) -> None:
    told = final(data={DB: times})
    agent.answers(about_to_move(), told, about_to_move(), told)
    ran = synodctl("plan", "--no-legend")
    assert (ran.status, ran.err) == (10, "")
    assert ran.out == f"db.service move node1 node2 {words} moved to node2\n"
    assert agent.heard[-1] == {"method": "times", "params": {"units": ["db.service"]}}
    assert json.loads(synodctl("plan", "--json=short").out)["units"][0]["down"] == data


def test_a_unit_that_is_left_alone(waiting: ScriptedAgent, synodctl: Synodctl, root: Path) -> None:
    dropin = write(root, "db.service.d/cluster.conf", "[X-Synod]\nAvoidNodes=node1\nPriority=1\n")
    other = write(root, "plain.service", "[Service]\nExecStart=/bin/true\n")
    ran = synodctl("plan", dropin, other, "--no-legend")
    assert ran.status == 0
    assert [line.split()[:2] for line in ran.out.splitlines()] == [
        ["db.service", "nothing"],
        ["plain.service", "nothing"],
        ["Plan:", planned(synodctl, dropin, other)],
    ]
    assert "it is waiting to be placed" in ran.out
    assert "it is not annotated" in ran.out


def test_a_directory_stands_for_its_units(
    waiting: ScriptedAgent, synodctl: Synodctl, tmp_path: Path
) -> None:
    folder = tmp_path / "site"
    (folder / "db.service.d").mkdir(parents=True)
    for name in ("README.md", "nginx.conf"):
        (folder / name).write_text("not a unit\n")
    assert synodctl("plan", str(folder)).status == 2
    files = {"db.service.d/cluster.conf": "[X-Synod]\n", "new.service": "[Service]\nExecStart=/bin/true\n"}
    for name, text in files.items():
        (folder / name).write_text(text)
    ran = synodctl("plan", str(folder))
    assert "new.service" in ran.out
    assert ran == synodctl("plan", *(str(folder / name) for name in files))


def test_a_file_that_is_none(waiting: ScriptedAgent, synodctl: Synodctl) -> None:
    ran = synodctl("plan", "ghost.service")
    assert (ran.status, ran.out, ran.err) == (2, "", "synodctl: 'ghost.service' is not a file\n")
    assert waiting.heard == []


def planned(synodctl: Synodctl, *files: str) -> str:
    plan_id = json.loads(synodctl("plan", *files, "--json=short").out)["plan_id"]
    assert isinstance(plan_id, str)
    return plan_id


def test_what_was_planned_is_installed_once(agent: ScriptedAgent, synodctl: Synodctl, root: Path) -> None:
    files = [
        write(root, "db.service", "[Service]\nExecStart=/bin/true\n"),
        write(root, "db.service.d/cluster.conf", "[X-Synod]\nPriority=1\n"),
    ]
    agent.answers(answer())
    plan_id = planned(synodctl, *files)
    agent.answers(answer(), final(), answer())
    ran = synodctl("apply", "--plan-id", plan_id, *files)
    units = root / "etc/systemd/system"
    assert (ran.status, ran.err) == (0, "")
    assert ran.out.splitlines() == [
        f"Installed {units}/db.service.",
        f"Installed {units}/db.service.d/cluster.conf.",
    ]
    assert agent.heard[-1] == {"method": "daemon-reload", "params": {}}
    installed = [path for path in units.rglob("*") if path.is_file()]
    assert sorted(path.read_text() for path in installed) == sorted(Path(file).read_text() for file in files)
    assert {path.stat().st_mode & 0o777 for path in installed} == {0o644}
    asked = len(agent.heard)
    assert "already installed" in synodctl("apply", "--plan-id", "of-another-day", *files).out
    assert json.loads(synodctl("apply", *files, "--json=short").out) == {
        "changed": False,
        "files": [],
        "differing": {},
    }
    assert [one["method"] for one in agent.heard[asked:]] == ["state"] * 2


@pytest.mark.parametrize("what", ["the cluster", "a file"])
def test_a_stale_plan_changes_nothing(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, what: str
) -> None:
    file = write(root, "db.service", "[X-Synod]\n")
    agent.answers(answer())
    plan_id = planned(synodctl, file)
    if what == "the cluster":
        agent.answers(answer(is_drained=True))
    else:
        write(root, "db.service", "[X-Synod]\nPriority=1\n")
    ran = synodctl("apply", "--plan-id", plan_id, file)
    assert (ran.status, ran.out) == (9, "")
    assert "since it was made; nothing was installed" in ran.err
    assert not (root / "etc").exists()


def test_units_that_would_wait_for_each_other_are_not_installed(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path
) -> None:
    texts = {
        "db.service": "[X-Synod]\nAfter=web.service\n",
        "web.service": "[X-Synod]\nBindsTo=db.service\n",
    }
    agent.answers(answer())
    ran = synodctl("apply", *(write(root, name, text) for name, text in texts.items()))
    assert (ran.out, ran.err.count("\n"), (root / "etc").exists()) == ("", 1, False)
    assert "web.service waits for db.service waits for web.service [wait-cycle]; nothing was" in ran.err


def test_old_files_are_back_when_systemd_does_not_read_the_new_ones(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path
) -> None:
    old = root / "etc/systemd/system/db.service"
    old.parent.mkdir(parents=True)
    old.write_text("[Unit]\n")
    files = [write(root, "db.service", "[X-Synod]\n"), write(root, "new.service", "[X-Synod]\n")]
    agent.answers(answer(), final(1, "PID 1 refuses"))
    ran = synodctl("apply", *files)
    assert (ran.status, ran.err) == (1, "synodctl: PID 1 refuses\n")
    assert sorted(path.name for path in old.parent.iterdir()) == ["db.service", "db.service.~1~"]
    assert old.read_text() == "[Unit]\n"


def test_a_masked_unit_stays_so(waiting: ScriptedAgent, synodctl: Synodctl, root: Path) -> None:
    mask = root / "etc/systemd/system/db.service"
    mask.parent.mkdir(parents=True)
    mask.symlink_to("/dev/null")
    ran = synodctl("apply", write(root, "db.service", "[X-Synod]\n"))
    assert ran.status == 12
    assert mask.is_symlink()
