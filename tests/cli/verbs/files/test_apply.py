# SPDX-License-Identifier: LGPL-2.1-or-later
"""Files that ``synodctl apply --all-nodes`` refuses. tests/nodes/units/test_apply.py has the rest."""

import io
import tempfile
from base64 import b64encode
from pathlib import Path

import pytest

from synod.api.replies import NodeInfo
from synod.base.ids import NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.early.paths import CLUSTER_ALIASES
from synod.host.paths import Paths
from synod.host.unit_files import replace
from synod.model.commands import NodeState
from synod.model.rows import NodeRow, Row
from synod.model.snapshot import encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.cli.verbs.files.test_plan import NODE, about_to_move, answer, write

SERVICE = "[Service]\nExecStart=/bin/true\n"


@pytest.mark.parametrize(
    ("name", "text", "status", "reason"),
    [
        ("b.service", f"{SERVICE}[X-Synod]\nInstances=many\n", 6, "b.service:4: "),
        ("b.service", f"{SERVICE}KillMode=process\n[X-Synod]\n", 6, "[kill-mode]"),
        ("b.service", "[Service]\nExecStrat=/bin/true\n", 6, "b.service:2: Unknown key"),
        ("b.service", f"{SERVICE}[X-Synod]\nNode=a\n", 6, "b.service:4: b.service: error: 'Node=' is not a"),
        ("a.service.d/b.conf", "[X-Synod]\nRequire=b.service\n", 6, "did you mean Requires=?"),
        ("b.service", "", 6, "would mask the unit"),
        ("b.timer", "[Timer\n", 6, "b.timer:1: "),
        ("notes.txt", SERVICE, 2, "is not the name of a unit file"),
        ("other/a.service", "[Unit]\n", 2, "two different files"),
        pytest.param("b.service", "#\n" * 300_000, 2, "512 KiB", id="large"),
    ],
)
def test_one_bad_file_keeps_all_from_the_agent(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, name: str, text: str, status: int, reason: str
) -> None:
    ran = synodctl("apply", "--all-nodes", write(root, "a.service", SERVICE), write(root, name, text))
    (line,) = ran.err.splitlines()
    assert reason in line
    assert (ran.status, agent.heard) == (status, [])


def test_names_that_do_not_exist_are_reported_and_installed(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path
) -> None:
    (root / "usr/bin").mkdir(parents=True)
    (root / "usr/bin/curl").touch()
    keys = "Nodes=node1 nod2\nHealthCheck=crul -f\nFailureRetry=yes\nX-Own=1\n"
    agent.answers(about_to_move(), final())
    ran = synodctl("apply", write(root, "a.service", f"{SERVICE}[X-Synod]\n{keys}"))
    assert (ran.status, keys in (root / "etc/systemd/system/a.service").read_text()) == (0, True)
    assert ":4: a.service: warning: Nodes= names nod2, which is not a member; did you mean node2" in ran.err
    assert "cannot execute crul: no such file; did you mean curl?" in ran.err


@pytest.mark.parametrize("verb", ["edit", "revert"])
def test_an_alias_of_another_node_does_not_choose_the_files(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, verb: str
) -> None:
    (root / CLUSTER_ALIASES).parent.mkdir(parents=True)
    (root / CLUSTER_ALIASES).write_text("web.service db.service\n")
    agent.answers(answer())
    assert "no files found for 'web.service'" in synodctl(verb, "web").err


@pytest.mark.parametrize("scope", [(), ("--all-nodes",)], ids=["here", "all-nodes"])
@pytest.mark.parametrize("is_installed", [True, False])
def test_a_running_unit_keeps_its_annotation(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, scope: tuple[str, ...], *, is_installed: bool
) -> None:
    if is_installed:
        replace(Paths(root=root), {"db.service": f"{SERVICE}[X-Synod]\n".encode()})
    agent.answers(about_to_move())
    ran = synodctl("apply", *scope, write(root, "db.service", SERVICE))
    assert ("would lose its annotation" if is_installed else "lacks the files") in ran.err
    assert (ran.status, len(agent.heard)) == (12, 1)


@pytest.mark.parametrize(
    ("name", "text", "options", "is_refused"),
    [
        ("old.service.d/cluster.conf", "[X-Synod]\n", (), True),
        ("old.service", f"{SERVICE}[X-Synod]\n", (), True),
        ("old.service.d/cluster.conf", "[X-Synod]\n", ("--force",), False),
        ("old.service.d/cluster.conf", "[X-Synod]\nInstances=all\n", (), False),
        ("old.service.d/installed.conf", "[X-Synod]\n", (), True),
        ("gated.service.d/cluster.conf", "[X-Synod]\nPriority=1\n", (), False),
        ("new.service", f"{SERVICE}[X-Synod]\n", (), False),
    ],
)
@pytest.mark.parametrize("state", ["lost", "suspect"])
def test_an_absent_node_prevents_the_first_annotation_of_an_existing_unit(
    agent: ScriptedAgent,
    synodctl: Synodctl,
    root: Path,
    name: str,
    text: str,
    options: tuple[str, ...],
    is_refused: bool,
    state: str,
) -> None:
    replace(
        Paths(root=root),
        {"old.service": SERVICE.encode(), "gated.service": f"{SERVICE}[X-Synod]\n".encode()},
    )
    if "installed" in name:
        replace(Paths(root=root), {name: text.encode()})
    cluster = ClusterState(cluster="c", cluster_id="i")
    for node, logged in (NODE, "online"), (NodeName("node2"), "lost" if state == "lost" else "online"):
        cluster.nodes[node] = NodeRow(
            name=node, address="a", port=1, fingerprint="f", state=NodeState(logged)
        )
    agent.answers(
        final(data={"node": NODE, "image": b64encode(encode_state(cluster)).decode(), "active": []}),
        final(data=complete(list[NodeInfo], [{"name": "node2", "state": state}])),
    )
    ran = synodctl("apply", "--all-nodes", "--dry-run", *options, write(root, name, text))
    assert (ran.status, "a second time on node2" in ran.err) == (12 if is_refused else 10, is_refused)


def test_a_witness_does_not_revert_a_running_unit(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(about_to_move({"db.service.d/cluster.conf": b"[X-Synod]\n"}))
    ran = synodctl("revert", "db")
    assert (ran.status, "lacks the files" in ran.err) == (12, True)


DROPIN = "synod-ocf@db.service.d/resource.conf"
RESOURCE = "[X-OCF]\nAgent=ocf:heartbeat:Dummy\nParameter=fake=canary\n"


@pytest.mark.parametrize("scope", [(), ("--all-nodes",)], ids=["here", "all-nodes"])
@pytest.mark.parametrize(("part", "mode"), [(".", 0o600), (".", 0o640), ("..", 0o700), ("link", 0o600)])
def test_a_private_file_is_refused(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, scope: tuple[str, ...], part: str, mode: int
) -> None:
    path = Path(write(root, DROPIN, RESOURCE))
    (path.parent if part == ".." else path).chmod(mode)
    if part == "link":
        path.symlink_to(path.rename(root / "hidden"))
    ran = synodctl("apply", *scope, write(root, "a.service", SERVICE), str(path))
    (line,) = ran.err.splitlines()
    assert (ran.status, agent.heard, "LoadCredential=" in line) == (12, [], True)
    assert not list(root.glob("etc/systemd/system/*"))


@pytest.mark.parametrize(
    ("line", "is_refused"),
    [
        ("Parameter=test_passwd=canary", True),
        ("Parameter=url=mysql://me:canary@db/", True),
        ("[Service]\nEnvironment=DB_PASSWORD=canary", True),
        ("Credential=password=db\nParameter=secret=/etc/db.secret\nParameter=bypass=yes", False),
    ],
)
def test_a_password_is_refused(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, line: str, *, is_refused: bool
) -> None:
    agent.answers(answer())
    ran = synodctl("apply", "--dry-run", write(root, DROPIN, f"{RESOURCE}{line}\n"))
    assert (ran.status, "canary" in ran.err) == (12 if is_refused else 10, False), ran.err


def test_edit_refuses_a_password(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = f"{SERVICE}[X-Synod]\nHealthCheck=/bin/true --password=canary\n"
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
    monkeypatch.setattr(tempfile, "tempdir", str(root))  # for the draft that is kept
    agent.answers(answer(), final(data={"contents": {}, "nodes": []}))
    ran = synodctl("edit", "--full", "--force", "--stdin", "a.service")
    assert (ran.status, "a.service:4: all users could read" in ran.err) == (12, True), ran.err
    assert "set-files" not in [one["method"] for one in agent.heard]


@pytest.mark.parametrize(("name", "options"), [("a.service", ["--full"]), ("a.service.d/cluster.conf", [])])
def test_edit_refuses_a_private_file(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, name: str, options: list[str], monkeypatch
) -> None:
    replace(Paths(root=root), {"a.service": SERVICE.encode(), name: f"{SERVICE}# canary\n".encode()})
    (root / "etc/systemd/system" / name).chmod(0o600)
    monkeypatch.setenv("SYSTEMD_EDITOR", f"sh -c 'cp $0 {root}/draft; false'")
    agent.answers(answer())
    ran = synodctl("edit", *options, "a.service")
    assert (ran.status, "is private" in ran.err) == (12, True)
    monkeypatch.setattr(tempfile, "tempdir", str(root))  # for the draft that is kept
    synodctl("edit", "--drop-in=other", "a.service")
    assert name in (root / "draft").read_text()
    assert "canary" not in (root / "draft").read_text()


@pytest.mark.parametrize(("old", "new"), [(0o600, 0o600), (0o640, 0o600), (0o664, 0o664)])
def test_a_replaced_file_gets_no_new_readers(root: Path, old: int, new: int) -> None:
    replace(Paths(root=root), {DROPIN: b"old"})
    (path := root / "etc/systemd/system" / DROPIN).chmod(old)
    replace(Paths(root=root), {DROPIN: b"new"})
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("new", new)


@pytest.mark.parametrize("verb", [("apply",), ("apply", "--all-nodes"), ("plan",)], ids=" ".join)
def test_the_units_of_other_nodes_count_towards_the_limits(
    agent: ScriptedAgent, synodctl: Synodctl, root: Path, verb: tuple[str, ...]
) -> None:
    state, names = ClusterState(), tuple(UnitName(f"s{place}.service") for place in range(1000))
    state.nodes[NODE] = NodeRow(name=NODE, address="a", port=1, fingerprint="f", state=NodeState.ONLINE)
    for unit in (UnitName(f"a{place}.service") for place in range(20)):
        spec = UnitSpec(unit=unit, wants=names)
        state.rows[unit] = Row(unit=unit, spec=spec, reports=NodeMap({NODE: state.specs.add(spec)}))
    agent.answers(final(data={"node": NODE, "image": b64encode(encode_state(state)).decode(), "active": []}))
    ran = synodctl(*verb, write(root, "new.service", f"{SERVICE}[X-Synod]\nWants=a0.service\n"))
    (line,) = ran.err.splitlines()
    assert "20001 dependencies, but the limit of a cluster is 20000" in line
    assert (ran.status, [one["method"] for one in agent.heard]) == (6, ["state"])
    assert not (root / "etc/systemd/system/new.service").exists()
