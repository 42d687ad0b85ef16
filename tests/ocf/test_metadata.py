# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ``synodctl verify`` says about OCF resources, with Debian's resource agents."""

import pytest

from synod.config.verify.linter import verify
from synod.host.paths import Paths
from synod.ocf.metadata import MetadataCheck

ADDRESS = ("heartbeat:IPaddr2", "Parameter=ip=192.0.2.1")


def check(host):
    return verify(host.root, stop_usec=1, extra_check=MetadataCheck(Paths(root=host.root)))


def test_a_valid_resource_and_a_removed_one_have_no_findings(host):
    host.configure(*ADDRESS, "Credential=arp_count=count", "Parameter=trace_ra=1")
    assert check(host) == []
    host.dropin.unlink()
    assert check(host) == []


@pytest.mark.parametrize(
    ("lines", "line", "code", "text"),
    [
        (["heartbeat:Nothing"], 2, "resource-agent", "is not installed"),
        (["heartbeat:rabbitmq-cluster"], 2, "destructive-agent", "would wipe its data"),
        (["heartbeat:NodeUtilization"], 2, "unsupported-agent", "does not work without Pacemaker"),
        (["heartbeat:IPaddr2"], 2, "resource-parameter", "add Parameter=ip=VALUE"),
        ([*ADDRESS, "Parameter=nick=eth0"], 4, "resource-parameter", "did you mean 'nic'?"),
        ([*ADDRESS, "Parameter=arp_count=many"], 4, "resource-parameter", "takes a number"),
        ([*ADDRESS, "Parameter=flush_routes=maybe"], 4, "resource-parameter", "takes true or false"),
        (["heartbeat:Dummy", "Promotable=yes"], 2, "resource-roles", "has no roles"),
        (["heartbeat:redis", "Promotable=yes"], 2, "resource-roles", "add Notify=yes"),
        (["heartbeat:redis", "Notify=yes"], 2, "resource-roles", "add Promotable=yes"),
        (["heartbeat:redis", "Notify=yes", "Promotable=yes"], 2, "resource-roles", "add Instances=all"),
        (["heartbeat:redis", "Notify=perhaps"], 3, "bad-resource", "not a boolean"),
        (
            [*ADDRESS, "[Service]", "ExecCondition=/bin/true"],
            5,
            "bad-resource",
            "would forget a failed stop",
        ),
        ([*ADDRESS, "Agent="], 1, "bad-resource", "no resource agent"),
        ([*ADDRESS, "[Service]", "Restart=always"], 5, "bad-resource", "would forget a failed stop"),
    ],
)
def test_a_mistake_has_one_finding(host, lines, line, code, text):
    host.configure(*lines)
    (found,) = check(host)
    assert (found.file, found.line, found.code) == (str(host.dropin), line, code)
    assert text in str(found)


@pytest.mark.parametrize(
    ("agent", "value", "count"),
    [("VirtualDomain", "", 1), ("VirtualDomain", "false", 0), ("Xen", "", 0), ("Xen", "TRUE", 1)],
)
def test_a_feature_that_needs_pacemaker_is_reported_while_it_is_on(host, agent, value, count):
    names = ("cpu", "host_memory", "hv_memory")
    host.configure(f"heartbeat:{agent}", *(f"Parameter=autoset_utilization_{one}={value}" for one in names))
    assert [found.code for found in verify(host.root)].count("unsupported-agent") == count


@pytest.mark.parametrize(
    ("lines", "mode", "count"),
    [
        (["Parameter=passwd=canary"], 0o644, 1),
        (["Parameter=passwd=canary", "Parameter=", "Credential=passwd=p"], 0o644, 1),
        (["Parameter=options=-u me -pcanary"], 0o644, 1),
        (["Parameter=passwd=canary"], 0o600, 0),
        (["Parameter=portal=192.0.2.1:3260", "Parameter=target=iqn.2027-01.org.example:a"], 0o644, 0),
        (["Parameter=adjust_master_score=5 10 1000 10000"], 0o644, 0),
        (["[X-Synod]", "HealthCheck=/bin/check canary"], 0o600, 1),
    ],
)
def test_a_password_that_all_users_can_read(host, lines, mode, count):
    host.configure("heartbeat:Dummy", *lines)
    host.dropin.chmod(mode)
    found = verify(host.root)
    assert [one.code for one in found].count("exposed-secret") == count
    assert "canary" not in str(found)


@pytest.mark.parametrize("command", ["exit 0", pytest.param("sleep 99", marks=pytest.mark.slow)])
def test_an_agent_without_metadata(host, command):
    host.faulty(f"*) {command};;")
    (found,) = check(host)
    assert "gives no metadata" in found.message


def test_the_section_in_another_unit(host):
    (host.root / "etc/systemd/system/other.service").write_text("[X-OCF]\n")
    assert [found.code for found in check(host)] == ["no-effect"]
