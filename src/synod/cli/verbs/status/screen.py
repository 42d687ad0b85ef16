# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl status``: what is wrong, then the cluster, its nodes and its units; or a single unit."""

from collections import Counter
from collections.abc import Mapping
from datetime import UTC, datetime
from functools import partial
from typing import Final

import click

from synod.api import methods, problems
from synod.api.client import AgentError
from synod.api.parameters import UnitParams
from synod.api.problems import Data, Problem
from synod.api.reasons import without_subject
from synod.api.replies import Status
from synod.api.wire import Reply
from synod.base.errors import NotConfiguredError, NotQuorateError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.names import Unit
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import Output
from synod.cli.verbs.cluster import print_nodes
from synod.cli.verbs.sites.listing import print_sites
from synod.cli.verbs.status.problems import find_problems
from synod.cli.verbs.status.watch import watch
from synod.cli.verbs.unit import UNKNOWN, Rows, an_object, local_fallback, objects, print_units, span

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
    if unit is not None:
        return _show_unit(session, unit)
    answer = _show_cluster(session)
    if an_object(answer.data).get("quorate") is not True:
        raise NotQuorateError(problems.NO_QUORUM)
    if answer.status:
        raise AgentError(answer.text or "the agent reports a problem", answer.status)
    return ExitStatus.SUCCESS


def _show_cluster(session: Session, *, is_brief: bool = False) -> Reply[Status]:
    output = session.output
    with local_fallback(output, _print_local):
        answer = session.inquire(methods.STATUS)
    data = an_object(answer.data)
    found = find_problems(data)
    if data.get("member") is not True:
        if output.is_json:
            output.data(data)
        raise NotConfiguredError(found[0].text)
    if output.is_json:
        output.data({**data, **problems.as_data(found)})
    else:
        _print_problems(output, found, has_alarms=_has_new_alarms(data))
        _print_summary(output, data, problems.worst(found).word, is_brief=is_brief)
        _print_some_nodes(output, objects(data.get("nodes")), data.get("node"))
        if sites := objects(data.get("sites", [])):
            output.line("")
            print_sites(output, sites, "")
        _print_some_units(output, objects(data.get("units")))
        _print_some_inhibitors(output, objects(data.get("inhibitors", [])))
    return answer


def _show_unit(session: Session, unit: str) -> ExitStatus:
    def print_local(output: Output, rows: Rows) -> None:
        _print_local(output, [row for row in rows if row["unit"] == unit])

    with local_fallback(session.output, print_local):
        data = an_object(session.query(methods.SHOW, UnitParams(unit=unit)))
    states = {str(one.get("node")): one.get("state") for one in objects(data.get("instances"))}
    if session.output.is_json:
        session.output.data(data)
    else:
        _print_unit(session.output, data, states)
    if data.get("health") == UNKNOWN:
        return ExitStatus.NOT_QUORATE
    return ExitStatus.SUCCESS if "active" in states.values() else ExitStatus.NOT_ACTIVE


def _print_unit(output: Output, data: Data, states: Data) -> None:
    unit, is_known = str(data.get("unit")), data.get("health") != UNKNOWN
    alarms = [problems.alarm_problem(alarm) for alarm in objects(data.get("alarms", []))]
    _print_problems(output, alarms, has_alarms=_has_new_alarms(data))
    output.fields(
        (
            ("Unit", unit),
            ("Health", data.get("health")),
            ("Desired", data.get("desired") if is_known else UNKNOWN),
            ("Placed", data.get("placed_on") if is_known else UNKNOWN),
            ("Reason", without_subject(unit, str(data.get("reason")))),
        )
    )
    counts = an_object(data.get("failures", {}))
    output.line("")
    output.table(
        ("NODE", "STATE", "FAILURES"),
        [
            (node, states.get(node, "inactive"), counts.get(node))
            if is_known
            else (node, states.get(node, UNKNOWN), UNKNOWN)
            for node in sorted({*states, *an_object(data.get("reports", {}))})
        ],
        "",
    )


def _has_new_alarms(data: Data) -> bool:
    return not all(alarm.get("acknowledged") for alarm in objects(data.get("alarms", [])))


def _print_problems(output: Output, found: list[Problem], *, has_alarms: bool) -> None:
    for problem in found:
        output.line(problem.line, like=problem.health.word if problem.health else "")
    if has_alarms and output.has_legend:
        output.line("To acknowledge an alarm, run: synodctl acknowledge ID")
    if found:
        output.line("")


def _print_local(output: Output, rows: Rows) -> None:
    output.fields((("Cluster", "unknown: no agent answers; systemd reports these units on this node"),))
    output.line("")
    print_units(output, rows)


def _print_summary(output: Output, data: Data, health: str, *, is_brief: bool) -> None:
    refused = [f"{kind} {count}" for kind, count in an_object(data.get("refused", {})).items() if count]
    brief = (
        ("Cluster", f"{data.get('cluster')} ({data.get('cluster_id')})"),
        ("Health", health),
        ("Node", data.get("node")),
        ("Leader", data.get("leader") if data.get("quorate") is True else UNKNOWN),
    )
    output.fields(
        brief
        if is_brief
        else (
            *brief,
            ("Quorate", data.get("quorate")),
            ("Voters", data.get("voters")),
            *_tier_fields(data),
            *([("Watchdog", _watchdog(data))] if "watchdog" in data else []),
            *([("Hardware", _hardware_watchdogs(data))] if "hardware_watchdog" in data else []),
            *an_object(data.get("properties", {})).items(),
            (
                "Log",
                f"{data.get('log')}, term {data.get('term')}, applied up to {data.get('applied_index')}",
            ),
            ("Version", data.get("version")),
            *([("Refused", ", ".join(refused))] if refused else []),
            *_certificate_field(data.get("certificate_expires")),
        )
    )


def _tier_fields(data: Data) -> list[tuple[str, object]]:
    nodes = objects(data.get("nodes"))
    children = {row.get("name"): row.get("parent") for row in nodes if row.get("child")}
    if not children:
        return []
    counts = Counter(children.values())
    loads = ", ".join(
        f"{counts[row.get('name')]} on {row.get('name')}{' (avoided)' if row.get('avoided') else ''}"
        for row in nodes
        if not row.get("child")
    )
    if data.get("node") not in children:
        return [("Children", loads)]
    lease = str(data.get("lease")).replace("-", " ")
    reason = ": this node runs no exclusive unit" if data.get("lease") == "not-needed" else ""
    return [("Children", loads), ("Parent", children[data.get("node")] or "none"), ("Lease", lease + reason)]


def _print_some_nodes(output: Output, nodes: Rows, me: object) -> None:
    """Print all nodes; of a large cluster the parents, this node, and then those that are not online."""
    shown = nodes
    if len(nodes) > NODES_MAX:
        first = [row for row in nodes if not row.get("child") or row.get("name") == me]
        ill = [row for row in nodes if row.get("state") not in ("online", "left") and row not in first]
        shown = (first + ill)[:NODES_MAX]
    output.line("")
    print_nodes(output, shown, "")
    if states := Counter(row.get("state") for row in nodes if row not in shown):
        counts = ", ".join(f"{count} {state}" for state, count in states.most_common())
        output.line(f"... and {states.total()} more ({counts}); see: synodctl list-nodes")


def _print_some_units(output: Output, units: Rows) -> None:
    if not units:
        return
    shown = sorted(units, key=lambda row: (-problems.health_of(row), row.get("desired") != "started"))
    rows = [{**row, "reason": "see above"} if problems.health_of(row) else row for row in shown[:UNITS_MAX]]
    output.line("")
    print_units(output, rows, "")
    if len(units) > UNITS_MAX:
        output.line(f"... and {len(units) - UNITS_MAX} more; see: synodctl list-units")


def _print_some_inhibitors(output: Output, inhibitors: Rows) -> None:
    if not inhibitors:
        return
    output.line("")
    output.table(
        ("INHIBITOR", "NODE", "UID", "MAX-DELAY", "DELAYING", "WHY"),
        [
            (
                *map(row.get, ("who", "node", "uid")),
                span(row.get("delay_usec")),
                row.get("delaying"),
                row.get("why"),
            )
            for row in sorted(inhibitors, key=lambda row: not row.get("delaying"))[:NODES_MAX]
        ],
        "",
    )
    if len(inhibitors) > NODES_MAX:
        output.line(f"... and {len(inhibitors) - NODES_MAX} more; see: synodctl status --json")


def _certificate_field(expiry_usec: object) -> list[tuple[str, str]]:
    if not isinstance(expiry_usec, int):
        return []
    return [("Certificate", f"valid until {datetime.fromtimestamp(expiry_usec / USEC_PER_SEC, UTC):%F}")]


def _watchdog(data: Mapping[str, object]) -> str:
    if data.get("watchdog") == "missing":
        return "missing: its process does not run; see: systemctl status synod-watchdog.service"
    return str(data.get("watchdog"))


def _hardware_watchdogs(data: Data) -> str:
    """Name the nodes with each timeout, and those without a hardware watchdog. A witness needs none."""
    groups: dict[object, list[str]] = {}
    for row in objects(data.get("nodes")):
        if row.get("state") != "left" and row.get("role") != "witness":
            groups.setdefault(row.get("hardware_watchdog_usec"), []).append(str(row.get("name")))
    parts = []
    for usec, names in groups.items():
        more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
        kind = f"watchdog of {span(usec)}" if usec else "no watchdog"
        parts.append(f"{kind} on {', '.join(names[:NAMES_MAX])}{more}")
    if any(groups):
        parts.append("for the delay of a takeover, see: synodctl bounds")
    return "; ".join(filter(None, (*parts, HARDWARE_HINTS.get(str(data.get("hardware_watchdog"))))))
