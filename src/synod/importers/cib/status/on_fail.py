# SPDX-License-Identifier: LGPL-2.1-or-later
"""Determines the reaction to a failed operation, from its on-fail setting or from the defaults."""

from enum import IntEnum
from typing import Final

from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.options import Options
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.parse.rules import Scope, is_true, read_block


class Handling(IntEnum):
    """The reaction to a failure. After several failures the highest value applies."""

    IGNORE = 0
    DEMOTE = 1
    RESTART = 2
    RESET_REMOTE = 3
    RESTART_CONTAINER = 4
    BAN = 5
    BLOCK = 6
    STOP = 7
    STANDBY = 8
    FENCE = 9


_WORDS: Final = {
    "ignore": Handling.IGNORE,
    "nothing": Handling.IGNORE,
    "block": Handling.BLOCK,
    "fence": Handling.FENCE,
    "standby": Handling.STANDBY,
    "migrate": Handling.BAN,
    "stop": Handling.STOP,
    "restart": Handling.RESTART,
    "demote": Handling.DEMOTE,
}


def find_operation(one: Configured, task: str, interval: int) -> Element | None:
    """Return the configured op element for a task and an interval in milliseconds, even if disabled."""
    for name in (task, "migrate") if task.startswith("migrate_") else (task,):
        for operation in one.operations:
            if operation.get("name") == name and read_msec(operation.get("interval")) == interval:
                return operation
    return None


def operation_meta(one: Configured, options: Options, task: str, interval: int) -> dict[str, str]:
    """Return the meta attributes of an operation, completed by the operation defaults."""
    operation = find_operation(one, task, interval)
    scope = Scope(now=options.now, agent=one.agent, operation=task, interval_msec=interval)
    meta: dict[str, str] = {}
    if operation is not None:
        read_block(operation, "meta_attributes", scope, meta)
        meta |= operation.attributes
    if task == "monitor" and not interval and "timeout" not in meta:
        monitors = [other for other in one.operations if _is_recurring_monitor(other)]
        often = min(monitors, key=lambda other: read_msec(other.get("interval")), default=None)
        timeout = often.get("timeout") if often is not None else None
        if timeout is not None:
            meta["timeout"] = timeout
    return read_block(options.operation_defaults, "meta_attributes", scope, meta)


def handling(one: Configured, options: Options, task: str, interval: int, *, is_remote: bool) -> Handling:
    """Return the reaction to a failed operation; ``is_remote`` marks a remote node's connection."""
    facts, fences = one.facts, options.tunables.fences
    word = _valid(one, task, interval, operation_meta(one, options, task, interval).get("on-fail"))
    resets = is_remote and task != "start" and not (task == "monitor" and not interval)
    if word == "restart-container" and facts.launcher:
        return Handling.RESTART_CONTAINER
    if word in _WORDS and (facts.is_managed or not resets):
        found = _WORDS[word]
        return Handling.STOP if found is Handling.FENCE and not fences else found
    if facts.launcher:
        return Handling.RESTART_CONTAINER
    if resets:
        return Handling.RESET_REMOTE if facts.is_managed else Handling.STOP
    if task == "stop":
        return Handling.FENCE if fences else Handling.BLOCK
    return Handling.RESTART


def _valid(one: Configured, task: str, interval: int, word: str | None) -> str:
    """Return the on-fail value in lower case, or "" if it is not allowed for this operation.

    A demote without a value inherits the value of the promoted role's monitor.
    """
    word = (word or "").casefold()
    if task == "stop" and word in ("standby", "demote", "stop"):
        return ""
    if task == "demote" and not word:
        words = [other.get("on-fail") or "" for other in one.operations if _watches_promoted(other)]
        word = next((other for other in reversed(words) if other not in ("", "demote")), "").casefold()
    if word == "demote" and task != "promote":
        operation = find_operation(one, task, interval)
        return word if operation is not None and _watches_promoted(operation) else ""
    return word


def _is_recurring_monitor(operation: Element) -> bool:
    is_on = is_true(operation.get("enabled"), default=True)
    return operation.get("name") == "monitor" and read_msec(operation.get("interval")) > 0 and is_on


def _watches_promoted(operation: Element) -> bool:
    return _is_recurring_monitor(operation) and (operation.get("role") or "").casefold() in (
        "master",
        "promoted",
    )
