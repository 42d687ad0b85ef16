# SPDX-License-Identifier: LGPL-2.1-or-later
"""What on-fail and shutdown-lock say as OnUnitFailure=, OnStopFailure= and OnNodeShutdown=.

A unit has one answer to all its failures: that of its monitors, of several the one that counts in Pacemaker,
or that of its start where nothing watches it. What other operations say beside that is lost.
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
    Handling.RESTART: Reaction.RECOVER, Handling.STOP: Reaction.STOP, Handling.IGNORE: Reaction.IGNORE,
    Handling.BLOCK: Reaction.IGNORE,
}  # fmt: skip
"""Nothing is done to a resource that is blocked, and nothing about a failure that is ignored."""
_GENERAL: Final = ("restart", "stop", "ignore", "nothing", "block")
"""Words that have a counterpart where they are the default of all operations."""

_WAIT_SEC_MAX: Final = 7 * 86400
"""The longest time of OnNodeShutdown=; beyond it is for ever."""


def keys(one: Configured, options: Options) -> Iterator[tuple[str, str]]:
    """Yield the keys that say otherwise than their defaults."""
    reaction = _REACTIONS.get(_about_failures(one, options), Reaction.RECOVER)
    if reaction is not Reaction.RECOVER:
        yield "OnUnitFailure", reaction
    if handling(one, options, "stop", 0, is_remote=False) is Handling.FENCE:
        yield "OnStopFailure", "fence"
    if options.tunables.locks and one.top.facts.kind is not Kind.CLONE:
        seconds = options.msec("shutdown-lock-limit") // 1000
        yield "OnNodeShutdown", f"wait:{seconds}" if 0 < seconds <= _WAIT_SEC_MAX else "wait"


def losses(one: Configured, options: Options) -> Iterator[tuple[Element, str]]:
    """Yield the operations whose on-fail has no counterpart, and what it is."""
    for operation in one.operations:
        word = operation.get("on-fail")
        if word and not _is_kept(one, options, operation):
            yield operation, word


def sources(one: Configured, options: Options) -> Iterator[Element]:
    """Yield the attributes that say so, beside those of the operations themselves."""
    for owner in (options.operation_defaults, *one.operations):
        is_general = owner is options.operation_defaults
        for pair in (pair for block in owner.all("meta_attributes") for pair in block.all("nvpair")):
            is_kept = pair.get("value") in _GENERAL if is_general else _is_kept(one, options, owner)
            if pair.get("name") == "on-fail" and is_kept:
                yield pair


def _is_kept(one: Configured, options: Options, operation: Element) -> bool:
    """Whether the keys say what is done when an operation fails."""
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
    """Whether an operation watches the resource, and not only a role that is a unit of its own here."""
    role = (operation.get("role") or "").casefold()
    return operation.get("name") == "monitor" and role not in ("master", "promoted")
