# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import cib`` writes Address= where that means the same as the constraints."""

import json
from pathlib import Path

import pytest

from tests.importers.cib.imported import Imported, cib, meta, primitive, properties, services
from tests.importers.cib.test_check import STICKY, colocation, location

ADDRESS = "synod-address@192.0.2.1-24.service"
IP = primitive("ip", "IPaddr2", ip="192.0.2.1", cidr_netmask="24")
IP6 = primitive("ip6", "IPaddr2", ip="2001:db8::1", cidr_netmask="64", nic="eth1")
WEB = services("web")


def group(*members: str) -> str:
    return f'<group id="g">{"".join(members)}</group>'


def test_the_addresses_at_the_head_of_a_group_go_to_the_next_member(root: Path) -> None:
    places = location("g", "n2", 2500) + location("web", "n2", 600) + location("g", "n3", "-INFINITY")
    found = Imported(root, cib(group(IP, IP6, WEB, services("app")), places, more=STICKY), options=())
    assert found.lines("web.service") == [
        "[X-Synod]",
        "Address=192.0.2.1/24 2001:db8::1/64@eth1",
        "AvoidNodes=n3",
        "Failback=yes",
        "OnQuorumLoss=stop",
        "OnStopFailure=fence",
        "Prefer=n2:3100",
        "Stickiness=3000",
    ]
    assert "synod-address" not in json.dumps([found.files, found.commands])
    assert found.started == ["web.service", "app.service"]
    assert not found.remarks("differs")


def test_an_order_with_a_colocation_is_a_group(root: Path) -> None:
    constraints = colocation("web", "ip") + '<rsc_order id="o" first="ip" then="web"/>'
    more = f"<rsc_defaults>{meta(migration_threshold='5')}</rsc_defaults>"
    found = Imported(root, cib(IP + WEB, constraints, more=more), options=())
    assert found.lines("web.service", "Address", "Requires") == ["Address=192.0.2.1/24"]
    assert found.lines(ADDRESS) == ["[X-Synod]", "FailureLimit=5"]
    assert not found.remarks("differs")


RUNS_ALONE = """<node_state id="n1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
<lrm><lrm_resources><lrm_resource id="ip" class="ocf" provider="heartbeat" type="IPaddr2">
<lrm_rsc_op id="s" operation="start" interval="0" call-id="1" rc-code="0" op-status="0"
transition-key="0:0:0:0"/></lrm_resource></lrm_resources></lrm></node_state>"""
DIFFERENT = {
    "it starts last": cib(group(WEB, IP)),
    "it starts after another member": cib(group(services("db"), IP, WEB)),
    "it has no order": cib(IP + WEB, colocation("web", "ip")),
    "another resource follows it": cib(group(IP, WEB) + services("app"), colocation("app", "ip")),
    "the unit has fewer nodes": cib(group(IP, WEB), location("web", "n1", "-INFINITY")),
    "the unit needs more": cib(group(IP, WEB) + services("db"), colocation("web", "db")),
    "the unit is stopped": cib(group(IP, primitive("web", "Dummy", meta(target_role="Stopped")))),
    "it has to be adopted alone": cib(
        group(IP, WEB), more=properties(maintenance_mode="true"), status=RUNS_ALONE
    ),
}


@pytest.mark.parametrize("text", DIFFERENT.values(), ids=DIFFERENT)
def test_any_other_address_keeps_its_constraints(root: Path, text: str) -> None:
    found = Imported(root, text)
    assert "Address=" not in json.dumps(found.files)
    assert ADDRESS in found.started
