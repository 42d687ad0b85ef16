# SPDX-License-Identifier: LGPL-2.1-or-later
"""Actions that stand for what members or instances do; nobody carries them out."""

from synod.planner.core.order_flags import PULLS, TOLD
from synod.planner.core.working_set import Action, Item


def formal(item: Item, task: str, *, is_needed: bool, can_run: bool) -> Action:
    """Return the action of a collective that stands for those of its parts."""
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
    """Add the moment when all instances have been told that something is complete, if they are told."""
    if item.facts.notifies:
        heard = formal(item, complete.task + TOLD, is_needed=complete.is_needed, can_run=complete.can_run)
        item.draft.join(complete, heard, PULLS)
