# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that an exclusive unit stops completely and in bounded time.

Another node takes over only when the unit has stopped here. Source: systemd.kill(5), systemd.service(5).
"""

from collections.abc import Callable, Iterator
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, parse_span
from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.reach import fold
from synod.config.verify.view import View, at_annotation, at_assignment, eligible
from synod.early.unit_names import split_name
from synod.model.spec import keys_of
from synod.model.spec_keys import Trait

SHIPPED_TEMPLATES: Final = ("synod-address@.service", "synod-ocf@.service", "synod-ocf-promoted@.service")
"""The annotated units that Synod ships."""

_STOPPED_BY: Final = (*keys_of(Trait.NEED), "RequiresAny", "PartOf", "StopPropagatedFrom", "ColocateWith")
_STOP_KEYS: Final = ("TimeoutStopSec", "TimeoutSec")
_STOP_DEFAULT: Final = Usec(90 * USEC_PER_SEC)
"""DefaultTimeoutStopSec= of systemd-system.conf(5)."""


def endings(unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Check the kill and stop timeout settings of an exclusive unit."""
    section, left = split_name(unit.name).suffix.title(), "processes may outlive a stop of the unit"
    if unit.value(section, "KillMode") in ("process", "none"):
        yield at_assignment(unit, "kill-mode", section, "KillMode", left, hint="set it to mixed")
    if unit.last(section, "SendSIGKILL") and not unit.is_true(section, "SendSIGKILL"):
        message = "if a stop hangs, other nodes wait until the processes have exited"
        hint = "set it to yes if the service survives being killed"
        yield at_assignment(unit, "send-sigkill", section, "SendSIGKILL", message, hint=hint)
    if section == "Service" and unit.fragment is not None:
        yield from _stop_timeout(unit, annotation)


def _stop_timeout(unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    found = unit.last("Service", *_STOP_KEYS)
    if found is None:
        if unit.value("Service", "Type") != "oneshot":
            # This is so common that a warning would teach users to ignore the linter.
            message = "if a stop hangs, other nodes wait for DefaultTimeoutStopSec= (90s by default)"
            yield at_annotation(annotation, "no-stop-timeout", message, hint="add TimeoutStopSec=")
    elif _span(found[1].value, _STOP_DEFAULT) is None:
        message = "if a stop hangs, other nodes wait forever"
        yield at_assignment(unit, "endless-stop", "Service", found[1].key, message, hint="set a time span")


def slow_stop(view: View, unit: LoadedUnit, stop_usec: Usec) -> Iterator[Finding]:
    """Report an exclusive service that allows its stop more than the ``stop_usec`` that the lease leaves.

    Only a timeout in the unit's own files says something about the service, so the default is not reported.
    """
    spec = unit.annotation.spec if unit.annotation is not None else None
    found = unit.last("Service", *_STOP_KEYS)
    if spec is None or not spec.is_exclusive or found is None or not found[1].value:
        return
    if found[0].path.rpartition("/")[2] in SHIPPED_TEMPLATES:
        return  # their timeouts are defaults too
    span = _span(found[1].value, _STOP_DEFAULT)
    if (span is None or span > stop_usec) and not view.once(_anchors)(unit.name):
        seconds = stop_usec / USEC_PER_SEC
        message = (
            "if another node could take over, a node without the quorum kills the unit or resets itself "
            f"after {seconds:.1f}s"
        )
        hint = "if the stop can take longer, raise LeaseSec= in synod.conf(5), or use FenceProof=device"
        yield at_assignment(unit, "slow-stop", "Service", found[1].key, message, hint=hint)


def _anchors(view: View) -> Callable[[str], frozenset[str]]:
    """Return a function for the nodes on which the annotations show a unit to run without a lease, if any.

    Source: docs/safety.md, 3.22.
    """

    def allowed(name: str) -> tuple[str, ...]:
        spec = view.spec(name)
        return tuple(sorted(eligible(spec) or ())) if spec is not None else ()

    def shorter(*lists: tuple[str, ...]) -> tuple[str, ...]:
        return min(filter(None, lists), key=lambda nodes: (len(nodes), nodes), default=())

    narrowest = fold(view, ("ColocateWith",), allowed, shorter)

    def own(name: str) -> frozenset[str]:
        spec, nodes = view.spec(name), narrowest(name)
        if spec is None or spec.stops_without_quorum or spec.tickets or spec.absent_tickets:
            return frozenset()
        is_awaited = spec.conflicts or view.dependents(name, ("Conflicts", "PropagatesStopTo"))
        return frozenset(() if is_awaited or len(nodes) > (spec.instances or 0) else nodes)

    return fold(view, _STOPPED_BY, own, lambda one, other: one if one == other else frozenset())


def _span(text: str, default: Usec) -> Usec | None:
    """Parse a time span as systemd does, which uses the default if the text is invalid.

    Returns None for infinity, and for 0, which also turns a timeout off.
    """
    if text.strip() == "infinity":
        return None
    try:
        return parse_span(text) or None
    except ValueError:
        return default
