# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl simulate`` with directories, and with the replies of an agent."""

import json
import re
from base64 import b64encode
from pathlib import Path
from typing import Any

import pytest

from synod.api.replies import Status, UnitTimes
from synod.model.snapshot import encode_state
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final
from tests.paths import ROOT
from tests.scenarios.helpers import DB, SEC, cluster
from tests.sim.predict.test_outcome import model_of, started

FILES = {"db.service": "[X-Synod]\n", "synod.conf": "[Cluster]\nLeaseSec=5s\n"}


def write(directory: Path, files: dict[str, str]) -> str:
    for name, text in (FILES | files).items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    return str(directory)


def simulate(synodctl: Synodctl, words: str) -> Any:
    ran = synodctl("simulate", "--json=short", *words.split())
    assert ran.status == 0, ran.err
    return json.loads(ran.out)


def test_the_readme_has_the_real_output(synodctl: Synodctl, monkeypatch: pytest.MonkeyPatch) -> None:
    found = re.search(r"-m synod (simulate .*)\n((?:    .*\n|\n)+)", (ROOT / "README.md").read_text())
    assert found is not None
    monkeypatch.chdir(ROOT)
    shown, printed = (
        re.sub(r"\d+\.\ds", lambda time: f"{float(time[0][:-1]) // 5}", text).split()
        for text in (found[2], synodctl(*found[1].split()).out.partition("Assumptions")[0])
    )
    assert shown == printed


@pytest.mark.slow
@pytest.mark.sweep(keep=1, over_all=True)
@pytest.mark.parametrize("name", ["haproxy", "postgresql-ocf", "postgresql-pair", "quadlet"])
def test_the_address_of_an_example_moves(synodctl: Synodctl, name: str) -> None:
    options = "--witness node3 --attribute node1:pg-data=current --attribute node2:pg-data=current"
    report = simulate(synodctl, f"--kill node1 {options} {ROOT}/examples/{name}")
    assert report["inactive"] == {}
    (address,) = (one for one in report["failures"][0]["units"] if one["unit"].startswith("synod-address@"))
    assert (address["before"], address["after"]) == (["node1"], ["node2"])


def test_single_points_of_failure(synodctl: Synodctl, tmp_path: Path) -> None:
    files = {"tape.service": "[X-Synod]\nNodes=b\n", "gpu.service": "[X-Synod]\nWhere=gpu=yes\n"}
    out = synodctl("simulate", "--each-failure", "--nodes", "a,b", write(tmp_path, files)).out
    assert "gpu.service is not active: no node may run" in out
    assert "\na is a single point of failure for the quorum, db.service.\n" in out
    assert "\nb is a single point of failure for the quorum, tape.service.\n" in out


@pytest.mark.parametrize("kind", ["", "AllowOverlap=yes"])
def test_the_delays_of_a_check_and_of_a_failback_pass(synodctl: Synodctl, tmp_path: Path, kind: str) -> None:
    keys = "Wants=fit.target\nWhere=fit=1\nPrefer=node2:20 node3:10\nFailback=yes\nFailbackDelaySec=15"
    files = {
        "fit.target": "[X-Synod]\nInstances=all\nNodeCheck=fit\nHealthCheck=true\nHealthCheckRise=100\n",
        "db.service": f"[X-Synod]\n{keys}\n{kind}\n",
    }
    report = simulate(synodctl, f"--kill node2 {write(tmp_path, files)}")
    assert report["inactive"] == {}
    (db,) = (one for one in report["failures"][0]["units"] if one["unit"] == "db.service")
    assert (db["before"], db["after"]) == (["node2"], ["node3"])


def test_a_pair_with_fence_devices(synodctl: Synodctl, tmp_path: Path) -> None:
    write(tmp_path, {"pdu.fence": "[Device]\nAgent=fence_apc\nNodes=a b\n"})
    report = simulate(synodctl, f"--each-failure --nodes a,b {tmp_path}")
    assert report["single_points_of_failure"] == []
    assert [one["fenced"] for one in report["failures"]] == [[], ["b"], [], ["b"]]
    (slow,) = simulate(synodctl, f"--partition a --fence-time 5s --nodes a,b {tmp_path}")["failures"]
    assert slow["fenced"] == ["b"]


def test_start_times_add_up_also_for_an_address(synodctl: Synodctl, tmp_path: Path) -> None:
    address = "synod-address@192.0.2.1-24.service"
    write(
        tmp_path,
        {
            "db.service.d/a.conf": f"[X-Synod]\nBindsTo={address}\nAfter={address}\n",
            f"{address}.d/a.conf": "[X-Synod]\nPrefer=node1:10\n",
        },
    )
    report = simulate(synodctl, f"--kill node1 --start-time db=4s --start-time 2s {tmp_path}")
    times = [one["settled_usec"] / SEC for one in report["failures"][0]["units"]]
    assert times == pytest.approx([5.5 + 2 + 4, 5.5 + 2], abs=0.7)


def test_a_batch_unit_and_a_handler_are_not_active(synodctl: Synodctl, tmp_path: Path) -> None:
    job = "[Service]\nType=oneshot\n[X-Synod]\nOnFailure=db.service\nTicket=shop\n"
    report = simulate(synodctl, f"--each-failure --nodes a {write(tmp_path, {'job.service': job})}")
    assert list(report["inactive"].values()) == ["it has no start request", "it finished successfully on a"]


@pytest.mark.slow
def test_a_larger_side_without_the_voters_stops(synodctl: Synodctl, tmp_path: Path) -> None:
    write(tmp_path, {"db.service": "[X-Synod]\nPrefer=g:10\n"})
    (failure,) = simulate(synodctl, f"--partition d,e,f,g --nodes a,b,c,d,e,f,g {tmp_path}")["failures"]
    assert (failure["quorate"], failure["units"][0]["after"]) == (["a", "b", "c"], ["a"])


@pytest.mark.parametrize(
    ("words", "files", "status", "text"),
    [
        ("", {}, 2, "give exactly one of"),
        ("--kill node1 --each-failure", {}, 2, "give exactly one of"),
        ("--kill node9", {}, 5, "'node9' is not a node of this cluster; choose from node1, node2, node3"),
        ("--partition node1,", {}, 2, "'' is not a node name"),
        ("--partition a,b --nodes a,b", {}, 2, "name only those of one side"),
        ("--kill a --nodes a --witness a", {}, 2, "all nodes are witnesses"),
        ("--kill node1 --start-time soon", {}, 2, "soon"),
        ("--kill node1 --fence-time 1h", {}, 2, "'1h' is longer than 10min"),
        ("--kill node1 --stop-time web=1s", {}, 5, "'web.service' is not an annotated unit"),
        ("--kill node1 --attribute rack", {}, 2, "is not NODE:KEY=VALUE"),
        ("--kill node1 --attribute x:rack=1", {}, 2, "'x' is not one of the nodes"),
        ("--kill node1 --attribute node1:name=1", {}, 2, "name"),
        ("--kill node1", {"db.service": "[Unit]\n"}, 6, "DIR: no unit has an [X-Synod] section"),
        (
            "--kill node1",
            {"db.service.d/a.conf": "[X-Synod]\nInstances=x\n"},
            6,
            "DIR/db.service.d/a.conf:2: ",
        ),
        (
            "--kill node1",
            {"a.container": "[X-Synod]\nAfter=db.service\nBefore=db.service\n"},
            6,
            "DIR/a.cont",
        ),
        (
            "--kill node1",
            {"web.service": "[X-Synod]\nRequires=bd.service\nAfter=bd.service\n"},
            6,
            "cannot simulate 'bd.service', which 'web.service' needs: DIR has no such annotated unit",
        ),
        ("--kill node1", {"synod.conf": "[Cluster]\nLeaseSec=x\n"}, 6, "DIR/synod.conf:2: "),
        ("--kill node1", {"a.fence": "[Device]\n"}, 6, "DIR/a.fence: [Device] Agent= is missing"),
    ],
)
def test_bad_input(
    synodctl: Synodctl, tmp_path: Path, words: str, files: dict[str, str], status: int, text: str
) -> None:
    ran = synodctl("simulate", write(tmp_path, files), *words.split())
    assert (ran.status, ran.out, ran.err.count("\n")) == (status, "", 1)
    assert text in ran.err.replace(str(tmp_path), "DIR")


@pytest.fixture(scope="module")
def state_reply() -> bytes:
    """db runs on a, and d is lost."""
    world = started(cluster(DB, nodes="abcd"))
    world["d"].power_cut()
    world.run(SEC)
    image = b64encode(encode_state(model_of(world).state)).decode()
    return final(data={"node": "a", "image": image, "active": []})


STATUS = {"voters": ["a", "b", "c"], "leader": "c", "log": "embedded", "is_current": True}


def test_the_running_cluster(synodctl: Synodctl, agent: ScriptedAgent, state_reply: bytes) -> None:
    times = {"db.service": {"start": {"usec": 3 * SEC, "is_measured": True}}}
    agent.answers(
        final(data=complete(Status, STATUS)), state_reply, final(data=complete(dict[str, UnitTimes], times))
    )
    report = simulate(synodctl, "--kill a")
    assert (report["leader"], report["nodes"]) == ("c", ["a", "b", "c"])
    assert report["failures"][0]["units"][0]["down_usec"] == pytest.approx(8.5 * SEC, abs=0.7 * SEC)
    assert "d is lost, and is simulated as switched off." in report["assumptions"]


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        ("--kill d", {}, "'d' is already lost"),
        ("--kill a --nodes a", {}, "need a directory"),
        ("--kill a no-such-directory", {}, "does not exist"),
        ("--kill a", {"log": "etcd"}, "no model of etcd"),
        ("--kill a", {"leader": ""}, "try again"),
        ("--kill a", {"is_current": False}, "has not caught up"),
    ],
)
def test_refusals_for_the_running_cluster(
    synodctl: Synodctl, agent: ScriptedAgent, state_reply: bytes, words: str, status: Any, text: str
) -> None:
    agent.answers(final(data=complete(Status, STATUS | status)), state_reply, final(data={}))
    ran = synodctl("simulate", *words.split())
    assert (ran.status > 0, ran.out, ran.err.count("\n")) == (True, "", 1)
    assert text in ran.err


@pytest.mark.parametrize(
    "line",
    ["Nodes=LB3", "AvoidNodes=LB1 Lb2", "Prefer=LB3:10", "Where=name=LB3", "Where=name!=LB1 name!=LB2"],
)
def test_node_names_have_any_case(synodctl: Synodctl, tmp_path: Path, line: str) -> None:
    (directory := tmp_path / "units").mkdir()
    write(directory, {"db.service": f"[X-Synod]\n{line}\n"})
    ran = synodctl("simulate", "--nodes", "LB1,lb2,Lb3", "--kill", "LB3", str(directory))
    assert re.search(r"(?m)^db\.service .* lb3\b", ran.out), ran.out + ran.err


def test_a_unit_with_a_state_directory_stays_on_its_node(synodctl: Synodctl, tmp_path: Path) -> None:
    files = {"db.service": "[X-Synod]\nPrefer=node2:1\n[Service]\nStateDirectory=db\n"}
    out = synodctl("simulate", "--kill", "node2", write(tmp_path, files)).out
    assert "its data is in /var/lib/db on node2" in out
