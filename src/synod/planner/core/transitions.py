# SPDX-License-Identifier: LGPL-2.1-or-later
"""Creates the actions from a resource's current role to its next: stops, starts, promotions, migrations."""

from synod.planner.core.actions import act
from synod.planner.core.facts import Multiple, Needs, Role
from synod.planner.core.order_flags import MIGRATES, REPLACES, SEQUENCE
from synod.planner.core.working_set import Item


def change(item: Item) -> None:
    """Create the actions that bring a primitive to its assigned node and its next role."""
    if item.next_role is Role.UNKNOWN:
        item.next_role = Role.STARTED if item.assigned else Role.STOPPED
    current = item.current
    for node in item.facts.dangling:
        act(item, "stop", node, is_needed=True).is_remnant = True
    is_moving = "" not in (current, item.assigned) and current != item.assigned
    is_moving = is_moving and item.next_role >= Role.STARTED
    can_migrate = is_moving and _can_migrate(item, current)
    can_migrate, must_stop = _count_copies(item, current, can_migrate=can_migrate, must_stop=is_moving)
    must_promote = False
    if item.facts.is_start_pending:
        act(item, "start", item.assigned, is_needed=False)
    if not is_moving:
        must_stop = must_stop or _must_stop(item, current)
        must_promote = item.is_failed and not item.must_stop and item.next_role is Role.PROMOTED
    _restart(item, current, must_stop=must_stop, must_promote=must_promote)
    role = item.role
    while role is not item.next_role:
        role, task = step(role, item.next_role)
        if not task:
            break
        _do(item, task, item.assigned, is_needed=True)
    if _is_watched(item):  # a resource that could not start, as without quorum, must also stop
        act(item, "start", item.assigned, is_needed=False)
    if can_migrate:
        _migrate(item, current)


def _is_watched(item: Item) -> bool:
    """Return whether a resource is to be monitored on its assigned node."""
    if item.is_blocked or item.facts.is_maintained or not item.assigned:
        return False
    if item.draft.nodes[item.assigned].is_maintained:
        return False
    return item.next_role is not Role.STOPPED or not item.is_managed


def _must_stop(item: Item, current: str) -> bool:
    """Return whether a resource that stays on its node has to be restarted."""
    if item.is_failed:
        return item.must_stop
    if item.is_blocked:
        return True
    has_role = item.role > Role.STARTED and bool(current and item.assigned)
    return has_role and act(item, "start", item.assigned, is_needed=False).is_needed


def _count_copies(item: Item, current: str, *, can_migrate: bool, must_stop: bool) -> tuple[bool, bool]:
    """Handle a resource that is active on several nodes; return (can migrate, must stop)."""
    nodes = item.draft.nodes
    count = len(item.active)
    if item.source or item.target:
        if can_migrate and count == 2 and current == item.source and item.assigned == item.target:
            return True, must_stop
        item.source = item.target = ""
        return False, True
    if item.facts.needs is not Needs.FENCING:
        count = sum(nodes[name].is_online and not nodes[name].is_unclean for name in item.active)
    if count > 1:
        item.stays_where = item.facts.multiple is Multiple.UNEXPECTED
        must_stop = must_stop or item.facts.multiple in (Multiple.RESTART, Multiple.UNEXPECTED)
    return can_migrate, must_stop


def step(role: Role, goal: Role) -> tuple[Role, str]:
    """Return the next role on the way to ``goal``, and the task that reaches it ("" if none is needed)."""
    if role is Role.PROMOTED:
        return Role.UNPROMOTED, "demote"
    if role is Role.STOPPED:
        return min(goal, Role.UNPROMOTED), "start"
    if goal is Role.STOPPED or (role is Role.UNPROMOTED and goal is Role.STARTED):
        return Role.STOPPED, "stop"
    return goal, "promote" if goal is Role.PROMOTED else ""


def _restart(item: Item, current: str, *, must_stop: bool, must_promote: bool) -> None:
    """Create the actions of a restart. Unless they are required now, orders may require them later."""
    item.is_restarting = True
    role = item.role
    while role is not Role.STOPPED:
        role, task = step(role, Role.STOPPED)
        _do(item, task, current, is_needed=must_stop)
    while item.role <= item.next_role and role is not item.role and not item.is_blocked:
        role, task = step(role, item.role)
        if not task:
            break
        _do(item, task, item.assigned, is_needed=must_stop or (role is Role.PROMOTED and must_promote))
    item.is_restarting = False


def _is_expected(item: Item, node: str) -> bool:
    """Return whether the instance on a node keeps running under multiple-active=stop_unexpected."""
    return (
        item.stays_where and item.is_restarting and item.next_role > Role.STOPPED and item.assigned == node
    )


def _do(item: Item, task: str, node: str, *, is_needed: bool) -> None:
    match task:
        case "stop" | "demote":
            for place in item.active:
                if not _is_expected(item, place):
                    _end(item, task, place, is_needed=is_needed)
        case "start":
            start = act(item, "start", node, is_needed=False)
            start.is_needed = start.is_needed or (start.can_run and is_needed)
            start.is_formal = start.is_formal or _is_expected(item, node)
        case "promote":
            starts = [start for start in item.acts.get("start", ()) if start.node == node]
            if all(start.can_run for start in starts):
                promote = act(item, "promote", node, is_needed=is_needed)
                promote.is_formal = promote.is_formal or _is_expected(item, node)
            else:
                for promote in item.acts.get("promote", ()):
                    promote.can_run = promote.can_run and promote.node != node


def _end(item: Item, task: str, node: str, *, is_needed: bool) -> None:
    if task == "stop" and item.target:
        if node == item.target == item.assigned:
            return  # the target of the migration
        is_needed = True
    action = act(item, task, node, is_needed=is_needed)
    if task == "stop" and not item.is_managed:
        action.can_run = False


# Live migration


def _can_migrate(item: Item, current: str) -> bool:
    nodes = item.draft.nodes
    is_fit = item.facts.is_migratable and item.is_managed and not item.is_failed
    is_clean = not nodes[current].is_unclean and not nodes[item.assigned].is_unclean
    return is_fit and is_clean and not item.facts.is_start_pending


def _migrate(item: Item, current: str) -> None:
    """Create a live migration. The start becomes a pseudo-action, and the stop ends the migration."""
    draft = item.draft
    start = act(item, "start", item.assigned, is_needed=False)
    stop = act(item, "stop", current, is_needed=False)
    is_under_way = bool(item.target)
    arrive = act(item, "migrate_from", item.assigned, is_needed=False)
    start.migrates = stop.migrates = start.is_formal = arrive.migrates = True
    if is_under_way:
        arrive.needs = start.needs
    else:
        leave = act(item, "migrate_to", current, is_needed=False)
        leave.migrates = True
        leave.needs = start.needs
        draft.order(item, "migrate_to", item, "migrate_from", SEQUENCE | MIGRATES)
    draft.order(item, "migrate_from", item, "stop", SEQUENCE | MIGRATES)
    draft.order(item, "migrate_from", item, "start", SEQUENCE | MIGRATES | REPLACES)
