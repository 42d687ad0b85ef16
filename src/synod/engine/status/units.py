# SPDX-License-Identifier: LGPL-2.1-or-later
"""Describes a unit for ``synodctl``: the state of each instance, the reason, and the unit's health."""

from typing import Final

from synod.api.replies import UnitInfo
from synod.base.health import Health
from synod.base.ids import NodeName
from synod.engine.dependencies.start_check import CheckResult, Outlook
from synod.engine.node import Node
from synod.engine.status.failover import failover_obstacle
from synod.model import adoption, data, disk_rules, reservations
from synod.model.commands import SKIPPED, AlarmKind, Desired, NodeState
from synod.model.failures import has_failures, is_batch, is_failed
from synod.model.node_names import unknown_nodes
from synod.model.obstacles import ANNOTATION, NODE
from synod.model.rows import Row, allowed_nodes, file_errors, is_stopped_by_hand
from synod.model.tickets import lack
from synod.model.unit_recovery import skips

States = dict[NodeName, str]

UNKNOWN: Final = "unknown"


def describe_unit(node: Node, row: Row) -> UnitInfo:
    """Return the unit's object of ``list-units`` (synod-json(7)). A defect hides no other unit."""
    try:
        return _describe_unit(node, row)
    except Exception as error:  # noqa: BLE001 (docs/safety.md, 4.12)
        defect = node.view.defects.report(error, row.unit)
    return {
        "unit": row.unit,
        "desired": row.desired.value if row.desired is not None else "stopped",
        "instances": [{"node": name, "state": UNKNOWN, "role": ""} for name in sorted(row.hosts())],
        "placed_on": sorted(row.hosts()),
        "conflict": False,
        "reason": f"{row.unit} has an unknown state because of a defect of Synod ({defect})",
        "failed": False,
        "health": Health.CRITICAL.word,
    }


def _describe_unit(node: Node, row: Row) -> UnitInfo:
    surplus = adoption.surplus(row, node.state.nodes, node.state.specs)
    is_stuck = any(
        alarm.unit == row.unit and alarm.kind is AlarmKind.STOP_FAILED for _, alarm in node.state.alarms
    )
    if node.log_core.quorate:
        states, result = _states(node, row), node.start_check.evaluate(row.unit)
        defects = _defects(node, row, states)
        stopped = _stopped_by_hand(node, row)
        answering = _answering(node, row)
        summary = (
            surplus or stopped or answering or _with_failures(_summary(row, result, states), row, states)
        )
        refusals = _refusals(node, row, summary)
        dangers = [*disk_rules.dangers(node.state.rows, row, node.state.nodes), *_site_outages(node, row)]
        dangers += reservations.waits(node.state.rows, row, node.state.nodes)
        notes = [text for text in dict.fromkeys((*dangers, *refusals, *defects)) if text not in summary]
        notes += _data_notes(row, states, "; ".join((summary, *notes)))
        is_overdue = node.outages.is_overdue(row, result)
        late = ["it is past its time to start"] if is_overdue and _is_under_way(result, states) else []
        reason = "; ".join([summary, *late, *_limits(node, row), *notes, *_confirmations(node, row)])
        is_down = is_overdue or (is_failed(row) and "active" not in states.values())
        has_failed = refusals or is_failed(row) or _failed_nodes(row, states)
        is_degraded = has_failed or defects or stopped or answering or _last_seen_on(result, states)
        health: Health | None = Health.WARNING if is_degraded else Health.OK
        health = Health.CRITICAL if is_down or surplus or is_stuck or dangers else health
    else:
        states, reason, health = _local_states(node, row), _reason_without_quorum(node, row), None
        if node.view.is_alone and (outage := _outage_while_alone(node, row, states)):
            reason, health = outage, Health.CRITICAL
    return {
        "unit": row.unit,
        "desired": row.desired.value if row.desired is not None else "stopped",
        "instances": [{"node": name, "state": states[name], "role": ""} for name in sorted(states)],
        "placed_on": sorted(node.readiness.holders(row.unit) if row.is_per_node else row.hosts()),
        "conflict": bool(surplus),
        "reason": reason,
        "failed": has_failures(row) or is_stuck or "failed" in states.values(),
        "health": UNKNOWN if health is None else health.word,
    }


def _states(node: Node, row: Row) -> States:
    """Return the state of each instance that is not inactive. A node without an agent reports nothing."""
    states = {name: state for name, state in row.observed.items() if state != "inactive"}
    states |= dict.fromkeys(node.readiness.holders(row.unit), "active")
    for name in [*states, *(grant.node for grant in row.grants.values())]:
        if node.state.nodes[name].is_silent:
            states[name] = UNKNOWN
    return states


def _local_states(node: Node, row: Row) -> States:
    """Return the state that PID 1 reports here, and UNKNOWN where the unit was last known to be."""
    view, states = node.view, dict.fromkeys(_states(node, row), UNKNOWN)
    if view.me in states or not view.observed(row.unit).is_still or view.observed(row.unit).has_failed:
        states[view.me] = view.observed(row.unit).active if view.are_units_read else UNKNOWN
    return states


def _reason_without_quorum(node: Node, row: Row) -> str:
    view, unit = node.view, row.unit
    cause = f"no quorum, {node.log_obstacle or f'{view.me} reaches no majority of the voters'}"
    if unit in view.inert and not (seen := view.observed(unit)).is_still:
        verb = "is frozen" if any(one.is_inert for one in (seen, *seen.parts)) else "stays mounted"
        return f"{unit} {verb} here until the cluster is back: {cause}; its state elsewhere is unknown"
    if view.observed(unit).is_up:
        return f"{unit} runs here; its state elsewhere is unknown: {cause}"
    if row.grant_on(view.me) is not None and view.must_stop_for_lease(unit):
        verb = "was stopped" if view.observed(unit).is_still else "must stop"
        return f"{unit} {verb} here: {cause}; its state elsewhere is unknown"
    return f"{unit} has an unknown state on the other nodes: {cause}"


def _outage_while_alone(node: Node, row: Row, states: States) -> str:
    """Describe a wanted unit that does not run on the last of two machines; "" for any other unit.

    The missing quorum is critical in either case, and would not tell a lost spare from a lost service.
    """
    view, unit = node.view, row.unit
    is_wanted = row.is_due and not is_batch(node.state.rows, row)
    if not is_wanted or not view.are_units_read or view.observed(unit).is_up:
        return ""
    if others := [name for name in states if name != view.me]:
        return f"{unit} may be down: it was last seen on {others[0]}, which this node has lost"
    return f"{unit} is down: it is {view.observed(unit).active} here, and there is no quorum"


def _last_seen_on(result: CheckResult, states: States) -> list[NodeName]:
    """List the nodes of a unit that counts as up, but only on nodes that report nothing any more."""
    if result.outlook is not Outlook.UP or "active" in states.values():
        return []
    return sorted(name for name, state in states.items() if state == UNKNOWN)


def _is_under_way(result: CheckResult, states: States) -> bool:
    """Whether the summary describes a start in progress, and so does not say what is wrong."""
    return result.outlook is Outlook.WAITING and "activating" in states.values()


def _summary(row: Row, result: CheckResult, states: States) -> str:
    """Return where a unit runs or why it does not. The start check describes only starts."""
    if row.desired is Desired.STOPPED and row.grants:
        return f"{row.unit} has not stopped on {', '.join(sorted(row.hosts()))} yet"
    if row.desired is None and result.outlook is Outlook.WAITING and not row.is_seen_alive:
        return f"{row.unit} has no start request"
    if silent := _last_seen_on(result, states):
        return f"{row.unit} was last seen on {', '.join(silent)}; no agent reports whether it still runs"
    return result.text


def _stopped_by_hand(node: Node, row: Row) -> str:
    """Describe a unit that is down on request, but that the next boot of a node will start."""
    if not is_stopped_by_hand(row, node.state.nodes):
        return ""
    hint = f"start it with: systemctl start {row.unit}, or keep it down with: synodctl stop {row.unit}"
    return f"{row.unit} was stopped on each of its nodes, but its desired state is started; {hint}"


def _answering(node: Node, row: Row) -> str:
    """Describe a floating unit whose node has no agent, but still has the address of its group."""
    if not (names := ", ".join(node.outages.answering(row))):
        return ""
    return (
        f"{row.unit} was last seen on {names}, and its address still answers; "
        "no agent watches it there, so the other nodes keep probing to take it over"
    )


def _failed_nodes(row: Row, states: States) -> list[NodeName]:
    return sorted({*row.fail_counts, *(name for name, state in states.items() if state == "failed")})


def _with_failures(summary: str, row: Row, states: States) -> str:
    """Add the nodes on which the unit has failed, unless the summary is about that failure."""
    failed = _failed_nodes(row, states)
    if not failed or is_failed(row) or (row.is_left_down and row.is_wanted):
        return summary
    skipped = skips(row, failed)
    if row.lacks or row.desired is Desired.STOPPED:  # the summary ends with a command to copy
        what = skipped or f"has failed on {', '.join(failed)}"
        return f"{row.unit} {what}; {summary.replace(row.unit, 'it', 1)}"
    if skipped:
        return summary if skipped in summary else f"{summary}; it {skipped}"
    where = "there before" if states == dict.fromkeys(failed, "active") else f"on {', '.join(failed)}"
    # systemd shows no failure after a failed health check, so the cause is known only here.
    causes = ", ".join(sorted({fail_count.reason for fail_count in row.fail_counts.values()}))
    repeated = [
        f"{one.count} times on {name}"
        for name, one in sorted(row.fail_counts.items())
        if one.count > 1 and not one.is_first_start and one.reason != SKIPPED
    ]
    if repeated and len(repeated) == len(failed) and summary.startswith(f"{row.unit} "):
        return f"{row.unit} has failed {', '.join(repeated)}: {causes}; {summary.replace(row.unit, 'it', 1)}"
    is_new = any(one.reason not in summary for one in row.fail_counts.values())
    return f"{summary}; it has failed {where}{f': {causes}' if is_new else ''}"


def _refusals(node: Node, row: Row, summary: str) -> list[str]:
    """List the jobs that systemd has refused, except for a start whose failure the summary explains."""
    recorded = {name: one.reason for name, one in row.fail_counts.items()}
    recorded |= {row.failure.node: row.failure.reason} if row.failure is not None else {}
    return [
        note.refusal
        for name, note in sorted(row.job_notes.items())
        if note.refusal and node.state.nodes[name].state is NodeState.ONLINE
        if not (name in recorded and recorded[name] in summary and note.refusal.endswith(recorded[name]))
    ]


def _site_outages(node: Node, row: Row) -> list[str]:
    """List what is known against a unit's running at the site that holds its ticket."""
    names = (row.unit, "") if row.desired is Desired.STARTED else (row.unit,)
    return [one.text for one in node.state.sites.outages if one.ticket in row.lacks and one.unit in names]


def _limits(node: Node, row: Row) -> list[str]:
    """List what an administrator has told the cluster not to do with a running unit."""
    found = []
    if row.spec is not None and not row.spec.is_managed and row.grants:
        found.append("with Manage=no the cluster does not move, stop or recover it")
    if row.is_frozen and row.grants:
        found.append(f"it cannot start again without {lack(row, node.state.tickets)}")
    return found


def _data_notes(row: Row, states: States, said: str) -> list[str]:
    """Name the local data of a unit, unless ``said`` does. If it is in the way, say how to release it."""
    if not (where := data.whereabouts(row)):
        return []
    is_waiting = row.is_wanted and not states
    found = [] if where in said else [f"it stays with its data in {where}"]
    if where in said and states == dict.fromkeys(data.bindings(row), "active"):
        found.append(f"to accept that, set Nodes={' '.join(sorted(states))}")
    return [*found, data.release_hint(row)] if where in said or is_waiting else found


def _confirmations(node: Node, row: Row) -> list[str]:
    """Name the way out for each grant on an unattended node, which may have lost its power unnoticed."""
    holders = (node.state.nodes[grant.node] for grant in row.grants.values())
    return [
        f"see synodctl status on {one.name}; "
        f"if {one.name} is powered off, run: synodctl confirm-off {one.name} --yes"
        for one in holders
        if one.state is NodeState.UNATTENDED and not node.view.is_reachable(one.name)
    ]


def _noted(node: Node, row: Row, states: States) -> list[str]:
    """List the problems that the online nodes have noted about a unit that runs."""
    found = []
    for name, note in sorted(row.job_notes.items()):
        if node.state.nodes[name].state is not NodeState.ONLINE:
            continue
        if note.is_frozen:
            found.append(
                f"it is frozen on {name}; to resume it, run on that node: systemctl thaw {row.unit}"
            )
        if note.is_foreign and "active" in states.values():  # else it may be waiting for its migration
            found.append(f"{name} has the address too, from another program; remove it there")
        if note.check_error:
            found.append(f"it is not checked on {name}: {note.check_error}")
        if note.check_failure:
            found.append(f"its health check fails on {name} ({note.check_failure})")
    return found


def _defects(node: Node, row: Row, states: States) -> list[str]:
    """List the problems that a unit may have although it runs."""
    found = []
    if "active" in states.values() and (missing := _missing_instances(node, row)):
        found.append(missing)
    if "active" in states.values() and (obstacle := failover_obstacle(node, row)):
        found.append(obstacle)
    if row.is_wanted and row.offered_by:  # otherwise the summary has the error
        errors = file_errors(row, node.state.nodes)
        found += [f"it cannot start on {name}: {error}" for name, error in errors.items()]
    if others := adoption.differing(row, node.state.nodes, node.state.specs):
        have = "have" if len(others) > 1 else "has"
        drift = f"{', '.join(others)} {have} a different annotation and cannot start the unit"
        found.append(f"{drift}; to use that annotation: synodctl adopt {row.unit} --from {others[0]}")
    found += _noted(node, row, states) + data.defects(row)
    if row.spec is not None and not node.view.shared_tickets_of(row.unit):  # else other sites have nodes too
        unknown = unknown_nodes(row.spec, node.state.nodes).items()
        found += [f"its annotation names {name}, which is not a member ({hint})" for name, hint in unknown]
    return found + _ticket_defects(node, row) + disk_rules.defects(node.state.rows, row, node.state.nodes)


def _ticket_defects(node: Node, row: Row) -> list[str]:
    view, found = node.view, []
    if node.readiness.is_up(row.unit) and (sites := view.wait_for_sites(row.unit)):
        found.append(f"its next start waits for {sites}")
    for name in view.shared_tickets_of(row.unit):
        ticket = node.state.tickets[name]
        if row.lacks.get(name) is False and ticket.holder and row.is_seen_alive:
            found.append(f"it runs without the ticket '{name}', and may also run at '{ticket.holder}'")
        if not ticket.expiry_usec:
            continue
        if row.spec is not None and not row.spec.stops_without_ticket:
            found.append(f"LossPolicy=freeze means stop, because the ticket '{name}' expires")
        if row.is_due and row.unit in view.unleased:
            hint = "synodctl list-sites" if view.is_watchdog_running else "systemctl status synod-watchdog"
            found.append(f"{view.me} has no lease of the ticket '{name}'; see: {hint}")
        elif row.is_due and not row.is_seen_alive and not node.state.sites.reaches_majority:
            found.append(f"the ticket '{name}' needs a majority of the sites; see: synodctl list-sites")
    return found


def _missing_instances(node: Node, row: Row) -> str:
    spec, nodes, end = row.spec, node.state.nodes, row.failure
    if end is not None and row.desired is Desired.STARTED and not is_batch(node.state.rows, row):
        return f"its instance on {end.node} has ended and stays down: {end.reason}"
    if spec is None or not row.comes_back or row.found:
        return ""
    if spec.is_floating:
        holders = node.readiness.holders(row.unit)
        return (
            f"{len(holders)} instances run, because their nodes were out of contact" if holders[1:] else ""
        )
    if spec.instances is not None:
        count, wanted = len(row.counted), min(row.kept or spec.instances, spec.instances)
        inhibition = node.start_check.eligibility.inhibition(row.unit)
        cause = f": the takeover {inhibition}" if inhibition else ""
        return f"only {count} of {wanted} instances are placed{cause}" if 0 < count < wanted else ""
    inactive = row.observed.groups.get("inactive", ())
    expected = allowed_nodes(row, nodes, NODE | ANNOTATION) if inactive else []
    down = [name for name in expected if name in inactive and not row.is_done_on(name)]
    return f"it is inactive on {', '.join(down)}" if down else ""
