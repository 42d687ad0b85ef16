# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import cib``: the drop-ins and commands that it writes, and its list of dropped settings."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from synod.cli.main import synodctl

CIB = """<cib epoch="1" have-quorum="true"><configuration>
<crm_config><cluster_property_set id="p"><nvpair id="p1" name="no-quorum-policy" value="freeze"/>
<nvpair id="p2" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="alpha"><instance_attributes id="a"><nvpair id="a1" name="site" value="north"/>
</instance_attributes></node><node id="2" uname="beta"/><node id="3" uname="x; reboot"/></nodes>
<resources>
<group id="web">
<primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="i">
<nvpair id="i1" name="ip" value="192.0.2.10"/><nvpair id="i2" name="cidr_netmask" value="24"/>
</instance_attributes><meta_attributes><nvpair name="secret" value="hunter2"/></meta_attributes></primitive>
<primitive id="www" class="systemd" type="nginx"/></group>
<primitive id="db" class="systemd" type="db"><meta_attributes id="m">
<nvpair id="m1" name="resource-stickiness" value="50"/><nvpair id="m2" name="target-role" value="Stopped"/>
</meta_attributes></primitive></resources>
<constraints><rsc_order id="o" first="db" then="web"/>
<rsc_colocation id="c" rsc="db" with-rsc="web" score="-INFINITY"/>
<rsc_location id="l" rsc="db" node="alpha" score="200"/>
<rsc_ticket id="t" rsc="db" ticket="north"/></constraints></configuration><status>
<node_state id="1" uname="alpha" in_ccm="true" crmd="online" join="member" expected="member"/>
</status></cib>
"""


@pytest.fixture
def cib(tmp_path: Path) -> Path:
    path = tmp_path / "cib.xml"
    path.write_text(CIB)
    return path


def call(*words: str | Path) -> str:
    argv = ["import", "cib", "--no-simulation", *map(str, words)]
    found = CliRunner().invoke(synodctl, argv, catch_exceptions=False)
    assert found.exit_code == 0, found.output
    return found.output


def test_drop_ins_commands_and_losses(cib: Path) -> None:
    found = json.loads(call(cib, "--json=short"))
    files = {
        path.split("/")[3]: text.split("[X-Synod]\n")[1].splitlines()
        for path, text in found["files"].items()
    }
    assert files == {
        "synod-address@192.0.2.10-24.service.d": ["After=db.service", "Requires=db.service"],
        "nginx.service.d": [
            "After=synod-address@192.0.2.10-24.service",
            "ColocateWith=synod-address@192.0.2.10-24.service",
            "Requires=synod-address@192.0.2.10-24.service",
        ],
        "db.service.d": [
            "Failback=yes",
            "Prefer=alpha:200",
            "Priority=-1",
            "SeparateFrom=synod-address@192.0.2.10-24.service",
            "Stickiness=50",
            "Ticket=north",
        ],
    }
    assert found["commands"] == [
        "synodctl set-attribute alpha site north",
        "# synodctl start synod-address@192.0.2.10-24.service  # db.service stays stopped",
        "# synodctl start nginx.service  # db.service stays stopped",
    ]
    dropped = {(one["line"], one["what"]) for one in found["dropped"]}
    assert dropped == {
        (3, "cluster: stonith-enabled=false"),
        (5, "node x; reboot"),
        (10, "ip: secret"),
    }
    assert "hunter2" not in json.dumps(found)


def test_what_it_writes_is_valid(cib: Path, tmp_path: Path) -> None:
    call(cib, "--to", tmp_path / "out")
    files = sorted((tmp_path / "out").rglob("*.conf"))
    assert [file.parent.name for file in files] == [
        "db.service.d",
        "nginx.service.d",
        "synod-address@192.0.2.10-24.service.d",
    ]
    found = CliRunner().invoke(synodctl, ["verify", "--json=short", *map(str, files)])
    assert [one["message"] for one in json.loads(found.output) if one["severity"] == "error"] == []


def test_optional_colocations(cib: Path) -> None:
    """A group goes where its first member is; what depends on an attribute is not translated."""
    more = """<rsc_colocation id="c1" rsc="db" with-rsc="web" score="-50"/>
<rsc_colocation id="c2" rsc="web" with-rsc="db" score="200"/>
<rsc_colocation id="c3" rsc="web" with-rsc="db" score="7" node-attribute="site"/></constraints>"""
    cib.write_text(CIB.replace("</constraints>", more).replace('score="-INFINITY"', 'score="0"'))
    found = json.loads(call(cib, "--json=short"))
    files = {path.split("/")[3]: text.splitlines() for path, text in found["files"].items()}
    address = "synod-address@192.0.2.10-24.service"
    assert f"PreferApart={address}:50" in files["db.service.d"]
    assert "PreferWith=db.service:200" in files[f"{address}.d"]
    losses = [one["what"] for one in found["dropped"] if "colocation" in one["what"]]
    assert losses == ["colocation c", "colocation c3"]


@pytest.mark.parametrize(
    ("more", "keys", "losses"),
    [
        ('rsc="web" ticket="south" loss-policy="freeze"', ["LossPolicy=freeze", "Ticket=south"], []),
        ('rsc="web" ticket="south" loss-policy="demote" rsc-role="Started"', ["Ticket=south"], []),
        (
            'rsc="web" ticket="south" loss-policy="fence"',
            ["LossPolicy=fence", "Ticket=south"],
            ["ticket t1: loss-policy=fence"],
        ),
        ('rsc="web" ticket="south" rsc-role="Promoted"', ["Ticket=south"], []),
    ],
)
def test_tickets(cib: Path, tmp_path: Path, more: str, keys: list[str], losses: list[str]) -> None:
    """Each member of a group needs the ticket."""
    text = CIB.replace("</constraints>", f'<rsc_ticket id="t1" {more}/></constraints>')
    states = """<tickets><ticket_state id="north" granted="true" standby="true"/>
<ticket_state id="south" granted="false"/></tickets></status>"""
    cib.write_text(text.replace("</status>", states))
    found = json.loads(call(cib, "--json=short"))
    for name, text in found["files"].items():
        said = [line for line in text.splitlines() if "Ticket=" in line or "LossPolicy=" in line]
        assert said == (["Ticket=north"] if "db.service" in name else keys)
        assert ("OnStopFailure=fence\n" in text) is ("fence" in more and "db.service" not in name)
    assert [one["what"] for one in found["dropped"] if "ticket" in one["what"]] == losses
    assert [command for command in found["commands"] if "start" not in command.split()] == [
        "synodctl set-attribute alpha site north",
        "synodctl ticket standby north",
        "synodctl ticket grant north",
    ]


def test_one_policy_for_two_tickets(cib: Path) -> None:
    """Of two policies the one counts that stops the unit."""
    more = '<rsc_ticket id="t1" rsc="db" ticket="south" loss-policy="freeze"/></constraints>'
    cib.write_text(CIB.replace("</constraints>", more))
    first = json.loads(call(cib, "--json=short"))
    cib.write_text(
        cib.read_text()
        .replace('ticket="north"', 'ticket="north" loss-policy="freeze"')
        .replace('ticket="south" loss-policy="freeze"', 'ticket="south"')
    )
    for found in first, json.loads(call(cib, "--json=short")):
        text = found["files"]["etc/systemd/system/db.service.d/50-cib.conf"]
        assert "Ticket=north south\n" in text
        assert "LossPolicy" not in text
        lost = [one["what"] for one in found["dropped"] if "ticket" in one["what"]]
        assert lost == ["ticket t1: loss-policy=freeze"]


@pytest.mark.parametrize(
    ("operations", "fences", "keys", "losses"),
    [
        ("monitor:10:stop", "false", ["OnUnitFailure=stop"], []),
        ("monitor:10:ignore stop:0:block", "true", ["OnUnitFailure=ignore"], []),
        ("monitor:10:block", "true", ["OnStopFailure=fence", "OnUnitFailure=ignore"], []),
        ("monitor:10: monitor:20:ignore", "false", [], ["monitor: on-fail=ignore"]),
        ("start:0:stop", "false", ["OnUnitFailure=stop"], []),
        ("start:0:stop monitor:10:restart", "false", [], ["start: on-fail=stop"]),
        (
            "monitor:10:standby stop:0:ignore",
            "false",
            [],
            ["monitor: on-fail=standby", "stop: on-fail=ignore"],
        ),
        ("stop:0:fence", "true", ["OnStopFailure=fence"], []),
    ],
)
def test_what_is_done_about_failures(
    cib: Path, operations: str, fences: str, keys: list[str], losses: list[str]
) -> None:
    """Pacemaker fences a node on which a stop has failed, if it may fence at all."""
    said = ""
    for number, (task, interval, word) in enumerate(one.split(":") for one in operations.split()):
        answer = f'on-fail="{word}"' if word else ""
        said += f'<op id="op{number}" name="{task}" interval="{interval}s" {answer}/>'
    more = f"""<primitive id="own" class="systemd" type="own"><operations>{said}</operations></primitive>
</resources>"""
    text = CIB.replace("</resources>", more).replace('enabled" value="false"', f'enabled" value="{fences}"')
    cib.write_text(text)
    found = json.loads(call(cib, "--json=short"))
    lines = found["files"]["etc/systemd/system/own.service.d/50-cib.conf"].splitlines()
    assert [line for line in lines if line.startswith("On")] == keys
    lost = [one["what"] for one in found["dropped"] if "on-fail" in one["what"]]
    assert lost == [f"own: operation {loss}" for loss in losses]


def test_a_clone_that_stops_at_a_failure_keeps_its_other_instances(cib: Path) -> None:
    """With a number of instances, OnUnitFailure=stop would stop all of them."""
    more = """<clone id="all"><primitive id="own" class="systemd" type="own"><operations>
<op id="op" name="monitor" interval="10s" on-fail="stop"/></operations></primitive></clone></resources>"""
    cib.write_text(CIB.replace("</resources>", more))
    text = json.loads(call(cib, "--json=short"))["files"]["etc/systemd/system/own.service.d/50-cib.conf"]
    assert {"Instances=all", "OnUnitFailure=stop"} <= set(text.splitlines())


def test_what_is_done_about_failures_by_default(cib: Path) -> None:
    defaults = """<op_defaults><meta_attributes id="d"><nvpair id="d1" name="on-fail" value="stop"/>
</meta_attributes></op_defaults></configuration>"""
    cib.write_text(CIB.replace("</configuration>", defaults))
    found = json.loads(call(cib, "--json=short"))
    assert all("OnUnitFailure=stop\n" in text for text in found["files"].values())
    assert not [one for one in found["dropped"] if "on-fail" in one["what"]]


@pytest.mark.parametrize(
    ("limit", "key"),
    [
        ("0", "wait"),
        ("600s", "wait:600"),
        ("15min", "wait:900"),
        ("30d", "wait"),
    ],
)
def test_who_waits_for_a_node_that_is_shut_down(cib: Path, limit: str, key: str) -> None:
    """Not the instances of a clone, whose others run on."""
    options = f"""<nvpair id="p3" name="shutdown-lock" value="true"/>
<nvpair id="p4" name="shutdown-lock-limit" value="{limit}"/></cluster_property_set>"""
    clone = """<clone id="all"><primitive id="own" class="systemd" type="own"/></clone></resources>"""
    cib.write_text(CIB.replace("</cluster_property_set>", options).replace("</resources>", clone))
    found = json.loads(call(cib, "--json=short"))
    said = {path.split("/")[3] for path, text in found["files"].items() if f"OnNodeShutdown={key}\n" in text}
    assert said == {"synod-address@192.0.2.10-24.service.d", "nginx.service.d", "db.service.d"}
    assert not [one for one in found["dropped"] if "shutdown-lock" in one["what"]]


def test_who_could_move_while_it_runs(cib: Path) -> None:
    """That takes a start that fetches it: the key alone would start a second one."""
    migrate = '<nvpair id="m3" name="allow-migrate" value="true"/></meta_attributes></primitive>'
    cib.write_text(CIB.replace("\n</meta_attributes></primitive>", migrate))
    found = json.loads(call(cib, "--json=short"))
    (loss,) = [one for one in found["dropped"] if "migrate" in one["what"]]
    assert (loss["what"], "MoveMode=start-first" in loss["hint"]) == ("db: allow-migrate", True)
    assert not [text for text in found["files"].values() if "MoveMode" in text]


def test_a_cluster_in_maintenance_is_paused_at_last(cib: Path) -> None:
    option = """<nvpair id="p3" name="maintenance-mode" value="true"/></cluster_property_set>"""
    cib.write_text(CIB.replace("</cluster_property_set>", option))
    found = json.loads(call(cib, "--json=short"))
    assert found["commands"][-1] == "synodctl pause"
    assert not [one for one in found["dropped"] if "maintenance" in one["what"]]


@pytest.mark.parametrize(("minimum", "name"), [(1, "store.service"), (2, "store.service+2")])
def test_how_many_instances_have_to_be_up(cib: Path, tmp_path: Path, minimum: int, name: str) -> None:
    clone = f"""<clone id="stores"><meta_attributes id="s"><nvpair id="s1" name="clone-max" value="2"/>
<nvpair id="s2" name="clone-min" value="{minimum}"/>
<nvpair id="s3" name="clone-node-max" value="{minimum}"/></meta_attributes>
<primitive id="store" class="systemd" type="store"/></clone></resources>"""
    order = '<rsc_order id="o1" first="stores" then="db"/></constraints>'
    cib.write_text(CIB.replace("</resources>", clone).replace("</constraints>", order))
    found = json.loads(call(cib, "--json=short"))
    text = found["files"]["etc/systemd/system/db.service.d/50-cib.conf"]
    assert f"BindsTo={name}\n" in text
    assert f"After={name}\n" in text
    losses = " ".join(one["what"] for one in found["dropped"])
    assert "o1" not in losses
    assert "clone-min" not in losses
    assert ("clone-node-max" in losses) is (minimum > 1), "one unit runs once on a node"
    call(cib, "--to", tmp_path / "out")
    files = sorted((tmp_path / "out").rglob("*.conf"))
    said = CliRunner().invoke(synodctl, ["verify", "--json=short", *map(str, files)])
    assert [one["message"] for one in json.loads(said.output) if one["severity"] == "error"] == []


@pytest.mark.parametrize(("name", "value"), [("is-managed", "false"), ("maintenance", "true")])
def test_what_is_not_managed(cib: Path, name: str, value: str) -> None:
    more = f"""<primitive id="own" class="systemd" type="own"><meta_attributes id="o">
<nvpair id="o1" name="{name}" value="{value}"/></meta_attributes></primitive></resources>"""
    cib.write_text(CIB.replace("</resources>", more))
    found = json.loads(call(cib, "--json=short"))
    assert "Manage=no" in found["files"]["etc/systemd/system/own.service.d/50-cib.conf"]
    assert sum("Manage=" in text for text in found["files"].values()) == 1
    assert not [one for one in found["dropped"] if name in one["what"]]


@pytest.mark.parametrize(
    ("expression", "term"),
    [
        ('operation="gte" value="64"', "ram>=64"),
        ('operation="ne" value="64"', "ram!=64"),
        ('operation="lt" value="64" type="number"', "ram<64"),
        ('operation="lt" value="64" type="version"', ""),
        ('operation="gt" value="much"', ""),
        ('operation="defined"', ""),
    ],
)
def test_rules_that_compare(cib: Path, expression: str, term: str) -> None:
    more = f"""<rsc_location id="size" rsc="db"><rule id="r" score="5">
<expression id="e" attribute="ram" {expression}/></rule></rsc_location></constraints>"""
    cib.write_text(CIB.replace("</constraints>", more))
    found = json.loads(call(cib, "--json=short"))
    words = found["files"]["etc/systemd/system/db.service.d/50-cib.conf"].split()
    assert [word for word in words if word.startswith("ram")] == ([f"{term}:5"] if term else [])
    assert any("only once" in one["hint"] for one in found["changed"]) is (not term)


@pytest.mark.parametrize(("score", "goes_back"), [("51", True), ("50", False), ("-60", False)])
def test_who_goes_back_to_a_node(cib: Path, score: str, goes_back: bool) -> None:
    """The stickiness of db is 50."""
    cib.write_text(CIB.replace('score="200"', f'score="{score}"'))
    found = json.loads(call(cib, "--json=short"))
    text = found["files"]["etc/systemd/system/db.service.d/50-cib.conf"]
    assert f"Prefer=alpha:{score}\n" in text
    assert ("Failback=yes\n" in text) is goes_back


@pytest.mark.parametrize(
    ("critical", "constraints", "has_influence", "losses"),
    [
        ("", "", True, []),
        ("false", "", False, []),
        ("true", "", True, []),
        ("false", 'influence="true"', True, ["influence of nginx.service"]),
        ("false", 'influence="false"', False, []),
        ("", 'influence="false"', True, ["influence of nginx.service"]),
    ],
)
def test_who_has_no_say(
    cib: Path, critical: str, constraints: str, has_influence: bool, losses: list[str]
) -> None:
    """As a member of a group www says it for itself, and a constraint for what that puts together."""
    meta = f'<meta_attributes id="n"><nvpair id="n1" name="critical" value="{critical}"/></meta_attributes>'
    text = CIB.replace('type="nginx"/>', f'type="nginx">{meta if critical else ""}</primitive>')
    more = f'<rsc_colocation id="c1" rsc="www" with-rsc="db" score="7" {constraints}/></constraints>'
    cib.write_text(text.replace("</constraints>", more) if constraints else text)
    found = json.loads(call(cib, "--json=short"))
    said = found["files"]["etc/systemd/system/nginx.service.d/50-cib.conf"]
    assert ("Influence=no\n" not in said) is has_influence
    assert [one["what"] for one in found["dropped"] if "nfluence" in one["what"]] == losses
    assert not [one for one in found["dropped"] if "critical" in one["what"] or "c1" in one["what"]]


def test_plan(cib: Path) -> None:
    found = json.loads(call(cib, "--plan", "--json=short"))
    assert found["resources"] == {"ip": [], "www": [], "db": []}, (
        "db is stopped, and the rest comes after it"
    )
    assert found["fenced"] == []
    assert "RESOURCE NODE ROLE" in " ".join(call(cib, "--plan").split())


@pytest.mark.parametrize(
    ("strategy", "is_translated"),
    [
        ("balanced", True),
        ("Minimal", True),
        ("default", False),
        ("odd", False),
    ],
)
def test_room_counts_where_it_did(tmp_path: Path, strategy: str, is_translated: bool) -> None:
    room = '<utilization id="{0}"><nvpair id="{0}1" name="memory" value="{1}"/></utilization>'
    node = '<node id="2" uname="beta"'
    text = CIB.replace(f"{node}/>", f"{node}>{room.format('v', 64)}</node>")
    text = text.replace('type="nginx"/>', f'type="nginx">{room.format("u", 16)}</primitive>')
    option = f'<nvpair id="p0" name="placement-strategy" value="{strategy}"/><nvpair id="p1"'
    path = tmp_path / "cib.xml"
    path.write_text(text.replace('<nvpair id="p1"', option))
    found = json.loads(call(path, "--json=short"))
    drop_in = next(text for path, text in found["files"].items() if "nginx" in path)
    assert ("Uses=memory:16\n" in drop_in) is is_translated
    assert ("synodctl set-attribute beta memory 64" in found["commands"]) is is_translated
    losses = [one["what"] for one in found["dropped"]]
    assert ("www: memory" in losses) is not is_translated
    assert (f"synodctl set-property Strategy={strategy.lower()}" in found["commands"]) is is_translated
    assert (f"cluster: placement-strategy={strategy}" in losses) is (strategy == "odd")


def test_a_role_is_a_unit_of_its_own(cib: Path) -> None:
    """What is said of the primary goes to a second unit."""
    clone = """<clone id="pg-clone"><meta_attributes id="s"><nvpair id="s1" name="promotable" value="true"/>
<nvpair id="s2" name="promoted-max" value="1"/><nvpair id="s3" name="promoted-node-max" value="1"/>
</meta_attributes><primitive id="pg" class="ocf" provider="heartbeat" type="pgsql"/></clone></resources>"""
    more = """<rsc_colocation id="r1" rsc="www" with-rsc="pg-clone" with-rsc-role="Master" score="INFINITY"/>
<rsc_order id="r2" first="pg-clone" first-action="promote" then="www" then-action="start"/>
<rsc_location id="r3" rsc="pg-clone"><rule id="r4" role="Promoted" score="100">
<expression id="r5" attribute="#uname" operation="eq" value="beta"/></rule></rsc_location>
<rsc_location id="r6" rsc="pg-clone" node="alpha" score="-INFINITY"/></constraints>"""
    cib.write_text(CIB.replace("</resources>", clone).replace("</constraints>", more))
    found = json.loads(call(cib, "--json=short"))
    keys = {
        path.split("/")[3].removesuffix(".d"): text.split("[X-Synod]\n")[1].splitlines()
        for path, text in found["files"].items()
    }
    base, primary = "synod-ocf@pg.service", "synod-ocf-promoted@pg.service"
    assert keys[primary] == ["Failback=yes", "Prefer=beta:100"]
    assert "AvoidNodes=alpha" in keys[base]
    both = f"synod-address@192.0.2.10-24.service {primary}"
    assert {f"ColocateWith={both}", f"Requires={both}"} <= set(keys["nginx.service"])
    assert found["incomplete"] == []


@pytest.mark.parametrize(("force", "is_killing"), [("true", True), ("safe", True), ("false", False)])
def test_a_file_system_keeps_its_force_unmount(cib: Path, force: str, is_killing: bool) -> None:
    resource = f"""<primitive id="fs" class="ocf" provider="heartbeat" type="Filesystem">
    <instance_attributes id="f"><nvpair id="f1" name="directory" value="/srv"/>
    <nvpair id="f4" name="device" value="/dev/sdb"/><nvpair id="f5" name="fstype" value="xfs"/>
    <nvpair id="f2" name="force_unmount" value="{force}"/></instance_attributes>
    <operations><op id="f3" name="monitor" interval="20"/></operations></primitive>"""
    cib.write_text(CIB.replace("<resources>", f"<resources>{resource}"))
    found = json.loads(call(cib, "--json=short"))
    text = found["files"]["etc/systemd/system/srv.mount"]
    assert ("KillMountUsers=no" not in text) is is_killing
    hints = {one["what"]: one["hint"] for one in found["dropped"]}
    assert "fs: force_unmount" not in hints
    assert "fs: operation monitor" not in hints
