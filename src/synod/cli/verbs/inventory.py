# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl inventory``: the nodes as a dynamic inventory.

Source of the format: "Inventory script conventions" in Ansible's guide "Developing dynamic inventory".
"""

import re
from collections import defaultdict

import click

from synod.api import methods
from synod.api.problems import require_member
from synod.api.replies import MemberStatus, NodeInfo
from synod.base.errors import NotQuorateError
from synod.cli.common.options import Session, json_option, pass_session, request_options


@click.command()
@click.option("--list", is_flag=True, expose_value=False, help="Accepted because Ansible passes it.")
@json_option
@request_options
@pass_session
def inventory(session: Session) -> None:
    """Print the nodes as an Ansible inventory, grouped by attribute and by unit."""
    status = require_member(session.inquire(methods.STATUS).data)
    if not status["is_current"]:
        raise NotQuorateError("this node has no quorum, or has not caught up yet; ask another node")
    data, warnings = build_inventory(status)
    for warning in warnings:
        session.output.warning(warning)
    session.output.data(data)


def build_inventory(status: MemberStatus) -> tuple[dict[str, object], list[str]]:
    """Return the inventory of synodctl(1) for a reply to ``status``, and warnings."""
    nodes = {row["name"]: row for row in status["nodes"] if row["state"] != "left"}
    units = {row["unit"]: set(row["placed_on"]) for row in status["units"]}
    subjects: dict[str, list[str]] = defaultdict(list, leader=[])
    for name, row in nodes.items():
        subjects[f"role {row['role']}"].append(name)
        subjects[f"state {row['state']}"].append(name)
        if row["leader"]:
            subjects["leader"].append(name)
        for key, value in row["attributes"].items():
            subjects[f"attribute {key}={value}"].append(name)
    subjects |= {f"unit {unit}": sorted(places & nodes.keys()) for unit, places in units.items()}
    groups, warnings = _name_groups(subjects)
    variables = {name: {"synod_node": _describe(row, units)} for name, row in nodes.items()}
    # With _meta, Ansible never passes --host, which has another meaning in synodctl.
    return {"synod": {"hosts": list(nodes)}, **groups, "_meta": {"hostvars": variables}}, warnings


def _name_groups(subjects: dict[str, list[str]]) -> tuple[dict[str, object], list[str]]:
    """Omit a name that two subjects would share, because a play for one would reach the other's nodes."""
    by_name: dict[str, list[str]] = defaultdict(list)
    for subject in sorted(subjects):
        by_name["synod_" + re.sub(r"[^A-Za-z0-9]", "_", subject)].append(subject)
    return (
        {name: {"hosts": subjects[found[0]]} for name, found in by_name.items() if len(found) == 1},
        [
            f"The group {name} is omitted, because it could mean {' or '.join(found)}; rename one of them."
            for name, found in by_name.items()
            if len(found) > 1
        ],
    )


def _describe(node: NodeInfo, units: dict[str, set[str]]) -> dict[str, object]:
    return {
        "address": _literal(node["address"]),
        "role": _literal(node["role"]),
        "state": _literal(node["state"]),
        "attributes": {key: _literal(value) for key, value in node["attributes"].items()},
        "units": [unit for unit, places in units.items() if node["name"] in places],
    }


def _literal(value: str) -> object:
    """Keep Ansible from evaluating a value that a node has reported as a template on the control machine."""
    return {"__ansible_unsafe": value} if "{" in value else value
