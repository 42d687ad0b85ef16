# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.annotation: the specs parsed from [X-Synod] sections, and the findings for invalid ones."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from synod.config.annotation import parse_annotation
from synod.config.finding import CODES, Severity
from synod.config.keys import KEYS, LIST_KEYS
from synod.config.specifiers import Host
from synod.config.terms import parse_condition
from synod.early.gating import NAME_LENGTH_MAX
from synod.early.unit_syntax import parse
from synod.model.attributes import INFINITY, Condition, Operator, Preference
from synod.model.placement import Affinity, Spread, Use
from synod.model.spec import Reaction, UnitSpec

HOST = Host(host_name="alpha", machine_id="0" * 32)


def read(*texts, unit="web.service", host=HOST):
    files = [parse(text.encode(), f"/etc/systemd/system/{unit}.d/{n}.conf") for n, text in enumerate(texts)]
    return parse_annotation(unit, files, host)


def spec(*lines, unit="web.service", host=HOST):
    annotation = read("[X-Synod]\n" + "\n".join(lines) + "\n", unit=unit, host=host)
    assert not annotation.findings, annotation.findings
    return annotation.spec


def codes(*lines, unit="web.service"):
    annotation = read("[X-Synod]\n" + "\n".join(lines) + "\n", unit=unit)
    return [(found.code, found.line) for found in annotation.findings]


def test_no_section_no_annotation():
    assert read("[Unit]\nAfter=db.service\n", "[X-Other]\nAfter=a.service\n") is None
    assert read() is None


def test_an_empty_section_has_the_defaults():
    assert spec() == UnitSpec(unit="web.service")


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("HealthCheck=sh -c 'true", "not closed"),
        ("HealthCheck=-/bin/true", "without a prefix"),
        ("HealthCheck=bin/check", "absolute path"),
        ("HealthCheck=''", "absolute path"),
        ("HealthCheck=curl localhost | grep ok", "write sh -c"),
        ("HealthCheck=date +%s", "not a supported specifier"),
        ("HealthCheck=sh -c 'test -e %I'", "use %i or %p"),
        ("HealthCheck=test -e %%%''P", "use %i or %p"),
        ("HealthCheckThreshold=0", "from 1 to"),
    ],
)
def test_a_bad_health_check_is_an_error(line, problem):
    found = parse_annotation("web.service", [parse(f"[X-Synod]\n{line}\n".encode(), "x")], Host())
    assert found.spec is None
    assert [problem in one.message for one in found.findings] == [True]


def test_all_keys():
    found = spec(
        "After=a.service b.service",
        "Before=c.service",
        "Requires=a.service",
        "Wants=b.service",
        "BindsTo=d.mount",
        "Requisite=g.service",
        "Upholds=h.service",
        "PartOf=i.target",
        "Conflicts=j.service",
        "StopWhenUnneeded=yes",
        "PropagatesStopTo=k.service",
        "StopPropagatedFrom=l.service",
        "PropagatesReloadTo=m.service",
        "ReloadPropagatedFrom=n.service",
        "OnFailure=o@%n.service",
        "OnSuccess=p.service",
        "RequiresAny=q.service r.service",
        "AfterAny=q.service",
        "Serialize=s.service",
        "StopAfter=t.service",
        "ColocateWith=e.service",
        "SeparateFrom=f.service",
        "Nodes=alpha beta",
        "Instances=2",
        "AvoidNodes=gamma",
        "Where=rack=r1 ram>=64",
        "Prefer=alpha:100 rack=r1:-5 ram>=64:7",
        "Uses=memory:16 cpu:2",
        "Spread=zone rack:1",
        "PreferWith=t.service:100 u.service:5",
        "PreferApart=v@1:2.service:7",
        "Stickiness=INFINITY",
        "Priority=-7",
        "FailureLimit=0",
        "FailureExpireSec=1h",
        "DependencyTimeoutSec=2min",
        "Manage=no",
        "Failback=yes",
        "Influence=no",
        "Ticket=north !east booth:south",
        "LossPolicy=freeze",
        "OnUnitFailure=stop",
        "OnStopFailure=fence",
        "OnNodeShutdown=wait:10min",
        "MoveMode=start-first",
        "OnQuorumLoss=stop",
        "HealthCheck=test -e '/run/%N ok'",
        "HealthCheckIntervalSec=2",
        "HealthCheckTimeoutSec=500ms",
        "HealthCheckThreshold=5",
        "HealthCheckRise=4",
        "FailbackDelaySec=1min",
        "KillMountUsers=no",
        "StayWithData=no",
        "FailureRetry=yes",
    )
    assert found == UnitSpec(
        unit="web.service",
        after=("a.service", "b.service"),
        before=("c.service",),
        requires=("a.service",),
        wants=("b.service",),
        binds_to=("d.mount",),
        requisite=("g.service",),
        upholds=("h.service",),
        part_of=("i.target",),
        conflicts=("j.service",),
        stops_when_unneeded=True,
        propagates_stop_to=("k.service",),
        stop_propagated_from=("l.service",),
        propagates_reload_to=("m.service",),
        reload_propagated_from=("n.service",),
        on_failure=("o@web.service.service",),
        on_success=("p.service",),
        requires_any=("q.service", "r.service"),
        after_any=("q.service",),
        serialize=("s.service",),
        stop_after=("t.service",),
        colocate_with=("e.service",),
        separate_from=("f.service",),
        nodes=("alpha", "beta"),
        instances=2,
        avoid_nodes=("gamma",),
        where=(
            Condition(attribute="rack", operator=Operator.EQUAL, value="r1"),
            Condition(attribute="ram", operator=Operator.AT_LEAST, value="64"),
        ),
        prefer=(
            Preference(attribute="name", value="alpha", score=100),
            Preference(attribute="rack", value="r1", score=-5),
            Preference(attribute="ram", operator=Operator.AT_LEAST, value="64", score=7),
        ),
        uses=(Use(attribute="memory", amount=16), Use(attribute="cpu", amount=2)),
        spread=(Spread(attribute="zone"), Spread(attribute="rack", most=1)),
        prefer_with=(Affinity(unit="t.service", score=100), Affinity(unit="u.service", score=5)),
        prefer_apart=(Affinity(unit="v@1:2.service", score=7),),
        stickiness=INFINITY,
        priority=-7,
        failure_limit=0,
        failure_expire_usec=3_600_000_000,
        dependency_timeout_usec=120_000_000,
        is_managed=False,
        fails_back=True,
        has_influence=False,
        tickets=("north", "booth:south"),
        absent_tickets=("east",),
        stops_without_ticket=False,
        when_failed=Reaction.STOP,
        fences_when_stuck=True,
        shutdown_wait_usec=600_000_000,
        starts_first=True,
        stops_without_quorum=True,
        health_check="test -e '/run/%N ok'",
        health_interval_usec=2_000_000,
        health_timeout_usec=500_000,
        health_threshold=5,
        health_rise=4,
        failback_delay_usec=60_000_000,
        kills_mount_users=False,
        stays_with_data=False,
        retries_after_expiry=True,
    )


def test_a_check_of_the_node_takes_no_condition_from_the_defaults():
    host = Host(defaults={"where": (Condition(attribute="fit", operator=Operator.EQUAL, value="1"),)})
    found = spec("Instances=all", "NodeCheck=fit", "Where=rack=r1", host=host)
    assert (found.node_check, [str(one) for one in found.where]) == ("fit", ["rack=r1"])


def test_a_floating_unit_has_no_grants_and_takes_no_default_that_could_keep_it_down():
    host = Host(defaults={"failure_limit": 0, "stops_without_quorum": True, "fails_back": True})
    floating = UnitSpec(unit="web.service", instances=None, is_floating=True, fails_back=True)
    assert spec("Instances=1", "AllowOverlap=yes", host=host) == floating
    assert spec("AllowOverlap=yes", "AllowOverlap=no") == UnitSpec(unit="web.service")


def test_of_two_preferences_for_the_same_the_later_one_counts():
    found = spec("Prefer=a:1 b:2 r>=1:5", "Prefer=a:3 name=b:4 r>1:6 r>=1:7", "Where=x=1", "Where=x=1")
    assert [str(preference) for preference in found.prefer] == ["a:3", "b:4", "r>=1:7", "r>1:6"]
    assert [str(condition) for condition in found.where] == ["x=1"]
    assert spec("Prefer=a:1", "Where=x=1", "Prefer=", "Where=") == UnitSpec(unit="web.service")


def test_of_two_amounts_or_spreads_the_later_one_counts():
    found = spec("Uses=memory:1 cpu:2", "Uses=memory:3", "Spread=zone:2 zone")
    assert [str(use) for use in found.uses] == ["memory:3", "cpu:2"]
    assert [str(spread) for spread in found.spread] == ["zone"]


def test_of_two_affinities_to_the_same_unit_the_later_one_counts():
    found = spec("PreferWith=a.service:1 b.service:2", "PreferWith=a.service:3", "PreferApart=a.service:4")
    assert [str(one) for one in found.prefer_with] == ["a.service:3", "b.service:2"]
    assert [str(one) for one in found.prefer_apart] == ["a.service:4"]
    assert spec("PreferWith=a.service:1", "PreferWith=") == UnitSpec(unit="web.service")


def test_specifiers_in_terms():
    assert [str(preference) for preference in spec("Prefer=%H:1", "Where=host!=%H").prefer] == ["alpha:1"]


def test_lists_grow_keep_their_order_and_are_reset():
    assert spec("After=b.service a.service", "After=c.service a.service").after == (
        "b.service",
        "a.service",
        "c.service",
    )
    assert spec("After=a.service", "Before=b.service", "After=", "After=c.service").after == ("c.service",)


def test_a_later_file_resets_an_earlier_one():
    found = read("[X-Synod]\nAfter=a.service\nInstances=all\n", "[X-Synod]\nAfter=\nInstances=\n")
    assert found.spec == UnitSpec(unit="web.service")
    assert [mention.value for mention in found.of("After")] == []


def test_the_last_number_counts():
    assert spec("Instances=2", "Instances=all").instances is None
    assert spec("Instances=all", "Instances=3").instances == 3


def test_a_default_is_that_of_the_host():
    host = Host(defaults={"dependency_timeout_usec": 5})
    assert spec(host=host).dependency_timeout_usec == 5
    assert spec("DependencyTimeoutSec=1s", "DependencyTimeoutSec=", host=host).dependency_timeout_usec == 5


def test_conditions_are_added_to_those_of_the_host_unless_they_are_taken_back():
    host = Host(defaults={"where": (parse_condition("health!=red"),)})
    assert [str(one) for one in spec("Where=ssd=yes", host=host).where] == ["health!=red", "ssd=yes"]
    assert spec("Where=health!=red", host=host).where == host.defaults["where"]
    assert spec("Where=", host=host).where == ()


def test_mentions_say_where():
    annotation = read("[X-Synod]\n\nAfter=a.service \\\n b.service\nInstances=2\n")
    places = [(m.key, m.value, m.line) for m in annotation.mentions]
    assert places == [("After", "a.service", 3), ("After", "b.service", 3), ("Instances", "2", 5)]
    assert annotation.line == 1
    assert annotation.file.endswith("/0.conf")


@pytest.mark.parametrize(
    ("line", "code", "hint"),
    [
        ("after=db.service", "unknown-key", "After="),
        ("Require=db.service", "unknown-key", "Requires="),
        ("Colocate=db.service", "unknown-key", "ColocateWith="),
        ("Instance=1", "unknown-key", "Instances="),
        ("Prefers=a:1", "unknown-key", "Prefer="),
        ("Zzz=1", "unknown-key", "synod-unit(5)"),
        ("JoinsNamespaceOf=db.service", "unsupported-key", "[Unit]"),
        ("RequiresMountsFor=/srv", "unsupported-key", "[Unit]"),
    ],
)
def test_keys_that_are_none(line, code, hint):
    (found,) = read(f"[X-Synod]\n{line}\n").findings
    assert found.code == code
    assert hint in found.hint
    assert found.line == 2


def test_unknown_keys_warn_and_unsupported_ones_forbid():
    assert read("[X-Synod]\nRequire=db.service\n").spec is not None
    assert read("[X-Synod]\nJoinsNamespaceOf=db.service\n").spec is None


def test_keys_for_others_are_passed_over():
    assert spec("X-Note=anything") == UnitSpec(unit="web.service")


@pytest.mark.parametrize(
    "line",
    [
        "After=db",
        "After=db.service,web.service",
        "PartOf=a/b.service",
        "After=db@.service",
        'After="db.service"',
        "After=\u00e4.service",
        "After=%q.service",
        "After=%",
        "After=a.service\u00a0b.service",
        f"After={'x' * 240}.service",
        "Nodes=a.b",
        "Nodes=-a",
        "Instances=0",
        "Instances=1025",
        "Instances=-1",
        "Instances=two",
        "Instances=ALL",
        "Instances=\u0663",
        "AvoidNodes=a.b",
        "Where=rack",
        "Where=rack=",
        "Where==r1",
        "Where=ram>lots",
        "Where=a=b=c",
        "Prefer=a",
        "Prefer=a:",
        "Prefer=a:many",
        "Prefer=a:1000001",
        "Prefer=a.b:1",
        "Prefer=rack=:1",
        "Prefer=%q:1",
        "Prefer=@wal",
        "Prefer=@wal:INFINITY",
        "Uses=memory",
        "Uses=memory:0",
        "Uses=memory:4G",
        "Uses=memory:-1",
        "Uses=memory:\u0663",
        "Uses=:1",
        "Spread=zone:",
        "Spread=zone:0",
        "Spread=zone:1025",
        "Spread=zone=a",
        "PreferWith=db.service",
        "PreferWith=db:5",
        "PreferWith=db@.service:5",
        "PreferWith=db.service:0",
        "PreferWith=db.service:INFINITY",
        "PreferWith=db.service:1000000",
        "PreferApart=db.service:-5",
        "PreferApart=:5",
        "Stickiness=-1",
        "Stickiness=1.5",
        "Priority=infinity",
        "Priority=\u0663",
        "FailureLimit=-1",
        "FailureLimit=1001",
        "FailureExpireSec=0",
        "OnUnitFailure=restart",
        "OnStopFailure=stop",
        "OnNodeShutdown=wait:",
        "MoveMode=start",
        "OnQuorumLoss=ignore",
        "OnNodeShutdown=move:1min",
        "DependencyTimeoutSec=soon",
        "DependencyTimeoutSec=0",
        "DependencyTimeoutSec=infinity",
        "DependencyTimeoutSec=8d",
    ],
)
def test_bad_values_forbid(line):
    annotation = read(f"[X-Synod]\n{line}\n")
    assert [(found.code, found.line) for found in annotation.findings] == [("bad-value", 2)]
    assert annotation.spec is None


def test_a_missing_suffix_is_guessed():
    (found,) = read("[X-Synod]\nAfter=db\n").findings
    assert "db.service" in found.message


def test_good_names_beside_a_bad_one_are_mentioned():
    annotation = read("[X-Synod]\nAfter=db.service db\n")
    assert [mention.value for mention in annotation.of("After")] == ["db.service"]


def test_the_unit_itself():
    assert codes("Requires=web.service") == [("self-dependency", 2)]
    assert codes("SeparateFrom=%n") == [("self-dependency", 2)]
    assert codes("PreferApart=%n:5") == [("self-dependency", 2)]
    assert codes("Spread=%n") == [], "an attribute may be called like the unit"


def test_synods_own_units():
    assert codes("After=synod.target") == [("own-unit", 2)]
    assert codes("PreferWith=synod.target:5") == [("own-unit", 2)]
    assert codes(unit="synod-gate@x.service") == [("own-unit", 1)]
    assert codes("After=synod-address@192.0.2.1-24.service") == []


def test_units_that_cannot_be_placed():
    assert codes(unit="dev-sda.device") == [("unit-type", 1)]
    assert codes(unit="x" * (NAME_LENGTH_MAX - 7) + ".service") == [("name-too-long", 1)]
    assert codes(unit="x" * (NAME_LENGTH_MAX - 8) + ".service") == []


def test_specifiers():
    found = spec("After=%p-db@%i.service %j.mount %H.service", unit="a-b@c.service")
    assert found.after == ("a-b-db@c.service", "b.mount", "alpha.service")


def test_syntax_errors_in_the_section_count_and_others_do_not():
    assert codes("nonsense") == [("syntax", 2)]
    annotation = read("[Unit]\nnonsense\n[X-Synod]\n")
    assert annotation.findings == ()


def test_a_section_that_cannot_be_reached_is_an_annotation_all_the_same():
    annotation = read("[Unit\n[X-Synod]\n")
    assert [found.code for found in annotation.findings] == ["syntax"]
    assert annotation.spec is None


def test_a_dropin_for_all_units_of_a_type_annotates_none():
    file = parse(b"[X-Synod]\n", "/etc/systemd/system/service.d/x.conf")
    assert parse_annotation("web.service", [file], HOST) is None


def test_targets_come_after_what_they_pull_in():
    found = spec("Requires=a.service", "Wants=b.service", "BindsTo=c.service", unit="x.target")
    assert found.after == ("a.service", "c.service", "b.service")
    found = spec("Requires=a.service b.service", "Before=a.service", "After=b.service", unit="x.target")
    assert found.after == ("b.service",)
    assert spec("Requires=a.service").after == ()
    annotation = read("[Unit]\nDefaultDependencies=no\n[X-Synod]\nRequires=a.service\n", unit="x.target")
    assert annotation.spec.after == ()


def test_too_many_names_are_refused():
    names = " ".join(f"u{number}.service" for number in range(1025))
    assert ("bad-value", 2) in codes(f"After={names}")
    terms = " ".join(f"n{number}:1" for number in range(1025))
    assert ("bad-value", 2) in codes(f"Prefer={terms}")


keys = st.sampled_from([*KEYS, "PartOf", "after", "", "X-A", "\u00e4"])
values = st.text(max_size=30) | st.sampled_from(
    ["all", "1", "a:5", "x=y", "x<4 y=z:1", "a.service b.service", "%n", "%i", "90s", ""]
)
annotated = st.lists(st.tuples(keys, values).map("=".join), max_size=12).map("\n".join)


@given(annotated, st.sampled_from(["web.service", "a@b.service", "x.target", "-.slice", "a@\\xzz.service"]))
def test_any_text_gives_a_spec_or_an_error(text, unit):
    annotation = read(f"[X-Synod]\n{text}\n", unit=unit)
    errors = [found for found in annotation.findings if found.severity is Severity.ERROR]
    skipped_lines = {"unknown-key", "misplaced-key", "section-typo", "syntax"}
    assert errors if annotation.spec is None else {found.code for found in errors} <= skipped_lines
    for found in annotation.findings:
        assert found.code in CODES.keys() - {"internal"}
        assert "\n" not in str(found)
    if annotation.spec:
        for key, field in LIST_KEYS.items():
            assert tuple(m.value for m in annotation.of(key)) == getattr(annotation.spec, field)


@pytest.mark.parametrize(
    "unit", ["a.service", "a.target", "srv-a.mount", "a.socket", "a.timer", "a.path", "a@1.service"]
)
def test_units_of_all_types_depend_on_units_of_all_types(unit):
    others = "b.service b.target srv-b.mount b.socket b.timer b.path b@%j.service"
    found = spec(f"PartOf={others}", f"Conflicts={others}", f"OnFailure={others}", unit=unit)
    assert found.part_of == found.conflicts == found.on_failure
    assert len(found.part_of) == 7


def test_a_unit_may_stand_for_some_of_its_instances():
    found = spec("Requires=rack=r1/db.service+2 b/log.service", "After=db.service", "AfterAny=log.service+1")
    assert found.requires == ("db.service", "log.service")
    assert found.after == ("db.service",)
    assert [str(share) for share in found.shares] == ["rack=r1/db.service+2", "b/log.service"]


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("Requires=/db.service", "bad-value"),
        ("Requires=db.service+", "bad-value"),
        ("Requires=db.service+0", "bad-value"),
        ("Requires=db.service+all", "bad-value"),
        ("Requires=a.b/db.service", "bad-value"),
        ("Requires=rack=/db.service", "bad-value"),
        ("PartOf=db.service+2", "bad-value"),
        ("Requires=db.service+2 db.service\nAfter=db.service+3", "contradiction"),
    ],
)
def test_instances_that_nobody_can_mean(line, code):
    assert [found for found, _ in codes(line)] == [code]


def test_a_target_may_pull_in_only_as_many_units_as_it_can_come_after():
    lines = [f"{key}={key}{number}.service" for key in ("Wants", "Requires") for number in range(600)]
    annotation = read("\n".join(("[X-Synod]", *lines)), unit="fleet.target")
    assert (annotation.spec, [found.code for found in annotation.findings]) == (None, ["too-large"])
    assert spec(*lines).after == ()


def test_an_annotation_must_fit_into_an_entry_of_the_log():
    lines = [f"{key}={'x' * 200}{n}.service" for key in ("Wants", "After", "PartOf") for n in range(1000)]
    annotation = read("\n".join(("[X-Synod]", *lines)))
    assert (annotation.spec, [found.code for found in annotation.findings]) == (None, ["too-large"])


def test_an_unexpected_error_is_a_finding():
    annotation = read("[X-Synod]\n", host=Host(defaults={"no_such_field": 1}))
    assert (annotation.spec, [found.code for found in annotation.findings]) == (None, ["internal"])


def test_the_last_loss_policy_applies():
    assert spec("LossPolicy=freeze", "LossPolicy=fence") == UnitSpec(
        unit="web.service", fences_without_ticket=True
    )
    assert spec("LossPolicy=fence", "LossPolicy=") == spec()
