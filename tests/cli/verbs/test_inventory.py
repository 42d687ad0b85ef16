# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl inventory. tests/nodes/operations/test_ansible.py gives its output to Ansible."""

import json

import pytest

from synod.api.replies import NonMemberStatus, Status
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final


def node(name: str, state: str = "online", **attributes: str) -> dict[str, object]:
    row = {"name": name, "address": "192.0.2.1", "role": "voter", "state": state, "leader": name == "a"}
    return row | {"attributes": attributes}


def status(*nodes: dict[str, object], **places: list[str]) -> dict[str, object]:
    units = [{"unit": f"{name}.service", "placed_on": names} for name, names in places.items()]
    return {"member": True, "is_current": True, "nodes": nodes, "units": units}


def test_groups_and_variables(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    nodes = node("a", rack="r-1"), node("b", "lost", rack="r-1"), node("c", "left", rack="r2")
    agent.answers(final(data=complete(Status, status(*nodes, db=["b"], web=["a", "b", "c"], idle=[]))))
    groups = json.loads(synodctl("inventory", "--list").out)
    assert groups.pop("_meta")["hostvars"]["a"]["synod_node"] == {
        "address": "192.0.2.1",
        "role": "voter",
        "state": "online",
        "attributes": {"rack": "r-1"},
        "units": ["web.service"],
    }
    assert {name: "".join(group["hosts"]) for name, group in groups.items()} == {
        "synod": "ab",
        "synod_leader": "a",
        "synod_role_voter": "ab",
        "synod_state_online": "a",
        "synod_state_lost": "b",
        "synod_attribute_rack_r_1": "ab",
        "synod_unit_db_service": "b",
        "synod_unit_web_service": "ab",
        "synod_unit_idle_service": "",
    }


def test_an_ambiguous_group_is_omitted(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=complete(Status, status(node("a", lag="+1"), node("b", lag="-1")))))
    ran = synodctl("inventory")
    assert (ran.status, "synod_attribute" in ran.out) == (0, False)
    assert "attribute lag=+1 or attribute lag=-1" in ran.err


def test_a_reported_value_is_no_template(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(data=complete(Status, status(node("a", rack="{{ 1 }}")))))
    assert '"rack": {"__ansible_unsafe": "{{ 1 }}"}' in synodctl("inventory").out


@pytest.mark.parametrize(("lacking", "exit_status"), [("is_current", 8), ("member", 6)])
def test_old_data_are_not_printed(
    agent: ScriptedAgent, synodctl: Synodctl, lacking: str, exit_status: int
) -> None:
    data = complete(NonMemberStatus if lacking == "member" else Status, {lacking: False})
    agent.answers(final(exit_status, "", data))
    ran = synodctl("inventory")
    assert (ran.status, ran.out, ran.err.count("\n")) == (exit_status, "", 1)
