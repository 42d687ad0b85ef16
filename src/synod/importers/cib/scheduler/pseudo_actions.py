# SPDX-License-Identifier: LGPL-2.1-or-later
"""Pseudo-actions, which represent the actions of a collective's members in orders and are not executed."""

from synod.planner.core.order_flags import PULLS, TOLD
from synod.planner.core.working_set import Action, Item


def formal(item: Item, task: str, *, is_needed: bool, can_run: bool) -> Action:
    """Return a collective's pseudo-action for a task, creating it if necessary."""
    action = item.find(task)
    if action is None:
        action = Action(item, task, "", is_needed=is_needed)
        action.can_run = False
        item.enter(action)
    action.is_needed = action.is_needed or is_needed
    action.is_formal = True
    action.can_run = action.can_run or can_run
    return action


def told(item: Item, complete: Action) -> None:
    """Add the pseudo-action for notifying all instances of a completion, if notifications are enabled."""
    if item.facts.notifies:
        heard = formal(item, complete.task + TOLD, is_needed=complete.is_needed, can_run=complete.can_run)
        item.draft.join(complete, heard, PULLS)
