# SPDX-License-Identifier: LGPL-2.1-or-later
"""The import adds scores, loses no ban, and keeps the safe half of a constraint."""

from pathlib import Path

import pytest

from synod.base.exits import ExitStatus
from synod.cli.main import run
from tests.importers.cib.imported import NODES, Imported, cib, meta, pairs, primitive, services

PLACING = ("Nodes=", "AvoidNodes=", "Prefer", "ColocateWith=", "SeparateFrom=")
ORDERING = ("After", "Requires", "Serialize")
PROMOTABLE = f'<master id="m">{primitive("db", "Stateful")}</master>'
ROLE = "synod-ocf-promoted@db.service"
LINK = f'<clone id="k">{primitive("link", "ethmonitor", interface="eth0", name="up")}</clone>'


def at(score: str, node: str = "n1", subject: str = 'rsc="a"') -> str:
    return f'<rsc_location id="l" {subject} node="{node}" score="{score}"/>'


def ban(expression: str) -> str:
    rule = f'<rule score="-INFINITY"><expression {expression}/></rule>'
    return f'<rsc_location id="l" rsc="a">{rule}</rsc_location>'


def beside(score: str, more: str = "") -> str:
    return f'<rsc_colocation id="c" rsc="a" with-rsc="b" score="{score}" {more}/>'


@pytest.mark.parametrize(
    ("constraints", "lines"),
    [
        (at("-INFINITY") + at("100"), ["AvoidNodes=n1"]),
        (at("INFINITY") + at("-INFINITY"), ["AvoidNodes=n1"]),
        (at("50") + at("50") + at("7", "n2"), ["Prefer=n1:100 n2:7"]),
        (at("-INFINITY", subject='rsc-pattern="^a"'), ["AvoidNodes=n1"]),
        (at("-INFINITY", "later"), ["AvoidNodes=later"]),
        (at("0", subject='rsc="a" resource-discovery="exclusive"'), ["Nodes=n1"]),
        (ban('attribute="#uname" operation="ne" value="n2"'), ["Nodes=n2"]),
        (ban('attribute="#uname" operation="defined"'), ["AvoidNodes=n1 n2 n3"]),
        (ban('attribute="rack" operation="eq" value="r1"'), ["Prefer=rack=r1:-INFINITY"]),
        (ban('attribute="rack" operation="eq" value="R1"'), ["Nodes=n2 n3"]),
        (beside("30") + beside("30") + beside("-10"), ["PreferWith=b.service:50"]),
        (beside("-INFINITY") + beside("INFINITY"), ["SeparateFrom=b.service"]),
        (beside("INFINITY", 'node-attribute="rack"'), ["ColocateWith=b.service"]),
        ('<rsc_colocation id="d" rsc="b" with-rsc="a" score="INFINITY"/>' + beside("INFINITY"), []),
    ],
)
def test_scores_are_added_and_a_ban_wins(root: Path, constraints: str, lines: list[str]) -> None:
    nodes = NODES.replace("/>", f">{pairs({'rack': 'r1'})}</node>", 1)
    assert Imported(root, cib(services("a", "b"), constraints, nodes)).lines("a.service", *PLACING) == lines


def test_a_group_has_its_score_once_and_its_ban_in_each_member(root: Path) -> None:
    constraints = at("10", subject='rsc="g"') + at("5") + at("-INFINITY", "n2", 'rsc="g"') + at("9", "n2")
    found = Imported(root, cib(f'<group id="g">{services("a", "b")}</group>', constraints))
    assert found.lines("a.service", *PLACING) == ["AvoidNodes=n2", "Prefer=n1:15"]
    assert found.lines("b.service", *PLACING) == ["AvoidNodes=n2", "ColocateWith=a.service"]


def on_link(head: str, *tests: str) -> str:
    """Return a location whose rule has an expression for each OPERATION or OPERATION:VALUE."""
    words = (test.replace(":", '" value="') for test in tests)
    inner = "".join(f'<expression attribute="up" operation="{one}"/>' for one in words)
    return f'<rsc_location id="l" rsc="a"><rule {head}>{inner}</rule></rsc_location>'


BAN = 'score="-INFINITY"'


@pytest.mark.parametrize(
    ("constraints", "lines"),
    [
        (
            on_link(f'{BAN} boolean-op="or"', "not_defined", "lte:0"),
            ["Prefer=up<=0:-INFINITY", "Where=up>=0"],
        ),
        (on_link(BAN, "defined", "lt:1"), ["Prefer=up<1:-INFINITY"]),
        (on_link(BAN, "ne:1") + on_link('score="5"', "ne:1"), ["Prefer=up!=1:-INFINITY"]),
        (on_link('score-attribute="up"', "defined"), ["Prefer=@up:1"]),
        (on_link('score="5"', "gt:0"), ["Prefer=up>0:5"]),
        (on_link(BAN, "gt:1", "lt:5"), []),
        (on_link(BAN, "defined", "ne:1"), []),
    ],
)
def test_rules_about_connectivity(root: Path, constraints: str, lines: list[str]) -> None:
    found = Imported(root, cib(LINK + services("a"), constraints))
    assert found.lines("a.service", "HealthCheck=", "Where", *PLACING) == lines
    assert ("a.service" in found.started) is bool(lines)
    assert found.lines("synod-ocf@link.service", "NodeCheck=") == ["NodeCheck=up"]


def test_an_opt_in_cluster(root: Path) -> None:
    option = f"<crm_config>{pairs({'symmetric-cluster': 'false'}, 'cluster_property_set')}</crm_config>"
    found = Imported(root, cib(services("a", "b"), at("0") + at("0", "n3"), more=option))
    assert found.lines("a.service", *PLACING) == ["Nodes=n1 n3"]
    assert found.started == ["a.service"]


@pytest.mark.parametrize(("constraint", "instances"), [("", "all"), (beside("-INFINITY"), "3")])
def test_a_restricted_clone_is_exclusive(root: Path, constraint: str, instances: str) -> None:
    found = Imported(root, cib(f'{services("a")}<clone id="b">{services("c")}</clone>', constraint))
    assert f"Instances={instances}" in found.lines("c.service")


def test_the_replication_state_of_a_node_is_kept(root: Path) -> None:
    nodes = f'<node id="1" uname="n1">{pairs({"db-data-status": "STREAMING|SYNC"})}</node>'
    found = Imported(root, cib(PROMOTABLE, nodes=nodes))
    assert found.commands[0] == "synodctl set-attribute n1 db-data-status 'STREAMING|SYNC'"


def test_fully_qualified_node_names(root: Path) -> None:
    nodes = f'<node id="1" uname="N1.example.org">{pairs({"standby": "on", "lag": "-1"})}</node>'
    found = Imported(root, cib(services("a"), at("-INFINITY", "N1.example.org"), nodes))
    assert found.lines("a.service", *PLACING) == ["AvoidNodes=n1"]
    assert found.commands[:2] == ["synodctl drain n1", "synodctl set-attribute -- n1 lag -1"]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (
            cib(services("a"), nodes='<node id="1" uname="n.east"/>\n<node id="2" uname="n.west"/>'),
            "2: the nodes n.east and n.west would both be named n",
        ),
        (cib(services("a", "a")), "3: the id 'a' is empty or not unique"),
        ("<cib/>", "1: the CIB has no <configuration>"),
    ],
)
def test_bad_input_writes_nothing(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str, reason: str
) -> None:
    (path := tmp_path / "cib.xml").write_text(text)
    assert run(["import", "cib", str(path), "--to", str(tmp_path / "out")]) == ExitStatus.NOT_CONFIGURED
    out, error = capsys.readouterr()
    assert error.startswith(f"synodctl: {path}:{reason}")
    assert (out, error.count("\n"), (tmp_path / "out").exists()) == ("", 1, False)


def test_an_order_of_stops_yields_to_a_unit_that_starts_in_between(root: Path) -> None:
    orders = (
        '<rsc_order id="b" first="m" first-action="promote" then="b" then-action="start"/>'
        '<rsc_order id="a" first="b" then="a"/>'
        '<rsc_order id="stop" first="m" first-action="demote" then="a" then-action="stop"'
        ' symmetrical="false"/>'
    )
    found = Imported(root, cib(PROMOTABLE + services("a", "b"), orders))
    assert found.lines("a.service", "StopAfter") == []
    assert f"a.service stops before {ROLE}" in found.remarks("incomplete")["order stop"]


def test_an_order_of_stops_may_differ_from_that_of_starts(root: Path) -> None:
    orders = "".join(
        f'<rsc_order id="{then}" first="m" first-action="{first}" then="a" then-action="{then}"'
        ' symmetrical="false"/>'
        for first, then in (("demote", "stop"), ("promote", "start"))
    )
    found = Imported(root, cib(PROMOTABLE + services("a"), orders))
    assert found.lines("a.service", *ORDERING) == [f"After={ROLE}", f"Requires={ROLE}"]
    assert found.lines("a.service", "StopAfter") == [f"StopAfter={ROLE}"]
    assert not found.remarks("incomplete")


@pytest.mark.parametrize(
    ("order", "lines"),
    [
        ('first="b" then="a" kind="Optional">', ["After=b.service"]),
        ('first="b" then="a" kind="Serialize">', ["Serialize=b.service"]),
        ('first="a" first-action="stop" then="b" symmetrical="false">', ["After=b.service"]),
        (
            '><resource_set sequential="false" require-all="false">'
            '<resource_ref id="b"/><resource_ref id="c"/>'
            '</resource_set><resource_set><resource_ref id="a"/></resource_set>',
            ["AfterAny=b.service c.service", "RequiresAny=b.service c.service"],
        ),
    ],
)
def test_other_orders(root: Path, order: str, lines: list[str]) -> None:
    found = Imported(root, cib(services("a", "b", "c"), f'<rsc_order id="o" {order}</rsc_order>'))
    assert found.lines("a.service", *ORDERING) == lines
    assert not found.remarks("dropped")


@pytest.mark.parametrize(
    "constraint",
    [
        ban('attribute="pingd" operation="not_defined"'),
        ban('attribute="#is_dc" operation="eq" value="false"'),
        beside("-INFINITY", 'node-attribute="rack"'),
        beside("INFINITY").replace('"b"', '"box"'),
        '<rsc_order id="o" first="box" then="a"/>',
        '<rsc_order id="o" first="a" then="b"/><rsc_order id="p" first="b" then="a"/>',
        '<rsc_ticket id="t" rsc="a" ticket="no/name"/>',
    ],
)
def test_a_unit_that_has_lost_a_mandatory_constraint_is_not_started(root: Path, constraint: str) -> None:
    bundle = '<bundle id="box"><podman image="x"/><network ip-range-start="192.0.2.1"/></bundle>'
    found = Imported(root, cib(services("a", "b") + bundle, constraint))
    assert "# synodctl start a.service  # it is incomplete" in found.commands


def test_a_ticket_of_booth_for_a_role(root: Path) -> None:
    state = '<tickets><ticket_state id="t" granted="true" expires="1700000000"/></tickets>'
    constraint = '<rsc_ticket id="c" rsc="m" rsc-role="Master" ticket="t" loss-policy="demote"/>'
    found = Imported(root, cib(PROMOTABLE, constraint, status=state))
    assert [found.lines(unit, "Ticket") for unit in ("synod-ocf@db.service", ROLE)] == [[], ["Ticket=t"]]
    assert "booth" in found.remarks("incomplete")["ticket t"]
    assert not [command for command in found.commands if "grant" in command]


@pytest.mark.parametrize(("policy", "lines"), [("stop", ["Ticket=t"]), ("fence", [])])
def test_a_ticket_of_a_role_can_stop_the_whole_resource(root: Path, policy: str, lines: list[str]) -> None:
    constraint = f'<rsc_ticket id="c" rsc="m" rsc-role="Master" ticket="t" loss-policy="{policy}"/>'
    assert Imported(root, cib(PROMOTABLE, constraint)).lines("synod-ocf@db.service", "Ticket") == lines


def test_separated_units_are_ranked_along_a_chain_but_not_in_a_cycle(root: Path) -> None:
    constraints = "".join(
        f'<rsc_colocation id="{ours}" rsc="{ours}" with-rsc="{theirs}" score="-INFINITY"/>'
        for ours, theirs in ("ab", "bc", "de", "ed")
    )
    found = Imported(root, cib(services(*"abcde"), constraints))
    priorities = [found.lines(f"{name}.service", "Priority") for name in "abcde"]
    assert priorities == [["Priority=-2"], ["Priority=-1"], [], [], []]


@pytest.mark.parametrize("is_banned", [False, True])
def test_interleaved_clones_follow_a_clone_that_a_node_may_not_run(root: Path, is_banned: bool) -> None:
    clones = "".join(
        f'<clone id="k{name}">{meta(interleave="true")}{services(name)}</clone>' for name in "abc"
    )
    orders = '<rsc_order id="o" first="kb" then="kc"/><rsc_order id="p" first="ka" then="kb"/>'
    location = '<rsc_location id="l" rsc="ka" node="n1" score="-INFINITY"/>' * is_banned
    found = Imported(root, cib(clones, orders + location))
    partners = [line for name in "abc" for line in found.lines(f"{name}.service", "ColocateWith")]
    assert partners == (["ColocateWith=a.service", "ColocateWith=b.service"] if is_banned else [])


def test_an_optional_colocation_with_the_unpromoted_role(root: Path) -> None:
    constraint = '<rsc_colocation id="c" rsc="a" with-rsc="m" with-rsc-role="Unpromoted" score="100"/>'
    found = Imported(root, cib(PROMOTABLE + services("a"), constraint))
    assert found.lines("a.service", "Prefer") == [
        f"PreferApart={ROLE}:100",
        "PreferWith=synod-ocf@db.service:100",
    ]
