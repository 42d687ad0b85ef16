# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ``synodctl import cib`` makes of no-quorum-policy, corosync.conf and booth.conf."""

import shlex
import subprocess
from pathlib import Path

import pytest

from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC
from synod.cli.main import run
from synod.cli.verbs.sites.ticket import create
from synod.config.settings import load_settings
from tests.importers.cib.imported import NODES, PAIR, Imported, cib, meta, primitive, properties, services

PROMOTABLE = f'<master id="m">{meta(clone_max="2")}{primitive("r", "Stateful")}</master>'
BASE, ROLE = "synod-ocf@r.service", "synod-ocf-promoted@r.service"
WITNESS = "two nodes need a witness, a fence device for each, or a shared disk"
BOOTH = """transport = udp
site="192.0.2.1" # north
site = 192.0.2.2
arbitrator = 192.0.2.3
ticket = "__defaults__"
    acquire-after = 60
ticket = "db"
    expire = 120
    retries = 5
    attr-prereq = auto replica eq current
    before-acquire-handler = /usr/share/booth/service-runnable db
ticket = web
ticket = dr
    mode = manual
"""


def corosync(totem: str = "", quorum: str = "", count: int = 3, links: int = 1) -> str:
    def node(number: int) -> str:
        addresses = "".join(f"ring{link}_addr: 10.{link}.0.{number}\n" for link in reversed(range(links)))
        return f"node {{\nname: n{number}\nnodeid: {number}\n{addresses}}}\n"

    nodes = "".join(map(node, range(1, count + 1)))
    return f"# comment\ntotem {{\nversion: 2\n{totem}\n}}\nquorum {{\n{quorum}\n}}\nnodelist {{\n{nodes}}}\n"


def install(root: Path, name: str, text: str) -> Path:
    """Write a file where a node has it."""
    path = root / f"etc/{name}/{name}.conf"
    path.parent.mkdir(parents=True)
    path.write_text(text)
    return path


def stopping(found: Imported) -> set[str]:
    return {unit for unit in found.started if found.lines(unit, "OnQuorumLoss=stop")}


@pytest.mark.parametrize(
    ("policy", "units", "is_reported"),
    [
        ("", {"a.service", BASE, ROLE}, False),
        ("stop", {"a.service", BASE, ROLE}, False),
        ("fence", {"a.service", BASE, ROLE}, True),
        ("suicide", {"a.service", BASE, ROLE}, True),
        ("demote", {"a.service", ROLE}, False),
        ("freeze", set(), False),
        ("ignore", set(), True),
    ],
)
def test_the_policy(root: Path, policy: str, units: set[str], is_reported: bool) -> None:
    more = properties(no_quorum_policy=policy) if policy else ""
    found = Imported(root, cib(services("a") + PROMOTABLE, more=more))
    assert stopping(found) == units
    assert (f"no-quorum-policy={policy}" in found.remarks("changed")) is is_reported
    assert not found.remarks("dropped")


def test_a_per_node_unit_keeps_running_and_that_is_reported(root: Path) -> None:
    found = Imported(
        root, cib(f'<clone id="k">{services("a")}</clone>', more=properties(no_quorum_policy="stop"))
    )
    assert (stopping(found), list(found.remarks("dropped"))) == (set(), ["no-quorum-policy=stop for a"])


@pytest.mark.parametrize(
    ("quorum", "stops", "asks"),
    [
        (None, False, "changed"),
        ("two_node: 1", False, "changed"),
        ("two_node: 0", True, "changed"),
        ("device {\nmodel: net\nnet {\nhost: third\n}\n}", True, "incomplete"),
    ],
)
def test_two_nodes(root: Path, quorum: str | None, stops: bool, asks: str) -> None:
    if quorum is not None:
        install(root, "corosync", corosync(quorum=quorum, count=2))
    found = Imported(root, cib(services("a"), nodes=PAIR))
    assert bool(stopping(found)) is stops
    assert (WITNESS in found.remarks("changed")) is (asks == "changed")
    assert ("witness' on third" in found.remarks("incomplete").get("quorum device", "")) is (
        asks != "changed"
    )


def test_two_node_has_no_effect_on_three_nodes(root: Path) -> None:
    install(root, "corosync", corosync(quorum="two_node: 1", count=0))
    assert stopping(Imported(root, cib(services("a")))) == {"a.service"}


def test_two_nodes_with_fence_devices_need_no_witness(root: Path) -> None:
    found = Imported(root, cib(primitive("pdu", "fence_apc", ip="a") + services("a"), nodes=PAIR))
    assert WITNESS not in found.remarks("changed")


@pytest.mark.parametrize(
    ("totem", "count", "lease_sec"),
    [
        ("", 3, 11),
        ("token: 1000", 2, 11),
        ("token: 30000", 2, 85),
        ("token: 30000", 3, 87),
        ("token: 30000\ntoken_coefficient: 0", 3, 85),
        ("token: 900000", 2, 300),
    ],
)
def test_the_token_timeout_becomes_the_lease(root: Path, totem: str, count: int, lease_sec: int) -> None:
    install(root, "corosync", corosync(totem, count=count))
    found = Imported(root, cib(services("a"), nodes=NODES if count == 3 else PAIR))
    assert load_settings(root).settings.lease_usec == lease_sec * USEC_PER_SEC
    assert any(what.startswith("token timeout") for what in found.remarks("changed")) is bool(totem)


def test_verify_checks_the_lease_like_the_other_files(
    root: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    install(root, "corosync", corosync("token: 30000"))
    (source := tmp_path / "cib.xml").write_text(cib(primitive("r", "Dummy")))
    assert run(["import", "cib", str(source), "--no-simulation", "--to", str(tmp_path / "new")]) == 0
    lease, unit = sorted(map(str, (tmp_path / "new").rglob("*.conf")))
    assert run(["verify", lease, unit]) == 0
    capsys.readouterr()
    assert run(["apply", lease]) == ExitStatus.USAGE
    assert "copy it to /etc/synod" in capsys.readouterr().err
    Path(lease).write_text("[Cluster]\nLeaseSec=soon\n")
    assert run(["verify", lease, unit]) == ExitStatus.NOT_CONFIGURED
    assert f"{lease}:2: [Cluster] LeaseSec=" in capsys.readouterr().err


def test_the_command_of_a_node_sets_its_links_in_order(root: Path) -> None:
    install(root, "corosync", corosync(links=2).replace("10.1.0.2", "fe80::2%eth0"))
    found = Imported(root, cib(services("a")))
    (command,) = (one.removeprefix("# On n2: ") for one in found.commands if one.startswith("# On n2: "))
    subprocess.run(["sh", "-ec", command.replace(" /etc/", f" {root}/etc/")], check=True)
    assert load_settings(root).settings.address == "10.0.0.2 fe80::2%eth0"
    assert "2 links" in found.remarks("incomplete")


def test_links_with_host_names_are_left_to_the_administrator(root: Path) -> None:
    install(root, "corosync", corosync(links=2).replace("10.1.0.3", "n3-backup"))
    assert "is not an IP address" in Imported(root, cib(services("a"))).remarks("incomplete")["links of n3"]


def test_other_settings_are_reported_without_their_values(root: Path) -> None:
    install(root, "corosync", corosync("consensus: 36000\nkey: canary\nnew: canary", "auto_tie_breaker: 1"))
    found = Imported(root, cib(services("a")))
    assert sorted(found.remarks("dropped")) == ["quorum.auto_tie_breaker", "totem.consensus", "totem.new"]
    assert "canary" not in found.printed


def test_the_files_of_another_cluster_on_this_machine_are_not_used(root: Path) -> None:
    install(root, "corosync", corosync("token: 30000", count=2))
    install(root, "booth", BOOTH)
    found = Imported(root, cib(services("a"), more=properties(cluster_infrastructure="corosync")))
    assert ("LeaseSec" in found.printed, "ticket" in found.printed) == (False, False)
    assert "--corosync" in found.remarks("dropped")["corosync.conf of this cluster was not found"]


def test_the_tickets_of_booth(root: Path) -> None:
    booth = root.parent / "geo.conf"
    booth.write_text(BOOTH)
    text = cib(
        services("a"),
        '<rsc_ticket id="t" rsc="a" ticket="db"/>',
        status='<tickets><ticket_state id="db" granted="true"/></tickets>',
    )
    found = Imported(root, text, options=["--booth", str(booth)])
    assert not any(one.startswith("synodctl ticket") for one in found.commands)
    assert "# At 192.0.2.3: synodctl site join NODE --arbitrator" in found.commands
    assert sorted(found.remarks("dropped")) == ["before-acquire-handler", "retries"]
    assert not found.remarks("differs")
    arguments = (
        shlex.split(one)[4:] for one in found.commands if one.startswith("# synodctl ticket create")
    )
    keys = "name", "expiry_usec", "acquire_after_usec", "conditions", "manual"
    parsed = (create.make_context("create", one).params for one in arguments)
    assert [[one[key] for key in keys] for one in parsed] == [
        ["db", 120 * USEC_PER_SEC, 60 * USEC_PER_SEC, ("replica=current",), False],
        ["web", 600 * USEC_PER_SEC, 60 * USEC_PER_SEC, (), False],
        ["dr", None, None, (), True],
    ]


@pytest.mark.parametrize(
    ("option", "text", "message"),
    [
        ("corosync", "totem {\ntoken 5\n}", ":2: write 'KEY: VALUE'"),
        ("corosync", "totem {\n}\n}", ":3: write 'KEY: VALUE'"),
        ("corosync", "totem {\ninterface {\n}", ":1: the section totem is not closed"),
        ("corosync", "totem: 1", ":1: there is no section totem"),
        ("corosync", "", ":1: there is no section totem"),
        ("corosync", corosync("token: 30s"), ":4: token is not a whole number"),
        ("corosync", corosync(count=2), ":9: its nodes are not those of"),
        ("booth", "site\n", ":1: write KEY = VALUE"),
        ("booth", "site = a\nexpire = 5", ":2: expire precedes the first ticket"),
        ("booth", "site = a\nticket = t\nexpire = soon", ":3: expire is not a time"),
        ("booth", "site = $(reboot)", ":1: the site is neither an address nor a host name"),
        ("booth", 'site = a\nticket = "t', ":2: write KEY = VALUE"),
        ("booth", "site = a\nticket = t\nexpier = 5", ":3: expier is no setting of boothd(8)"),
        ("booth", "site = a\nticket = t\nticket = t", ":3: this ticket repeats line 2"),
        ("booth", "arbitrator = a\nsite = a", ":2: this site repeats line 1"),
        ("booth", "ticket = t", ":1: there is no site"),
    ],
    ids=lambda value: value[:20],
)
def test_bad_input_gets_one_line_and_writes_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], option: str, text: str, message: str
) -> None:
    source, other, target = tmp_path / "cib.xml", tmp_path / "other.conf", tmp_path / "new"
    source.write_text(cib(services("a")))
    other.write_text(text)
    status = run(["import", "cib", str(source), f"--{option}", str(other), "--to", str(target)])
    out, err = capsys.readouterr()
    assert (status, out, len(err.splitlines()), target.exists()) == (ExitStatus.NOT_CONFIGURED, "", 1, False)
    assert f"{other}{message}" in err
