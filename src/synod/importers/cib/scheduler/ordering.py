# SPDX-License-Identifier: LGPL-2.1-or-later
"""Converts orders between resources to links between their actions."""

from collections.abc import Iterator

from synod.planner.core.actions import act
from synod.planner.core.facts import Role
from synod.planner.core.order_flags import PULLS, SEQUENCE, UNLESS_MIGRATED
from synod.planner.core.working_set import Action, Draft, Item, Relation


def link(draft: Draft) -> None:
    """Create the links for all orders. Call this after all actions were created."""
    for relation in [also for one in draft.relations for also in _with_migrations(one)]:
        for first in _firsts(relation):
            for then in _thens(relation):
                rules = relation.rules
                if first.is_remnant and first.item is then.item:
                    rules &= ~PULLS
                draft.join(first, then, rules)


def _firsts(relation: Relation) -> list[Action]:
    first, task = relation.first, relation.first_task
    if isinstance(first, Action):
        return [first]
    found = first.acts.get(task, [])
    if found or first is relation.then:
        return list(found)
    role = first.state(now=True)
    if (role is Role.STOPPED and task == "stop") or (role is Role.UNPROMOTED and task == "demote"):
        return []
    return [act(first, task, "", is_needed=False)]


def _thens(relation: Relation) -> list[Action]:
    then = relation.then
    return [then] if isinstance(then, Action) else list(then.acts.get(relation.then_task, ()))


def _with_migrations(relation: Relation) -> Iterator[Relation]:
    """Repeat an order for the actions that replace a start and a stop in a live migration."""
    yield relation
    first, then = relation.first, relation.then
    if isinstance(first, Action) or isinstance(then, Action) or first is then:
        return
    leaves, comes = first.facts.is_migratable, then.facts.is_migratable
    if not (leaves or comes) or first.is_inside(then) or then.is_inside(first):
        return
    unless = UNLESS_MIGRATED if leaves else 0
    tasks = (relation.first_task, relation.then_task)
    if tasks == ("start", "start"):
        if leaves and comes:
            yield Relation(first, "migrate_from", then, "migrate_to", SEQUENCE)
        if comes:
            yield Relation(first, "start", then, "migrate_to", SEQUENCE | unless)
    elif comes and tasks in (("stop", "stop"), ("demote", "stop"), ("promote", "start")):
        yield from _before_migration(first, tasks[0], then, unless if tasks[0] == "stop" else 0)


def _before_migration(first: Item, task: str, then: Item, unless: int) -> Iterator[Relation]:
    yield Relation(first, task, then, "migrate_to", SEQUENCE | unless)
    if then.target and task != "promote":
        yield Relation(first, task, then, "migrate_from", SEQUENCE | unless)
