# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl status``: what is wrong, then the cluster, its nodes and its units; or a single unit."""

from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Final

import click

from synod.api import methods, problems
from synod.api.client import AgentError
from synod.api.dates import format_date
from synod.api.parameters import UnitParams
from synod.api.problems import Problem
from synod.api.reasons import without_subject
from synod.api.replies import InhibitorInfo, MemberStatus, NodeInfo, Status, UnitDetails, UnitInfo
from synod.api.wire import Reply
from synod.base.errors import NotConfiguredError, NotQuorateError
from synod.base.exits import ExitStatus
from synod.base.ids import state_word
from synod.cli.common.names import Unit
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import Output
from synod.cli.verbs.cluster import print_nodes
from synod.cli.verbs.sites.listing import print_sites
from synod.cli.verbs.status.watch import watch
from synod.cli.verbs.unit import UNKNOWN, local_fallback, print_units, span

NODES_MAX: Final = 20
UNITS_MAX: Final = 20
"""A longer table would scroll the problems off the screen."""
NAMES_MAX: Final = 8
"""The number of node names that fit into a line."""
HARDWARE_HINTS: Final = {
    "inactive": "set RuntimeWatchdogSec= to start this node's device",
    "ignored": "this node has WaitForHardwareWatchdog=no",
}


@click.command()
@click.argument("unit", type=Unit(), required=False)
@click.option("--watch", "is_watching", is_flag=True, help="Show every change, until interrupted.")
@request_options
@data_options
@pass_session
def status(session: Session, unit: str | None, is_watching: bool) -> int:
    """Show what is wrong, the nodes and the units; or the state of one unit."""
    if is_watching:
        show = partial(_show_unit, session, unit) if unit else partial(_show_cluster, session, is_brief=True)
        watch(session.output, show)
    session.open_pager()
    if unit is not None:
        return _show_unit(session, unit)
    answer = _show_cluster(session)
    if not (member := problems.require_member(answer.data))["quorate"]:
        raise NotQuorateError(problems.no_quorum(member))
    if answer.status:
        raise AgentError(answer.text or "the agent reports a problem", answer.status)
    return ExitStatus.SUCCESS


def _show_cluster(session: Session, *, is_brief: bool = False) -> Reply[Status]:
    output = session.output
    with local_fallback(output, _print_local):
        answer = session.inquire(methods.STATUS)
    data = answer.data
    found = problems.list_problems(data)
    if data["member"] is not True:
        if output.is_json:
            output.data(data)
        raise NotConfiguredError(found[0].text)
    if output.is_json:
        output.data({**data, **problems.as_data(found)})
    else:
        _print_problems(output, found, has_alarms=_has_new_alarms(data))
        _print_summary(output, data, problems.worst(found).word, is_brief=is_brief)
        _print_some_nodes(output, data["nodes"], data["node"])
        if sites := data["sites"]:
            output.line("")
            print_sites(output, sites, "")
        _print_some_units(output, data["units"])
        _print_some_inhibitors(output, data["inhibitors"])
    return answer


def _show_unit(session: Session, unit: str) -> ExitStatus:
    from synod.cli.common.unit_log import print_causes  # the status of the cluster starts faster without it

    def print_local(output: Output, rows: list[UnitInfo]) -> None:
        _print_local(output, [row for row in rows if row["unit"] == unit])

    with local_fallback(session.output, print_local):
        data = session.query(methods.SHOW, UnitParams(unit=unit))
    states = {one["node"]: one["state"] for one in data["instances"]}
    if session.output.is_json:
        lines: list[str] = []
        print_causes(unit, lines.append, data)
        session.output.data({**data, "cause": list(filter(None, lines))} if lines else data)
    else:
        _print_unit(session.output, data, states)
        print_causes(unit, session.output.line, data)
    if data["health"] == UNKNOWN:
        return ExitStatus.NOT_QUORATE
    return ExitStatus.SUCCESS if "active" in states.values() else ExitStatus.NOT_ACTIVE


def _print_unit(output: Output, data: UnitDetails, states: Mapping[str, str]) -> None:
    unit, is_known = data["unit"], data["health"] != UNKNOWN
    alarms = [problems.alarm_problem(alarm) for alarm in data["alarms"]]
    _print_problems(output, alarms, has_alarms=_has_new_alarms(data))
    output.fields(
        (
            ("Unit", unit),
            ("Health", data["health"]),
            ("Desired", data["desired"] if is_known else UNKNOWN),
            ("Placed", data["placed_on"] if is_known else UNKNOWN),
            ("Reason", without_subject(unit, data["reason"])),
        )
    )
    counts = data["failures"]
    output.line("")
    output.table(
        ("NODE", "STATE", "FAILURES"),
        [
            (node, states.get(node, "inactive"), counts.get(node))
            if is_known
            else (node, states.get(node, UNKNOWN), UNKNOWN)
            for node in sorted({*states, *data["reports"]})
        ],
        "",
    )


def _has_new_alarms(data: MemberStatus | UnitDetails) -> bool:
    return not all(alarm["acknowledged"] for alarm in data["alarms"])


def _print_problems(output: Output, found: list[Problem], *, has_alarms: bool) -> None:
    for problem in found:
        output.line(problem.line, like=problem.health.word if problem.health else "")
    if has_alarms and output.has_legend:
        output.line("To acknowledge an alarm, run: synodctl acknowledge ID")
    if found:
        output.line("")


def _print_local(output: Output, rows: list[UnitInfo]) -> None:
    output.fields((("Cluster", "unknown: no agent answers; systemd reports these units on this node"),))
    output.line("")
    print_units(output, rows)


def _print_summary(output: Output, data: MemberStatus, health: str, *, is_brief: bool) -> None:
    fields: list[tuple[str, object]] = [
        ("Cluster", f"{data['cluster']} ({data['cluster_id']})"),
        ("Health", health),
        ("Node", data["node"]),
        ("Leader", data["leader"] if data["quorate"] else UNKNOWN),
    ]
    if not is_brief:
        details = _details(data)
        fields += [(label, value) for label, value, is_notable in details if is_notable or output.is_verbose]
    output.fields(fields)


def _details(data: MemberStatus) -> list[tuple[str, object, bool]]:
    """Return each label, its value, and whether that is unusual enough to be shown without --verbose."""
    refused = ", ".join(f"{kind} {count}" for kind, count in data["refused"].items() if count)
    changed = data["changed_properties"]
    return [
        ("Quorate", data["quorate"], not data["quorate"]),
        ("Voters", data["voters"], not data["quorate"]),
        *((label, value, True) for label, value in _tier_fields(data)),
        ("Watchdog", _watchdog(data), data["watchdog"] == "missing"),
        ("Hardware", _hardware_watchdogs(data), False),
        *((name, value, name in changed) for name, value in data["properties"].items()),
        ("Log", f"{data['log']}, term {data['term']}, applied up to {data['applied_index']}", False),
        ("Version", data["version"], False),
        ("Refused", refused, bool(refused)),
        ("Certificate", f"valid until {format_date(data['certificate_expires'])}", False),
    ]


def _tier_fields(data: MemberStatus) -> list[tuple[str, object]]:
    nodes = data["nodes"]
    children = {row["name"]: row["parent"] for row in nodes if row["child"]}
    if not children:
        return []
    counts = Counter(children.values())
    loads = ", ".join(
        f"{counts[row['name']]} on {row['name']}{' (avoided)' if row['avoided'] else ''}"
        for row in nodes
        if not row["child"]
    )
    if data["node"] not in children:
        return [("Children", loads)]
    lease = data["lease"].replace("-", " ")
    reason = ": this node runs no exclusive unit" if data["lease"] == "not-needed" else ""
    return [("Children", loads), ("Parent", children[data["node"]] or "none"), ("Lease", lease + reason)]


def _print_some_nodes(output: Output, nodes: list[NodeInfo], me: str) -> None:
    """Print all nodes; of a large cluster the parents, this node, and then those that are not online."""
    shown = nodes
    if len(nodes) > NODES_MAX:
        first = [row for row in nodes if not row["child"] or row["name"] == me]
        ill = [row for row in nodes if row["state"] not in ("online", "left") and row not in first]
        shown = (first + ill)[:NODES_MAX]
    output.line("")
    print_nodes(output, shown, "")
    if states := Counter(row["state"] for row in nodes if row not in shown):
        counts = ", ".join(f"{count} {state_word(state)}" for state, count in states.most_common())
        output.line(f"... and {states.total()} more ({counts}); see: synodctl list-nodes")


def _print_some_units(output: Output, units: list[UnitInfo]) -> None:
    if not units:
        return
    shown = sorted(units, key=lambda row: (-problems.health_of(row), row["desired"] != "started"))
    rows: list[UnitInfo] = [
        {**row, "reason": "see above"} if problems.health_of(row) else row for row in shown[:UNITS_MAX]
    ]
    output.line("")
    print_units(output, rows, "")
    if len(units) > UNITS_MAX:
        output.line(f"... and {len(units) - UNITS_MAX} more; see: synodctl list-units")


def _print_some_inhibitors(output: Output, inhibitors: list[InhibitorInfo]) -> None:
    if not inhibitors:
        return
    output.line("")
    output.table(
        ("INHIBITOR", "NODE", "UID", "MAX-DELAY", "DELAYING", "WHY"),
        [
            (
                row["who"],
                row["node"],
                row["uid"],
                span(row["delay_usec"]),
                row["delaying"],
                row["why"],
            )
            for row in sorted(inhibitors, key=lambda row: not row["delaying"])[:NODES_MAX]
        ],
        "",
    )
    if len(inhibitors) > NODES_MAX:
        output.line(f"... and {len(inhibitors) - NODES_MAX} more; see: synodctl status --json")


def _watchdog(data: MemberStatus) -> str:
    if data["watchdog"] == "missing":
        return "missing: its process does not run; see: systemctl status synod-watchdog.service"
    return data["watchdog"]


def _hardware_watchdogs(data: MemberStatus) -> str:
    """Name the nodes with each timeout, and those without a hardware watchdog. A witness needs none."""
    groups: dict[int | None, list[str]] = {}
    for row in data["nodes"]:
        if row["state"] != "left" and row["role"] != "witness":
            groups.setdefault(row["hardware_watchdog_usec"], []).append(row["name"])
    parts = []
    for usec, names in groups.items():
        more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
        kind = f"watchdog of {span(usec)}" if usec else "no watchdog"
        parts.append(f"{kind} on {', '.join(names[:NAMES_MAX])}{more}")
    if any(groups):
        parts.append("for the delay of a takeover, see: synodctl bounds")
    return "; ".join(filter(None, (*parts, HARDWARE_HINTS.get(data["hardware_watchdog"]))))
