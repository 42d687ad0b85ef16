# SPDX-License-Identifier: LGPL-2.1-or-later
"""Builds a node's replies to queries, with the types of api/replies.py.

These functions only read this node's state. Without a quorum, they report the states of other nodes and of
their units as unknown.
"""

from collections.abc import Iterator
from dataclasses import fields
from typing import Final

from synod.api.replies import (
    AlarmInfo,
    ClusterStatus,
    Explanation,
    FailureInfo,
    GrantInfo,
    InhibitorInfo,
    LocalRunState,
    NodeInfo,
    SiteInfo,
    TicketInfo,
    TokenInfo,
    UnitBounds,
    UnitDependencies,
    UnitDetails,
    UnitInfo,
)
from synod.base.exits import ExitStatus
from synod.base.ids import SITE_TOKEN_PREFIX, NodeName, UnitName
from synod.base.links import split_addresses
from synod.engine.alarms import unnamed_defects
from synod.engine.cluster.link_status import LinkStatus
from synod.engine.cluster.suspicion import KERNEL, KEY_GENERATION, OS, VERSION
from synod.engine.fencing.data_proof import lock_warnings
from synod.engine.fencing.stop_proof import explain
from synod.engine.fencing.takeover_time import bounds, hardware_part, inhibited, is_survived, tolerances
from synod.engine.node import Node
from synod.engine.sites.status import describe_ticket, site_warnings
from synod.engine.sites.status import list_sites as describe_sites
from synod.engine.sites.ticket_timing import tolerance
from synod.engine.status.copies import copy_warnings
from synod.engine.status.tiers import describe_tier, lease_state, tier_warnings
from synod.engine.status.units import describe_unit
from synod.log.protocol.effects import Role
from synod.model import adoption, disk_rules
from synod.model.attributes import PROPERTIES, inhibit_max_usec, value_of
from synod.model.commands import NodeState, Proof, RequestedRole
from synod.model.levels import upgrade_wait
from synod.model.rows import NodeRow, Row
from synod.model.spec import UNIT_LISTS
from synod.model.unit_state import UNCHECKED
from synod.planner.whatif.explain import as_data

PAIR: Final = 2
"""The size of a failover pair, which needs a third voter or fence devices (docs/safety.md, 7.4)."""


def list_nodes(node: Node) -> list[NodeInfo]:
    """Describe every node, sorted by name."""
    links = LinkStatus(node.view, node.suspicions)
    return [_node(node, row, links) for _, row in sorted(node.state.nodes.items())]


def _node(node: Node, row: NodeRow, links: LinkStatus) -> NodeInfo:
    return {
        "name": row.name,
        "address": split_addresses(row.address)[0],
        "links": [{"address": address, "state": state.value} for address, state in links.links_of(row.name)],
        "port": row.port,
        "role": _role(node, row),
        "joined_as": row.role.value,
        **describe_tier(node, row),
        "assigned_role": row.voting_role.value,
        "state": _node_state(node, row),
        "drained": row.is_drained,
        "proved_off": _is_proved_off(node, row),
        "leader": node.log_core.quorate and node.log_core.leader == row.name,
        "number": row.number,
        "feature_level": row.level,
        "hardware_watchdog_usec": row.hardware_watchdog_usec or None,
        "attributes": dict(sorted(row.current_attributes.items())),
        "suspected_by": [str(name) for name in node.suspicions.accusers(row.name)],
        "version": node.suspicions.fact(row.name, VERSION),
        "os": node.suspicions.fact(row.name, OS),
        "kernel": node.suspicions.fact(row.name, KERNEL),
        "key_generation": node.suspicions.fact(row.name, KEY_GENERATION),
    }


def _role(node: Node, row: NodeRow) -> str:
    if row.role in (RequestedRole.WITNESS, RequestedRole.SATELLITE):
        return row.role.value
    if row.name in node.log_core.voters:
        return "voter"
    return "satellite" if row.assigned_role is RequestedRole.SATELLITE else "learner"


def _node_state(node: Node, row: NodeRow) -> str:
    is_connected = row.name == node.view.me or node.view.is_in_contact(row.name)
    may_be_outdated = row.state in (NodeState.ONLINE, NodeState.LOST, NodeState.FENCED)
    if may_be_outdated and not is_connected and not node.log_core.quorate:
        return "unknown"
    if row.state is NodeState.ONLINE and row.is_unresponsive:
        return "unresponsive"
    if row.state is NodeState.ONLINE and row.is_drained:
        return "drained"
    if row.state is NodeState.ONLINE and (not is_connected or node.suspicions.accusers(row.name)):
        return "suspect"
    if node.state.is_off(row) and not node.view.is_reachable(row.name):
        return "off"
    return row.state.value


def _is_proved_off(node: Node, row: NodeRow) -> bool | None:
    """Return None if this node's log may be out of date, or if the node seems to be returning."""
    if row.is_former:  # a recovery has dropped its proof, and the node has not joined again
        return None
    is_returning = row.is_proved_off and node.view.is_reachable(row.name)
    return row.is_proved_off if node.log_core.quorate and node.view.is_current and not is_returning else None


def list_units(node: Node) -> list[UnitInfo]:
    """Describe every annotated unit of the cluster, sorted by name."""
    with node.start_check.caching():
        return list(iterate_units(node))


def iterate_units(node: Node) -> Iterator[UnitInfo]:
    """Yield the items of list_units(). The node may take steps between two items."""
    for unit in sorted(node.state.rows):
        row = node.state.rows.get(unit)
        if row is not None and (row.reports or row.grants):
            yield describe_unit(node, row)


def has_current_state(node: Node) -> bool:
    """Whether the node follows the log of a quorum, so that it knows the present state of the cluster."""
    return node.log_core.quorate and node.view.is_current and not node.trouble


def list_dependencies(node: Node, units: list[UnitInfo] | None = None) -> list[UnitDependencies]:
    """Add ``dependencies`` to list_units(): the units that each key, such as BindsTo, names."""
    described = list_units(node) if units is None else units
    return [
        {**one, "dependencies": _dependencies(node.view.row(UnitName(one["unit"])))} for one in described
    ]


def _dependencies(row: Row) -> dict[str, list[str]]:
    lists = {field: getattr(row.spec, field, ()) for field in UNIT_LISTS}
    return {field.title().replace("_", ""): list(units) for field, units in lists.items() if units}


def list_tickets(node: Node) -> list[TicketInfo]:
    """Describe every ticket that was ever granted or that a unit needs, sorted by name."""
    users: dict[str, list[str]] = {name: [] for name in node.state.tickets}
    for unit, row in sorted(node.state.rows.items()):
        for name in row.spec.tickets if row.spec is not None else ():
            users.setdefault(name, []).append(unit)
    return [
        describe_ticket(node.state, name, units, is_quorate=node.log_core.quorate)
        for name, units in sorted(users.items())
    ]


def list_sites(node: Node) -> list[SiteInfo]:
    """Describe every site, sorted by name."""
    return describe_sites(node.state, is_quorate=node.log_core.quorate)


def _token_role(name: str, role: RequestedRole) -> str:
    if name.startswith(SITE_TOKEN_PREFIX):
        return "site"
    return "any" if role is RequestedRole.AUTOMATIC else role.value


def list_tokens(node: Node, now_usec: int) -> list[TokenInfo]:
    """Describe the join tokens that are valid at a time in microseconds since 1970, oldest first."""
    return [
        {
            "id": token.token,
            "role": _token_role(token.token, token.role),
            "expires": token.expires_usec,
            "node": token.node,
        }
        for token in node.state.tokens.values()
        if token.expires_usec >= now_usec
    ]


def show(node: Node, unit: UnitName) -> UnitDetails | None:
    """Describe one unit in full; return None if the cluster does not know the unit."""
    row = node.state.rows.get(unit)
    if row is None:
        return None
    grants: list[GrantInfo] = [
        {"node": grant.node, "instance": grant.instance, "epoch": grant.epoch, "revoked": grant.is_revoked}
        for _, grant in sorted(row.grants.items())
    ]
    failure: FailureInfo | None = None
    if row.failure is not None:
        failure = {
            "node": row.failure.node,
            "ending": row.failure.ending.value,
            "reason": row.failure.reason,
        }
    reports: dict[str, str] = dict(sorted(row.reports.items()))
    return {
        **describe_unit(node, row),
        "spec": _spec(row),
        "masked": row.is_masked,
        "revision": row.revision,
        "grants": grants,
        "reports": reports,
        "differing": [str(name) for name in adoption.differing(row, node.state.nodes, node.state.specs)],
        "found": [str(name) for name in sorted(row.found)],
        "failure": failure,
        "alarms": _alarms(node, unit),
        "failures": {str(name): fail_count.count for name, fail_count in sorted(row.fail_counts.items())},
        "local_run_state": _local_run_state(node, unit),
    }


def _local_run_state(node: Node, unit: UnitName) -> LocalRunState | None:
    """Return the unit's run state on this node, with the node's name. Run states are not replicated."""
    state = node.run_state(unit)
    return None if state is None else {"node": node.view.me, "state": state.value}


def _spec(row: Row) -> dict[str, object] | None:
    if row.spec is None:
        return None
    found: dict[str, object] = {}
    for field in fields(row.spec):
        value = getattr(row.spec, field.name)
        found[field.name] = list(map(str, value)) if isinstance(value, tuple) else value
    return found


def why(node: Node, unit: UnitName) -> Explanation | None:
    """Explain where a unit runs, or why it does not; return None if the cluster does not know it."""
    if unit not in node.state.rows:
        return None
    row = node.state.rows[unit]
    reason = describe_unit(node, row)["reason"]
    if not node.log_core.quorate:
        return {"unit": unit, "text": reason, "nodes": {}, "quorate": False}
    scores = {
        str(name): as_data(
            score, is_placed=name in row.running_on if row.is_floating else row.grant_on(name) is not None
        )
        for name, score in node.start_check.eligibility.scores(unit).items()
    }
    is_paused = row.is_paused and bool(row.grants)
    pause = "; the cluster is paused and does not move, stop or recover it" if is_paused else ""
    return {"unit": unit, "text": f"{reason}{pause}", "nodes": scores}


def status(node: Node, *troubles: str, units: list[UnitInfo] | None = None) -> ClusterStatus:
    """Describe the cluster as this node sees it. ``troubles`` are additional warnings from the host.

    ``units`` is the result of list_units(), if the caller has it already.
    """
    troubles += tuple(LinkStatus(node.view, node.suspicions).warnings)
    troubles += (*_unproved_stops(node), *tier_warnings(node), *_retained_locks(node), *_lag_warnings(node))
    troubles += tuple(node.view.defects.aside[unit] for unit in unnamed_defects(node.view))
    troubles += tuple(node.view.defects.warnings)
    if node.log_core.quorate:
        troubles += (*site_warnings(node.state), *copy_warnings(node.state), *_bus_warnings(node))
        troubles += (
            *disk_rules.watch_warnings(node.state.rows, node.state.nodes),
            *lock_warnings(node.state),
        )
    reply: ClusterStatus = {
        "cluster": node.state.cluster,
        "cluster_id": node.state.cluster_id,
        "node": node.view.me,
        "member": True,
        "paused": node.state.is_paused,
        "properties": {name: value_of(node.state.properties, name) for name in PROPERTIES},
        "leader": node.log_core.leader or "",
        "is_leading": node.log_core.role is Role.LEADER,
        "term": node.log_core.term,
        "quorate": node.log_core.quorate,
        "voters": list(node.log_core.voters),
        "is_current": has_current_state(node),
        "lease": lease_state(node),
        "nodes": list_nodes(node),
        "sites": list_sites(node),
        "units": list_units(node) if units is None else units,
        "alarms": _alarms(node),
        "inhibitors": _inhibitors(node),
        "warnings": [*filter(None, troubles), *_newcomers(node), *_warnings(node), *_version_warnings(node)],
        "feature_level": node.state.level,
        "applied_index": node.state.applied,
    }
    if node.log_obstacle:
        reply["log_obstacle"] = node.log_obstacle
    if outages := _stalled_locks(node):
        reply["outages"] = outages
    return reply


def _alarms(node: Node, unit: UnitName | None = None) -> list[AlarmInfo]:
    return [
        {
            "index": index,
            "node": alarm.node,
            "unit": alarm.unit,
            "text": alarm.text,
            "kind": alarm.kind.value,
            "time": alarm.at_usec or None,
            "acknowledged": alarm.is_acknowledged,
        }
        for index, alarm in node.state.alarms
        if unit in (None, alarm.unit)
    ]


def _inhibitors(node: Node) -> list[InhibitorInfo]:
    table, limit = node.state.applications.inhibitors, inhibit_max_usec(node.state.properties)
    return [
        {
            "node": one.node,
            "uid": one.uid,
            "who": one.who,
            "why": one.why,
            "delay_usec": min(one.delay_usec, limit),
            "delaying": [delay.node for delay in table.delays if one.id in delay.awaited],
        }
        for one in table.by_id.values()
    ]


def _unproved_stops(node: Node) -> list[str]:
    """Name this node's units whose stop is not proved. No alarm is raised for those without a grant."""
    view = node.view
    live = (view.observed(unit) for unit in sorted(view.live_units) if view.is_exclusive(unit))
    return [
        f"'{seen.unit}' counts as running on this node: {explain(seen, view.me)}"
        for seen in live
        if seen.unproved and not seen.job and seen.unproved[0].remains != UNCHECKED
    ]


def _absent_holders(node: Node) -> list[NodeName]:
    """List the nodes that cannot release their enforced locks, and whose lease will not end those."""
    names = sorted(node.state.applications.locks.enforced) if node.log_core.quorate else ()

    def is_kept(row: NodeRow) -> bool:
        return not row.ends_with_lease or bool(node.state.reach(row, Proof.LEASE).kept_locks)

    return [
        row.name
        for row in (node.state.nodes[name] for name in names)
        if row.state is NodeState.UNATTENDED or (row.state is NodeState.LOST and is_kept(row))
    ]


def _retained_locks(node: Node) -> list[str]:
    texts = []
    for name in _absent_holders(node):
        claims = node.state.applications.locks.claims_of(name).values()
        locks = {claim.request.name for claim in claims if claim.is_enforced}
        more = f" and {len(locks) - 1} more" if len(locks) > 1 else ""
        texts.append(
            f"'{name}' keeps the lock '{min(locks)}'{more}, because nothing proves that the holder has "
            f"ended; if the node is powered off, run: synodctl confirm-off {name} --yes"
        )
    return texts


def _stalled_locks(node: Node) -> list[str]:
    """Describe the shared bound locks with an absent holder, for which the other holders may be waiting."""
    table, texts = node.state.applications.locks, []
    for name in _absent_holders(node):
        bound = {claim.request.name for claim in table.claims_of(name).values() if claim.request.path}
        others = sorted({claim.node for lock in bound for claim in table.queues[lock].values()} - {name})
        is_lost = node.state.nodes[name].state is NodeState.LOST
        if others and (is_lost or node.outages.is_gone_for_long(name)):
            remedy = "bring that node back" if is_lost else "start synod.service there"
            texts.append(
                f"the users of {', '.join(sorted(bound))} on {', '.join(others)} may be waiting for {name}; "
                f"{remedy}, or if it is powered off, run: synodctl confirm-off {name} --yes"
            )
    return texts


def _lag_warnings(node: Node) -> list[str]:
    view, texts = node.view, []
    for name, row in sorted(node.state.nodes.items()):
        if row.state is NodeState.ONLINE and view.lags(name):
            effect = "it gets only units that can run nowhere else"
            if row.misses_entries or (name == view.me and view.usable_until is not None):
                effect = "it learns of no grant or request, and can start no unit"
            texts.append(
                f"'{name}' does not keep up with the log, so {effect}; "
                "check its network, and the disk of /var/lib/synod there"
            )
    return texts


def _bus_warnings(node: Node) -> list[str]:
    return [
        f"the message bus of '{name}' does not answer, so its agent uses PID 1's private socket; "
        "check there: systemctl status dbus.service"
        for name, row in sorted(node.state.nodes.items())
        if row.lacks_bus and row.state is NodeState.ONLINE
    ]


def _newcomers(node: Node) -> list[str]:
    """Explain each node that is lost although it may be connected (docs/safety.md, 2.3)."""
    return [
        f"'{name}' has booted again without a clean shutdown, and runs units once the lease of its previous "
        "boot has expired"
        if row.ends_with_lease and not node.state.reach(row, Proof.LEASE).is_partial
        else f"'{name}' has booted on other hardware, and runs units once its previous machine is fenced; "
        f"if you are sure that that machine is powered off, run: synodctl confirm-off {name} --yes"
        for name, row in node.state.nodes.items()
        if row.newcomer is not None
    ]


def _warnings(node: Node) -> list[str]:
    """Return the problems of the cluster's current state, even if they have had no effect yet."""
    nodes = node.state.nodes
    if node.log_obstacle:
        return [node.log_obstacle]
    if not node.log_core.quorate and node.tie:
        return [node.tie]
    if not node.log_core.quorate and node.view.is_quorum_ending:
        return ["no quorum, because voters were shut down or their agents were stopped; start them again"]
    if not node.log_core.quorate and not (node.view.connected or node.view.parent) and len(nodes) > 1:
        return [
            "no other member can be reached; check that they run, the network and this node's address; "
            "if they are lost for good or have removed this node, see 'recover' and 'leave' in synodctl(1)"
        ]
    running = sorted(
        name
        for name, row in nodes.items()
        if row.role is not RequestedRole.WITNESS and row.state is not NodeState.LEFT
    )
    stuck = [name for name in running if not is_survived(node.state, name, node.log_core.voters)]
    specs = [row.spec for row in node.state.rows.values() if row.spec is not None]
    needs_no_quorum = any(one.is_floating for one in specs) and not any(one.is_exclusive for one in specs)
    is_half = node.view.has_partner and any(nodes[name].state is not NodeState.ONLINE for name in running)
    if len(running) < 2 or not stuck or needs_no_quorum or is_half:  # the absent node has its own warning
        return []
    text = f"if {' or '.join(stuck)} fails, the cluster loses its quorum and cannot take over any units"
    if len(running) == PAIR:
        hint = (
            "add a third node or a witness (synodctl join --role witness), or give each node a fence "
            "device for the other or a shared disk (see synod.fence(5))"
        )
        if node.view.has_partner:
            text = f"if {' or '.join(stuck)} fails, its units wait for 'synodctl confirm-off'"
        text = f"{' and '.join(running)} are not a failover pair: {text}; {hint}"
    return [text]


def _version_warnings(node: Node) -> list[str]:
    """Describe states that differ, an upgrade in progress, and the annotations that wait for its end."""
    builds: dict[str, list[str]] = {}
    rows = [row for _, row in sorted(node.state.nodes.items()) if row.state is not NodeState.LEFT]
    versions = {row.name: node.suspicions.fact(row.name, VERSION) for row in rows}
    if len({row.level for row in rows}) <= 1 and len(set(filter(None, versions.values()))) <= 1:
        return [*node.replica.warnings]
    for row in rows:
        build = f"{versions[row.name] or 'an unknown version'} (level {row.level})"
        builds.setdefault(build, []).append(row.name)
    listed = "; ".join(f"{build} on {', '.join(names)}" for build, names in builds.items())
    obstacles = ((unit, node.view.level_obstacle(spec)) for unit, spec in node.view.specs.items())
    return [
        *node.replica.warnings,
        *([upgrade_wait(node.state)] if has_current_state(node) and node.view.awaits_upgrade else ()),
        f"the nodes run different versions of Synod, at feature level {node.state.level}: {listed}",
        *(f"the annotation of '{unit}' {obstacle}" for unit, obstacle in obstacles if obstacle),
    ]


def list_bounds(node: Node) -> list[UnitBounds]:
    """Return how long each exclusive unit may be down, and which faults it outlasts, in microseconds."""
    log, lease = node.log_core, node.lease.usual
    found = bounds(node.state, log.timing, lease, log.voters, log.vacancy)
    tolerated, delay = tolerances(node.state, lease, log.voters), inhibited(node.state)
    return [
        {
            "unit": bound.unit,
            "movable": bound.worst is not None,
            "lease_usec": bound.worst,
            "lease_of_leader_usec": bound.worst_of_leader,
            "slowest": bound.slowest,
            "why_never": bound.why_never,
            "pause_usec": _within_tickets(node, bound.unit, tolerated[bound.unit].pause),
            "outage_usec": _within_tickets(node, bound.unit, tolerated[bound.unit].outage),
            "inhibit_usec": delay,
            "hardware_wait_usec": hardware_part(node.state, bound),
            "device_usec": bound.by_device,
            "data": bound.data,
        }
        for bound in found
    ]


def _within_tickets(node: Node, unit: UnitName, usec: int | None) -> int | None:
    """Limit the time for which a unit outlasts a fault by its expiring tickets. None means any time."""
    expiries = [node.state.tickets[name].expiry_usec for name in node.view.shared_tickets_of(unit)]
    limits: list[int] = [tolerance(expiry) for expiry in expiries if expiry]
    return min(limits if usec is None else [usec, *limits], default=None)


def exit_of_health(node: Node) -> ExitStatus:
    """Return the exit status of ``synodctl status``: SUCCESS with a quorum, else NOT_QUORATE."""
    return ExitStatus.SUCCESS if node.log_core.quorate else ExitStatus.NOT_QUORATE
