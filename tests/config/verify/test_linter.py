# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.verify.linter: for each code, a tree that triggers it and a similar tree that does not."""

from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from synod.config.dropins import scan
from synod.config.finding import CODES
from synod.config.specifiers import Host
from synod.config.verify.files import generator_run
from synod.config.verify.linter import errors, has_errors, ungated_errors, verify
from tests.config.units import load_units

ETC = "etc/systemd/system"
RUN = "[Service]\nType=notify\nTimeoutStopSec=20\nExecStart=/bin/x\n"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"


def put(root, **texts):
    for name, text in texts.items():
        path = root / ETC / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def found(root, code=None, **keywords):
    findings = verify(root, **keywords)
    return [
        (finding.code, finding.unit, finding.file.removeprefix(f"{root.absolute()}/{ETC}/"), finding.line)
        for finding in findings
        if code is None or finding.code == code
    ]


def annotated(keys="", unit="", service=""):
    return f"[Unit]\n{unit}\n[X-Synod]\n{keys}\n{RUN}{service}\n"


def test_a_clean_tree(tmp_path):
    put(
        tmp_path,
        **{
            "db.service": annotated(),
            "web.service": annotated("Requires=db.service\nAfter=db.service"),
            "plain.service": RUN,
        },
    )
    assert found(tmp_path) == []


def test_keys_and_values(tmp_path):
    put(tmp_path, **{"web.service": "[X-Synod]\nAftr=x\nJoinsNamespaceOf=x\nInstances=0\n"})
    assert found(tmp_path) == [
        ("unknown-key", "web.service", "web.service", 2),
        ("unsupported-key", "web.service", "web.service", 3),
        ("bad-value", "web.service", "web.service", 4),
    ]
    assert has_errors(verify(tmp_path))


BROKEN = {
    "kill-mode": ({"a.service": annotated(service="KillMode=process")}, 9),
    "send-sigkill": ({"a.service": annotated(service="SendSIGKILL=no")}, 9),
    "refuse-manual": ({"a.service": annotated(unit="RefuseManualStop=yes")}, 2),
    "stop-when-unneeded": ({"a.service": annotated(unit="StopWhenUnneeded=yes")}, 2),
    "section-typo": ({"a.service": "[X-Synd]\n" + RUN}, 1),
    "type-wide": ({"service.d/x.conf": "[X-Synod]\n"}, 1),
    "no-fragment": ({"a.service.d/x.conf": "[X-Synod]\n"}, 1),
    "own-unit": ({"synod.service": annotated()}, 3),
    "unit-type": ({"a.device": "[X-Synod]\n"}, 1),
    "name-too-long": ({"x" * 228 + ".service": annotated()}, 3),
    "syntax": ({"a.service": "[X-Synod]\nnonsense\n" + RUN}, 2),
    "self-dependency": ({"a.service": annotated("After=a.service")}, 4),
    "unannotated-dependency": ({"a.service": annotated("After=b.service"), "b.service": RUN}, 4),
    "requires-without-after": ({"a.service": annotated("Requires=b.service"), "b.service": annotated()}, 4),
    "binds-to-without-after": ({"a.service": annotated("BindsTo=b.service"), "b.service": annotated()}, 4),
    "contradiction": (
        {"a.service": annotated("SeparateFrom=b.service\nColocateWith=b.service"), "b.service": annotated()},
        5,
    ),
    "disjoint-nodes": (
        {"a.service": annotated("Nodes=x\nColocateWith=b.service"), "b.service": annotated("Nodes=y z")},
        5,
    ),
    "too-few-nodes": ({"a.service": annotated("Instances=3\nNodes=x y")}, 5),
    "no-effect": ({"a.service": annotated("Nodes=x\nPrefer=y:1 x:2")}, 5),
    "cycle": ({"a.service": annotated("After=b.service"), "b.service": annotated("After=a.service")}, 4),
    "local-cycle": (
        {"a.service": annotated("After=b.service"), "b.service": "[Unit]\nAfter=a.service\n" + RUN},
        4,
    ),
    "not-a-part": ({"a.target": "[Unit]\nWants=b.service\n[X-Synod]\n", "b.service": RUN}, 3),
    "local-requires": ({"a.service": annotated(), "b.service": "[Unit]\nRequires=a.service\n" + RUN}, 2),
    "gate-removed": (
        {"a.service": annotated(), "a.service.d/zzzzz.conf": "[Unit]\nConditionPathExists=\n"},
        2,
    ),
    "accept-socket": ({"a@.service": annotated(), "a.socket": "[Socket]\nListenStream=1\nAccept=yes\n"}, 3),
    "apart-from-trigger": (
        {"a.service": annotated(), "a.socket": "[X-Synod]\n[Socket]\nListenStream=1\n"},
        1,
    ),
    "not-enabled": ({"a.service": annotated() + INSTALL}, 3),
    "idle-trigger": (
        {
            "a.service": annotated(),
            "b.path": "[Path]\nPathExists=/x\nUnit=a.service\n",
            "c.service": "[Unit]\nWants=b.path\n" + RUN,
            "paths.target.wants/b.path": "",
        },
        0,
    ),
    "oneshot-provider": (
        {
            "a.service": "[X-Synod]\n[Service]\nType=oneshot\nExecStart=/bin/x\n",
            "b.service": annotated("BindsTo=a.service\nAfter=a.service"),
        },
        3,
    ),
    "no-readiness": (
        {
            "a.service": "[X-Synod]\n[Service]\nType=simple\nExecStart=/bin/x\n",
            "b.service": annotated("After=a.service"),
        },
        3,
    ),
}

SOUND = {
    "kill-mode": {"a.service": annotated("Instances=all", service="KillMode=process")},
    "send-sigkill": {"a.service": annotated(service="SendSIGKILL=yes")},
    "refuse-manual": {"a.service": annotated(unit="RefuseManualStop=no")},
    "section-typo": {"a.service": "[X-Sync]\n[Install]\n" + RUN},
    "type-wide": {"service.d/x.conf": "[Service]\n"},
    "own-unit": {"synod-address@1.service": annotated()},
    "unannotated-dependency": {
        "a.service": annotated("After=b.service c@1.service"),
        "b.service": annotated(),
        "c@.service": annotated("After=d@%i.service"),
        "d@.service": annotated(),
    },
    "disjoint-nodes": {
        "a.service": annotated("Nodes=x y\nColocateWith=b.service"),
        "b.service": annotated("Nodes=y"),
    },
    "too-few-nodes": {"a.service": annotated("Instances=2\nNodes=x y")},
    "contradiction": {
        "a.service": annotated("Nodes=x y\nAvoidNodes=x z\nWhere=rack=r1 ram>4 ram<9 rack!=r2"),
    },
    "no-effect": {
        "a.service": annotated(
            "Nodes=x y\nPrefer=x:1 rack=r1:2 name!=z:3 ram<8:-INFINITY ram>=64:-INFINITY\nPriority=5"
        )
    },
    "cycle": {"a.service": annotated("After=b.service"), "b.service": annotated("Wants=a.service")},
    "local-requires": {"a.service": annotated(), "b.service": "[Unit]\nBindsTo=a.service\n" + RUN},
    "gate-removed": {
        "a.service": annotated(),
        "a.service.d/override.conf": "[Unit]\nConditionPathExists=\n",
    },
    "accept-socket": {"a@.service": annotated(), "a.socket": "[Socket]\nListenStream=1\n"},
    "apart-from-trigger": {
        "a.service": annotated("ColocateWith=a.socket\nAfter=a.socket"),
        "a.socket": "[X-Synod]\n[Socket]\nListenStream=1\n",
        "b.service": annotated("Instances=all"),
        "b.socket": "[X-Synod]\nInstances=all\n[Socket]\nListenStream=2\n",
    },
    "not-enabled": {
        "enabled.service": annotated() + INSTALL,
        "multi-user.target.wants/enabled.service": "",
        "static.service": annotated("OnFailure=handler.service"),
        "handler.service": annotated() + INSTALL,
        "template@.service": annotated() + INSTALL,
        "unmanaged.service": annotated("Manage=no") + INSTALL,
        "oneshot.service": annotated(service="Type=oneshot") + INSTALL,
        "plain.service": RUN + INSTALL,
    },
    "idle-trigger": {
        "a.service": annotated(unit="Requires=a.socket"),
        "a.socket": "[Socket]\nListenStream=1\n",
        "sockets.target.wants/a.socket": "",
        "b.service": annotated(),
        "b.socket": "[Socket]\nListenStream=2\n",
        "c.service": annotated(),
        "c.timer": "[Timer]\nOnCalendar=daily\n",
        "timers.target.wants/c.timer": "",
    },
    "oneshot-provider": {
        "a.service": "[X-Synod]\n[Service]\nType=oneshot\nExecStart=/bin/x\nRemainAfterExit=yes\n",
        "b.service": annotated("BindsTo=a.service\nAfter=a.service"),
        "c.service": "[X-Synod]\n[Service]\nType=oneshot\nExecStart=/bin/x\n",
        "d.service": annotated("Requires=c.service\nAfter=c.service"),
    },
    "endless-stop": {"a.service": annotated(service="TimeoutSec=infinity\nTimeoutStopSec=1min 30s")},
    "no-stop-timeout": {
        "a.service": "[X-Synod]\n[Service]\nType=oneshot\nExecStart=/bin/x\n",
        "b.service": "[X-Synod]\nInstances=all\n[Service]\nExecStart=/bin/x\n",
        "c.target": "[X-Synod]\n",
    },
    "misplaced-key": {
        "srv.mount": "[Mount]\nWhat=/dev/sda1\nWhere=/srv\n",
        "a.swap": "[Swap]\nPriority=5\n",
    },
    "ignored-file": {
        "a.service": annotated(),
        "a.service~": annotated(),
        "a.service.bak": annotated(),
        "a.service.d/x.conf.old": "[X-Synod]\n",
        "a.service.d/x.conf.dpkg-dist": "[X-Synod]\n",
        "a.service.d/x.bak": "[X-Synod]\n",
        "README": "Put [X-Synod] sections into drop-ins.\n",
    },
    "local-dependency": {
        "db.service": annotated(),
        "all.service": annotated("Instances=all"),
        "beside.service": annotated("ColocateWith=db.service", unit="BindsTo=db.service\nAfter=db.service"),
        "said.service": annotated("After=db.service", unit="After=db.service all.service"),
        "local.service": "[Unit]\nBindsTo=db.service\nAfter=db.service\n" + RUN,
    },
    "only-elsewhere": {
        "a.service": annotated("After=db.service srv.mount"),
        "b.service": "[Unit]\nAfter=other.service srv.mount\n" + RUN,
    },
    "no-readiness": {
        "a.service": "[X-Synod]\n[Service]\nType=dbus\nBusName=x.y\nExecStart=/bin/x\n",
        "b.service": annotated("After=a.service"),
    },
}


@pytest.mark.parametrize("code", BROKEN)
def test_found(code, tmp_path):
    files, line = BROKEN[code]
    put(tmp_path, **files)
    matches = found(tmp_path, code)
    assert [entry[3] for entry in matches] == [line], verify(tmp_path)


@pytest.mark.parametrize("code", SOUND)
def test_not_found(code, tmp_path):
    put(tmp_path, **SOUND[code])
    assert found(tmp_path, code) == []


@pytest.mark.parametrize(
    ("keys", "code", "message"),
    [
        ("Nodes=x y\nAvoidNodes=y x", "contradiction", "Nodes= and AvoidNodes= allow no node"),
        ("Where=rack=r1\nWhere=rack=r2", "contradiction", "Where=rack=r2 and rack=r1 cannot both be true"),
        (
            "Instances=2\nNodes=x y\nAvoidNodes=x",
            "too-few-nodes",
            "Instances=2 needs more nodes than the 1 that Nodes= and AvoidNodes= allow",
        ),
        ("AvoidNodes=x\nPrefer=x:1", "no-effect", "Prefer=x:1 has no effect: AvoidNodes= lists that node"),
        ("LossPolicy=stop", "no-effect", "LossPolicy= has no effect without Ticket="),
        (
            "Influence=no",
            "no-effect",
            "Influence= has no effect without ColocateWith=, PreferWith= or PreferApart=",
        ),
        ("OnUnitFailure=stop\nManage=no", "no-effect", "OnUnitFailure= has no effect with Manage=no"),
        ("OnStopFailure=fence\nManage=no", "no-effect", "OnStopFailure= has no effect with Manage=no"),
        ("OnNodeShutdown=wait\nInstances=2", "no-effect", "OnNodeShutdown= has no effect with Instances=2"),
        (
            "OnUnitFailure=ignore\nFailureLimit=2",
            "no-effect",
            "FailureLimit= has no effect with OnUnitFailure=ignore",
        ),
        ("Instances=all\nPriority=1", "no-effect", "Priority= has no effect with Instances=all"),
    ],
)
def test_placement_that_cannot_be(tmp_path, keys, code, message):
    put(tmp_path, **{"a.service": annotated(keys)})
    assert [(finding.code, finding.message) for finding in verify(tmp_path)] == [(code, message)]


def test_the_keys_of_the_recovery_apply_to_a_per_node_unit(tmp_path):
    put(tmp_path, **{"a.service": annotated("Instances=all\nFailureLimit=1\nFailureExpireSec=5")})
    assert not verify(tmp_path)


@pytest.mark.parametrize("key", ["OnFailure", "OnSuccess"])
def test_the_end_of_an_instance_may_start_a_unit(tmp_path, key):
    put(tmp_path, **{"a.service": annotated(f"Instances=all\n{key}=b.service"), "b.service": annotated()})
    assert not verify(tmp_path)


@pytest.mark.parametrize(
    ("keys", "other", "message"),
    [
        (
            "PreferWith=b.service:5",
            "Nodes=y",
            "PreferWith=b.service has no effect: no node allows both units",
        ),
        (
            "PreferApart=b.service:5",
            "Instances=all",
            "PreferApart=b.service has no effect: that unit has Instances=all",
        ),
        (
            "ColocateWith=b.service\nPreferWith=b.service:5",
            "",
            "PreferWith=b.service has no effect: ColocateWith=b.service takes precedence",
        ),
        (
            "SeparateFrom=b.service\nPreferWith=b.service:5",
            "",
            "PreferWith=b.service has no effect: SeparateFrom=b.service takes precedence",
        ),
        ("PreferWith=b.service:5\nPreferApart=c.service:5", "Nodes=x", ""),
    ],
)
def test_affinities_that_have_no_effect(tmp_path, keys, other, message):
    units = {"b.service": annotated(other), "c.service": annotated()}
    put(tmp_path, **units, **{"a.service": annotated(f"Nodes=x\n{keys}")})
    expected = [("no-effect", message)] if message else []
    assert [(finding.code, finding.message) for finding in verify(tmp_path)] == expected


def test_a_cycle_through_an_alias(tmp_path):
    put(tmp_path, **{"a.service": annotated("After=b.service"), "c.service": annotated("After=a.service")})
    (tmp_path / ETC / "b.service").symlink_to("c.service")
    (finding,) = [finding for finding in verify(tmp_path) if finding.code == "cycle"]
    assert "a.service after c.service" in finding.message


def test_a_circle_through_local_ordering(tmp_path):
    put(
        tmp_path,
        **{
            "web.service": annotated("After=db.service"),
            "db.service": annotated(unit="After=mid.service"),
            "mid.service": "[Unit]\nAfter=web.service\n" + RUN,
        },
    )
    (finding,) = verify(tmp_path)
    assert finding.code == "local-cycle"
    assert finding.message == "web.service after db.service after mid.service after web.service"
    assert "mid.service:2" in finding.hint
    assert "db.service:2" in finding.hint


def test_a_unit_that_the_agent_waits_for(tmp_path):
    put(
        tmp_path,
        **{
            "synod.target": "[Unit]\nAfter=synod.service\n",
            "synod.service": "[Unit]\nAfter=net.service\n" + RUN,
            "net.service": annotated(),
        },
    )
    assert [entry[:2] for entry in found(tmp_path)] == [("local-cycle", "net.service")]


AGENT = {
    "synod.target": "[Unit]\nAfter=synod.service\n",
    "synod.service": "[Unit]\nAfter=network.target local-fs.target\n" + RUN,
    "basic.target": "[Unit]\nAfter=sockets.target\n",
}


@pytest.mark.parametrize(("keys", "is_cycle"), [("", True), ("Instances=all", False)])
def test_a_part_that_the_agent_waits_for(tmp_path, keys, is_cycle):
    units = {
        "db.service": annotated(keys),
        "db.socket": "[Unit]\nPartOf=db.service\n[Socket]\nService=other.service\n",
        "srv.mount": "[Unit]\nPartOf=db.service\n",
        "net.service": "[Unit]\nBindsTo=db.socket\nBefore=network.target\n" + RUN,
    }
    put(tmp_path, **AGENT, **units)
    assert found(tmp_path, "local-cycle") == [("local-cycle", "net.service", "net.service", 2)] * is_cycle


def test_a_part_that_only_the_generator_knows(tmp_path):
    check = "systemd-fsck@dev-sdx.service"
    put(tmp_path, **AGENT, **{"pool.mount": f"[Unit]\nAfter={check}\n"})
    dropin = tmp_path / f"run/systemd/generator/{check}.d/zzzz-synod.conf"
    dropin.parent.mkdir(parents=True)
    dropin.write_text("[Unit]\nAfter=synod.target\n")
    assert [entry[:2] for entry in found(tmp_path)] == [("local-cycle", check)]


def test_a_local_requires_by_directory(tmp_path):
    put(tmp_path, **{"a.service": annotated(), "x.target": "[Unit]\n"})
    directory = tmp_path / ETC / "x.target.requires"
    directory.mkdir()
    (directory / "a.service").symlink_to("../a.service")
    assert found(tmp_path) == [("local-requires", "x.target", "x.target.requires/a.service", 0)]


def test_a_file_in_the_way_of_the_generated_one(tmp_path):
    put(tmp_path, **{"a.service": annotated(), "a.service.d/zzzz-synod.conf": "[Unit]\n"})
    assert [entry[0] for entry in found(tmp_path)] == ["gate-removed"]
    (tmp_path / ETC / "a.service.d").rename(tmp_path / "moved")
    place = tmp_path / "run/systemd/generator"
    place.mkdir(parents=True)
    (tmp_path / "moved").rename(place / "a.service.d")
    assert found(tmp_path) == []


def test_a_template_is_checked_through_a_sample(tmp_path):
    put(tmp_path, **{"a@.service": annotated("After=%i")})
    assert [entry[:2] for entry in found(tmp_path)] == [("bad-value", "a@instance.service")]


def test_single_files_are_put_in_the_midst_of_the_others(tmp_path):
    put(
        tmp_path, **{"db.service": annotated("After=web.service"), "bad.service": "[X-Synod]\nInstances=0\n"}
    )
    new = tmp_path / "new/web.service"
    new.parent.mkdir()
    new.write_text(annotated("After=db.service"))
    findings = verify(tmp_path, [new])
    assert [finding.code for finding in findings] == ["cycle"]
    new.write_text(annotated())
    assert verify(tmp_path, [new]) == []


def test_drafts_of_one_unit_are_put_together(tmp_path):
    drafts = {"web.service": RUN, "web.service.d/a.conf": "[X-Synod]\nNodes=x\n"}
    drafts["web.service.d/b.conf"] = "[X-Synod]\nAvoidNodes=x\n"
    put(tmp_path / "new", **drafts)
    findings = verify(tmp_path, [tmp_path / "new" / ETC / name for name in drafts])
    assert [(one.code, Path(one.file).name) for one in findings] == [("contradiction", "b.conf")]


def test_what_a_package_says_for_whoever_has_both_is_left_alone(tmp_path):
    put(
        tmp_path, **{"a.service": annotated("After=db.service"), "own.service": "[Unit]\nAfter=db.service\n"}
    )
    place = tmp_path / "usr/lib/systemd/system"
    place.mkdir(parents=True)
    (place / "packaged.service").write_text("[Unit]\nAfter=db.service\n" + RUN)
    assert found(tmp_path, "only-elsewhere") == [("only-elsewhere", "own.service", "own.service", 2)]


def test_a_single_dropin(tmp_path):
    put(tmp_path, **{"web.service": RUN})
    dropin = tmp_path / "new/web.service.d/cluster.conf"
    dropin.parent.mkdir(parents=True)
    dropin.write_text("[X-Synod]\nAfter=here\n")
    (finding,) = verify(tmp_path, [dropin])
    assert (finding.code, finding.unit, finding.line) == ("bad-value", "web.service", 2)


@pytest.mark.parametrize("name", ["missing.service", "notes.txt"])
def test_files_that_are_none(tmp_path, name):
    (tmp_path / "notes.txt").write_text("x")
    (finding,) = verify(tmp_path, [tmp_path / name])
    assert finding.code == "unreadable"


texts = st.text(alphabet="[]=\n \\#%XSynodAfterRequsINC-.@1a\0", max_size=120)


@given(st.lists(texts, min_size=3, max_size=3))
@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture], deadline=None)
def test_any_files_give_findings_and_no_traceback(tmp_path, contents):
    names = ("a.service", "a.service.d/x.conf", "b@.target")
    put(tmp_path, **{name: "[X-Synod]\n" + text for name, text in zip(names, contents, strict=True)})
    for finding in verify(tmp_path):
        assert finding.code in CODES.keys() - {"internal"}
        assert len(str(finding).splitlines()) == 1


def test_what_conflicts_cannot_be_needed(tmp_path):
    keys = "Requires=b.service\nAfter=b.service\nConflicts=b.service"
    put(tmp_path, **{"a.service": annotated(keys), "b.service": annotated()})
    assert found(tmp_path) == [("contradiction", "a.service", "a.service", 4)]


@pytest.mark.parametrize("code", BROKEN)
def test_the_agent_finds_the_errors_of_verify_in_the_annotated_units_alone(tmp_path, code):
    put(tmp_path, **BROKEN[code][0])
    units = {name: unit for name, unit in load_units(tmp_path).items() if unit.annotation is not None}
    wanted = {one.unit for one in verify(tmp_path) if has_errors([one]) and one.unit in units}
    assert {unit for unit in errors(units, scan(tmp_path), Host()) if unit in units} == wanted


def test_a_section_that_another_generator_wrote(tmp_path):
    output = tmp_path / "run/systemd/generator"
    (output / "b.service.d").mkdir(parents=True)
    (output / "b.service.d/zzzz-synod.conf").write_text("[Unit]\nRequires=synod-gate@b.service.service\n")
    for name in "ab":
        (output / f"{name}.service").write_text(annotated())
    assert found(tmp_path) == [], "the machine is no member"
    (output / "synod-units").write_text("b.service\n")
    assert [entry[:2] for entry in found(tmp_path)] == [("not-gated", "a.service")]
    assert list(ungated_errors(scan(tmp_path), Host(), generator_run(tmp_path))) == ["a.service"]


@pytest.mark.parametrize(
    ("own", "other", "is_stopped"),
    [
        ("Nodes=a", "", False),
        ("Nodes=a b\nInstances=2", "", False),
        ("ColocateWith=b.service\nRequires=b.service", "Nodes=a", False),
        ("Nodes=a b", "", True),
        ("Nodes=a\nOnQuorumLoss=stop", "", True),
        ("Nodes=a\nTicket=shop", "", True),
        ("Nodes=a", "PropagatesStopTo=a.service", True),
        ("Nodes=a", "Conflicts=a.service", True),
        ("Nodes=a\nRequires=b.service", "", True),
        ("Nodes=a\nRequires=b.service", "Nodes=b", True),
    ],
)
def test_a_unit_with_an_anchor_may_stop_slowly(tmp_path, own, other, is_stopped):
    slow = f"[Service]\nExecStart=/bin/x\nTimeoutStopSec=20\n[X-Synod]\n{own}\n"
    put(tmp_path, **{"a.service": slow, "b.service": annotated(other)})
    findings = verify(tmp_path, stop_usec=4_000_000)
    assert any((one.code, one.unit) == ("slow-stop", "a.service") for one in findings) == is_stopped
