# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates on-fail and shutdown-lock to OnUnitFailure=, OnStopFailure= and OnNodeShutdown=.

A unit has a single reaction to all failures. It is taken from the resource's recurring monitors, using
Pacemaker's precedence if they differ, or from the start operation if there is no such monitor. Differing
values of other operations are reported as dropped.
"""

from collections.abc import Iterator
from typing import Final

from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.options import Options
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.status.on_fail import Handling, handling
from synod.model.spec import Reaction
from synod.planner.core.facts import Kind

_REACTIONS: Final = {
    Handling.RESTART: Reaction.RECOVER,
    Handling.STOP: Reaction.STOP,
    Handling.IGNORE: Reaction.IGNORE,
    Handling.BLOCK: Reaction.IGNORE,
}
"""Both block and ignore become ignore, because in both cases Pacemaker attempts no recovery."""
_GENERAL: Final = ("restart", "stop", "ignore", "nothing", "block")
"""The on-fail values that can be translated when they are set in the operation defaults."""

_WAIT_SEC_MAX: Final = 7 * 86400
"""The longest time that OnNodeShutdown= accepts. A longer limit becomes an unlimited wait."""


def keys(one: Configured, options: Options) -> Iterator[tuple[str, str]]:
    """Yield the keys and values that differ from Synod's defaults."""
    reaction = _REACTIONS.get(_about_failures(one, options), Reaction.RECOVER)
    if reaction is not Reaction.RECOVER:
        yield "OnUnitFailure", reaction
    if handling(one, options, "stop", 0, is_remote=False) is Handling.FENCE:
        yield "OnStopFailure", "fence"
    if options.tunables.locks and one.top.facts.kind is not Kind.CLONE:
        seconds = options.msec("shutdown-lock-limit") // 1000
        yield "OnNodeShutdown", f"wait:{seconds}" if 0 < seconds <= _WAIT_SEC_MAX else "wait"


def losses(one: Configured, options: Options) -> Iterator[tuple[Element, str]]:
    """Yield the operations whose on-fail cannot be translated, each with its value."""
    for operation in one.operations:
        word = operation.get("on-fail")
        if word and not _is_kept(one, options, operation):
            yield operation, word


def is_fencing_monitor(one: Configured, options: Options, operation: Element) -> bool:
    """Whether an operation is a monitor whose failure fences the node."""
    interval = read_msec(operation.get("interval"))
    return (
        _watches(operation)
        and handling(one, options, "monitor", interval, is_remote=False) is Handling.FENCE
    )


def sources(one: Configured, options: Options) -> Iterator[Element]:
    """Yield the on-fail nvpair elements that were translated, in operations and their defaults."""
    for owner in (options.operation_defaults, *one.operations):
        is_general = owner is options.operation_defaults
        for pair in (pair for block in owner.all("meta_attributes") for pair in block.all("nvpair")):
            is_kept = pair.get("value") in _GENERAL if is_general else _is_kept(one, options, owner)
            if pair.get("name") == "on-fail" and is_kept:
                yield pair


def _is_kept(one: Configured, options: Options, operation: Element) -> bool:
    """Whether the generated keys preserve the reaction to a failure of this operation."""
    task, common = operation.get("name"), _about_failures(one, options)
    found = handling(one, options, task or "", read_msec(operation.get("interval")), is_remote=False)
    if task == "stop":
        return found in (Handling.FENCE, Handling.BLOCK)
    return task in ("monitor", "start") and found is common and common in _REACTIONS


def _about_failures(one: Configured, options: Options) -> Handling:
    watched = [
        handling(one, options, "monitor", interval, is_remote=False)
        for interval in (read_msec(each.get("interval")) for each in one.operations if _watches(each))
        if interval > 0
    ]
    return max(watched, default=handling(one, options, "start", 0, is_remote=False))


def _watches(operation: Element) -> bool:
    """Whether an operation is a monitor, except for the promoted role, which is a separate unit."""
    role = (operation.get("role") or "").casefold()
    return operation.get("name") == "monitor" and role not in ("master", "promoted")
