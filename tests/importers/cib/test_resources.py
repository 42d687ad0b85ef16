# SPDX-License-Identifier: LGPL-2.1-or-later
"""The unit that ``synodctl import cib`` writes for each kind of resource."""

import subprocess
from pathlib import Path

import pytest

from tests.importers.cib.imported import Imported, cib, meta, primitive, services
from tests.paths import ROOT

OCF = "synod-ocf@r.service"
ROLE = "synod-ocf-promoted@r.service"
DISK = {"device": "-L data", "directory": "/srv/my-data/", "fstype": "ext4"}
SERVICE = "[Service]\nExecStart=/bin/true\n"


def test_an_agent_keeps_its_parameters_and_operations(root: Path) -> None:
    operations = """<operations><op name="start" interval="0" timeout="2min"/>
<op name="monitor" interval="60"/><op name="monitor" interval="5s" timeout="1500ms"/></operations>"""
    resource = primitive("r", "Dummy", operations, state="/run/x", fake="a\n[Service]\\")
    found = Imported(root, cib(resource, more=f"<op_defaults>{meta(timeout='1')}</op_defaults>"))
    assert found.lines(OCF) == [
        "[X-OCF]",
        "Agent=ocf:heartbeat:Dummy",
        "Parameter=state=/run/x",
        "Credential=fake=fake",
        "MonitorIntervalSec=5",
        "MonitorTimeoutSec=2",
        "[Service]",
        f"LoadCredential=fake:/etc/credstore/{OCF}.fake",
        "TimeoutStartSec=120",
        "TimeoutStopSec=1",
        "[X-Synod]",
        "OnQuorumLoss=stop",
        "OnStopFailure=fence",
    ]
    assert list(found.remarks("dropped")) == ["r: operation monitor"]
    assert found.started == [OCF]


@pytest.mark.parametrize(
    ("agent", "parameters"),
    [
        ("Dummy", {"test_passwd": "hunter2"}),
        ("Dummy", {"fake": "https://me:hunter2@db/"}),
        ("Dummy", {"fake": "-u me -phunter2"}),
        ("Filesystem", DISK | {"options": "user=me,password=hunter2"}),
        ("Dummy", {"fake": "/usr/bin/check me hunter2"}),
        ("Dummy", {"fake": "scott/hunter2"}),
        ("Dummy", {"fake": "me:hunter2"}),
        ("Dummy", {"fake": "https://example.org/hook/hunter2"}),
        ("fence_apc", {"ip": "pdu", "passwd": "hunter2"}),
    ],
)
def test_only_root_can_read_a_password(root: Path, agent: str, parameters: dict[str, str]) -> None:
    found = Imported(root, cib(primitive("r", agent, **parameters)))
    (path,) = (name for name, text in found.files.items() if "hunter2" in text)
    assert (root / path).stat().st_mode & 0o777 == 0o600
    assert "hunter2" not in found.printed
    if agent != "fence_apc":
        name = list(parameters)[-1]
        assert {f"Credential={name}={name}", f"LoadCredential={name}:/{path}"} <= set(found.lines(OCF))


def test_simple_values_stay_readable(root: Path) -> None:
    values = {"a": "nfs:/srv", "b": "rw,vers=4.2", "c": "fd00::/64", "d": "-1", "host_list": "gw 192.0.2.1"}
    found = Imported(root, cib(primitive("r", "Dummy", **values)))
    assert found.lines(OCF, "Parameter") == [f"Parameter={name}={value}" for name, value in values.items()]


@pytest.mark.parametrize(
    ("parameters", "unit"),
    [
        ({"ip": "192.0.2.1", "cidr_netmask": "255.255.255.0"}, "synod-address@192.0.2.1-24.service"),
        ({"ip": "2001:DB8:0::1", "cidr_netmask": "64"}, "synod-address@2001:db8::1-64.service"),
        ({"ip": "192.0.2.1"}, "synod-address@192.0.2.1-32.service"),
        ({"ip": "192.0.2.1", "iflabel": "web"}, OCF),
    ],
)
def test_an_address_keeps_its_interface(root: Path, parameters: dict[str, str], unit: str) -> None:
    found = Imported(root, cib(primitive("r", "IPaddr2", nic="eth1", **parameters)))
    assert ("Parameter=nic=eth1" if unit == OCF else "Environment=SYNOD_INTERFACE=eth1") in found.lines(unit)
    assert not found.remarks("dropped")


def test_a_file_system_becomes_a_mount_whose_name_survives_a_shell(root: Path) -> None:
    found = Imported(root, cib(primitive("r", "Filesystem", options="noatime", **DISK)))
    unit = subprocess.check_output(["systemd-escape", "-p", "--suffix=mount", "/srv/my-data"], text=True)
    assert found.lines(unit.strip())[:5] == [
        "[Mount]",
        "What=/dev/disk/by-label/data",
        "Where=/srv/my-data",
        "Type=ext4",
        "Options=noatime",
    ]
    assert subprocess.check_output(["sh", "-c", f"printf '%s\\n' {found.started[0]}"], text=True) == unit


@pytest.mark.parametrize(
    ("monitor", "lines"),
    [
        ('interval="20s" timeout="40s"', ["IntervalSec=20", "Threshold=2", "TimeoutSec=40"]),
        (
            'interval="1min" timeout="1min" on-fail="fence"',
            ["IntervalSec=60", "Threshold=1", "TimeoutSec=60"],
        ),
        ('interval="20s" enabled="false"', ["IntervalSec=infinity"]),
    ],
)
def test_a_monitor_tunes_the_check_of_a_mount(root: Path, monitor: str, lines: list[str]) -> None:
    stop = '<op name="stop" interval="0" on-fail="block"/>'
    operations = f'<operations>{stop}<op name="monitor" {monitor}/></operations>'
    found = Imported(root, cib(primitive("r", "Filesystem", operations, **DISK)))
    written = found.lines("srv-my\\x2ddata.mount")
    assert [one.removeprefix("HealthCheck") for one in written if one.startswith("HealthCheck")] == lines
    assert ("OnStopFailure=fence" in written) == ("fence" in monitor)
    assert not found.remarks("dropped")


@pytest.mark.parametrize(
    ("resources", "line"),
    [
        (f'<clone id="c">{primitive("r", "Filesystem", **DISK)}</clone>', "Instances=all"),
        (primitive("r", "Filesystem", run_fsck="force", **DISK), "Parameter=run_fsck=force"),
        (
            primitive("r", "Filesystem", **DISK) + primitive("s", "Filesystem", **DISK),
            "Parameter=fstype=ext4",
        ),
    ],
    ids=["clone", "fsck", "same directory"],
)
def test_a_file_system_that_needs_its_agent(root: Path, resources: str, line: str) -> None:
    assert line in Imported(root, cib(resources)).lines(OCF)


def test_an_alias_and_a_kill_mode_of_a_packaged_unit(root: Path) -> None:
    (root / "usr/lib/systemd/system/mariadb.service").write_text(f"{SERVICE}KillMode=process\n")
    (root / "usr/lib/systemd/system/mysql.service").symlink_to("mariadb.service")
    for _ in range(2):  # the installed drop-in does not change the result
        found = Imported(root, cib(services("mysql")))
        assert found.commands == ["systemctl enable mariadb.service", "synodctl start mariadb.service"]
        assert "KillMode=mixed" in found.lines("mariadb.service")


def test_drbd_waits_for_the_handlers_of_the_manual(root: Path) -> None:
    resource = primitive("r", "drbd", drbd_resource="r0").replace("heartbeat", "linbit")
    found = Imported(root, cib(f'<clone id="m">{meta(promotable="true", notify="true")}{resource}</clone>'))
    manual = " ".join((ROOT / "man/synod-drbd.8.rst").read_text().split())
    assert found.remarks("incomplete")["resource r"].split("'")[1] in manual
    assert found.started == []


def test_a_promotable_resource(root: Path) -> None:
    operations = """<operations><op name="promote" timeout="30"/><op name="demote" timeout="2min"/>
<op name="notify" timeout="60"/><op name="monitor" interval="16" role="Slave" timeout="10"/>
<op name="monitor" interval="15" role="Master" timeout="11"/></operations>"""
    settings = meta(promotable="true", notify="true", promoted_max="2")
    found = Imported(root, cib(f'<clone id="m">{settings}{primitive("r", "redis", operations)}</clone>'))
    assert found.lines(OCF)[2:] == [
        "Promotable=yes",
        "Notify=yes",
        "PromoteTimeoutSec=30",
        "DemoteTimeoutSec=120",
        "NotifyTimeoutSec=60",
        "MonitorIntervalSec=16",
        "PromotedMonitorIntervalSec=15",
        "MonitorTimeoutSec=11",
        "[X-Synod]",
        "Instances=all",
    ]
    assert found.lines(ROLE) == ["[X-Synod]", "Instances=2", "OnQuorumLoss=stop", "OnStopFailure=fence"]
    assert (found.started, found.remarks("dropped")) == ([OCF, ROLE], {})


@pytest.mark.parametrize(("goal", "started"), [("Started", 4), ("Unpromoted", 2), ("Stopped", 0)])
def test_the_members_of_a_group_are_promoted_together(root: Path, goal: str, started: int) -> None:
    group = f'<group id="g">{primitive("r", "Stateful")}{primitive("s", "Stateful")}</group>'
    found = Imported(root, cib(f'<master id="m">{meta(target_role=goal)}{group}</master>'))
    assert {f"After={ROLE}", f"ColocateWith={ROLE}"} <= set(found.lines("synod-ocf-promoted@s.service"))
    assert len(found.started) == started


def test_a_pair_as_in_the_guides_of_pgsqlms(root: Path) -> None:
    pair = f'<master id="m">{meta(clone_max="2")}{primitive("r", "Stateful")}</master>'
    constraints = """<rsc_location id="l" rsc="m" node="n3" score="-INFINITY"/>
<rsc_order id="up" first="m" first-action="promote" then="a" then-action="start" symmetrical="false"/>
<rsc_order id="down" first="m" first-action="demote" then="a" then-action="stop" symmetrical="false"/>"""
    found = Imported(root, cib(pair + primitive("a", "Dummy"), constraints))
    assert {"Instances=all", "AvoidNodes=n3"} <= set(found.lines(OCF))
    assert found.lines("synod-ocf@a.service", "StopAfter") == ["StopAfter=synod-ocf-promoted@r.service"]


def test_each_instance_of_a_unique_clone_is_a_unit(root: Path) -> None:
    clone = f'<clone id="c">{meta(clone_max="5", clone_node_max="2")}{primitive("r", "Dummy")}</clone>'
    constraints = """<rsc_order id="o" first="c" then="a"/>
<rsc_location id="l" rsc="c" node="n1" score="-INFINITY"/>
<rsc_colocation id="x" rsc="b" with-rsc="c" score="INFINITY"/>"""
    found = Imported(root, cib(clone + services("a", "b"), constraints))
    units = [f"synod-ocf@r:{number}.service" for number in range(5)]
    assert found.started == [*units, "a.service"]
    assert found.lines(units[4], "Meta=clone=", "Avoid", "Separate", "Instances") == [
        "Meta=clone=4",
        "AvoidNodes=n1",
        f"SeparateFrom={units[0]} {units[2]}",
    ]
    assert f"RequiresAny={' '.join(units)}" in found.lines("a.service")


def test_a_bundle_that_only_runs_a_container(root: Path) -> None:
    bundle = """<bundle id="r"><podman image="proxy" replicas="2" options="--user=root"/>
<network><port-mapping port="80" internal-port="8080"/></network>
<storage><storage-mapping source-dir="/srv" target-dir="/data" options="ro"/></storage></bundle>"""
    constraints = """<rsc_colocation id="x" rsc="a" with-rsc="r" score="INFINITY"/>
<rsc_location id="l" rsc="r" node="n1" score="-INFINITY"/>"""
    found = Imported(root, cib(bundle + services("a"), constraints))
    expected = {"Agent=ocf:heartbeat:podman", "Parameter=image=proxy", "Instances=2", "AvoidNodes=n1"}
    assert expected <= set(found.lines(OCF))
    assert found.files[f"etc/credstore/{OCF}.run_opts"] == "-p 80:8080 -v /srv:/data:ro --user=root"
    assert f"ColocateWith={OCF}" in found.lines("a.service")
    assert found.started == [OCF, "a.service"]


def test_an_agent_that_would_wipe_its_data_is_an_error_of_verify(root: Path) -> None:
    found = Imported(root, cib(primitive("r", "rabbitmq-cluster")), error="destructive-agent")
    assert ("would wipe its data" in found.remarks("incomplete")["resource r"], found.started) == (True, [])


def test_an_agent_that_lacks_a_feature_is_started(root: Path) -> None:
    found = Imported(root, cib(primitive("r", "VirtualDomain", config="/etc/r.xml")))
    assert ("utilization" in found.remarks("changed")["resource r"], found.started) == (True, [OCF])


BY_NODE = """<instance_attributes><rule><expression attribute="#uname" operation="eq" value="n1"/></rule>
<nvpair name="fake" value="1"/></instance_attributes>"""
INCOMPLETE = {
    "without Pacemaker": primitive("r", "clvm"),
    "differ between nodes": primitive("r", "Dummy", BY_NODE),
    "cibsecret": primitive("r", "Dummy", fake="lrm://"),
    "invalid name": primitive("r", "Dummy", **{"a\nb": "c"}),
    "replace the agent": primitive("r", "../../../bin/sh"),
    "replace it": '<primitive id="r" class="upstart" type="r"/>',
    "globally-unique": f'<master id="c">{meta(globally_unique="true")}{primitive("r", "Stateful")}</master>',
    "only an OCF agent": f'<master id="c">{services("r")}</master>',
    "up to 56": f'<master id="c">{primitive("r" * 57, "Stateful")}</master>',
    "CLUSTERIP": f'<clone id="c">{primitive("r", "IPaddr2", ip="192.0.2.1")}</clone>',
    "inside a container": f'<bundle id="b"><podman/><network control-port="1"/>{services("r")}</bundle>',
}


@pytest.mark.parametrize("reason", INCOMPLETE)
def test_an_incomplete_resource_is_not_started(root: Path, reason: str) -> None:
    found = Imported(root, cib(INCOMPLETE[reason] + services("other")))
    (hint,) = found.remarks("incomplete").values()
    assert reason in hint
    assert found.started == ["other.service"]


@pytest.mark.parametrize("setting", [{"target_role": "Stopped"}, {"is_managed": "no"}, {"clone_max": "0"}])
def test_no_command_pulls_in_what_pacemaker_would_not_start(root: Path, setting: dict[str, str]) -> None:
    resources = f'<clone id="c">{meta(**setting)}{services("db")}</clone>{services("web")}'
    found = Imported(root, cib(resources, '<rsc_order id="o" first="c" then="web"/>'))
    assert found.commands == ["# synodctl start web.service  # db.service stays stopped"]


def test_a_service_keeps_its_timeouts(root: Path) -> None:
    start = '<operations><op id="s" name="start" interval="0" timeout="10min"/></operations>'
    defaults = f"<op_defaults>{meta(timeout='45s')}</op_defaults>"
    found = Imported(
        root, cib(f'<primitive id="a" class="systemd" type="a">{start}</primitive>', more=defaults)
    )
    assert found.lines("a.service")[:3] == ["[Service]", "TimeoutStartSec=600", "TimeoutStopSec=45"]
    assert not found.remarks("dropped")


def test_a_guest_node_is_incomplete(root: Path) -> None:
    found = Imported(root, cib(primitive("r", "Dummy", meta(remote_node="guest"))))
    assert (list(found.remarks("incomplete")), found.started) == (["remote node guest"], [OCF])
