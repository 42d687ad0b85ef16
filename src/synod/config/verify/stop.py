# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks that an exclusive unit stops completely and in bounded time, and that it can fail.

Another node takes over only when the unit has stopped here, or has failed with no restart pending. Source:
systemd.kill(5), systemd.service(5), systemd.unit(5).
"""

from collections.abc import Iterator
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, format_span, parse_span
from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.verify.view import at_annotation, at_assignment
from synod.early.unit_names import split_name

SHIPPED_TEMPLATES: Final = ("synod-address@.service", "synod-ocf@.service", "synod-ocf-promoted@.service")
"""The annotated units that Synod ships."""

_STOP_KEYS: Final = ("TimeoutStopSec", "TimeoutSec")
_RESTARTING: Final = ("always", "on-failure")
"""The values of Restart= that restart a service after an error exit, and not only after a crash."""
_INTERVAL_KEYS: Final = ("StartLimitIntervalSec", "StartLimitInterval")
_STOP_DEFAULT: Final = Usec(90 * USEC_PER_SEC)
_RESTART_DEFAULT: Final = Usec(USEC_PER_SEC // 10)
_INTERVAL_DEFAULT: Final = Usec(10 * USEC_PER_SEC)
_BURST_DEFAULT: Final = 5
"""Defaults of systemd-system.conf(5)."""


def endings(unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Check the kill, stop timeout and restart settings of an exclusive unit."""
    section, left = split_name(unit.name).suffix.title(), "processes may outlive a stop of the unit"
    if unit.value(section, "KillMode") in ("process", "none"):
        yield at_assignment(unit, "kill-mode", section, "KillMode", left, hint="set it to mixed")
    if unit.last(section, "SendSIGKILL") and not unit.is_true(section, "SendSIGKILL"):
        message = "if a stop hangs, other nodes wait until the processes have exited"
        hint = "set it to yes if the service survives being killed"
        yield at_assignment(unit, "send-sigkill", section, "SendSIGKILL", message, hint=hint)
    if section == "Service" and unit.fragment is not None:
        yield from _stop_timeout(unit, annotation)
        yield from _restarts(unit)


def _stop_timeout(unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    found = unit.last("Service", *_STOP_KEYS)
    if found is None:
        if unit.value("Service", "Type") != "oneshot":
            message = "if a stop hangs, other nodes wait for DefaultTimeoutStopSec= (90s by default)"
            yield at_annotation(annotation, "no-stop-timeout", message, hint="add TimeoutStopSec=")
    elif _span(found[1].value, _STOP_DEFAULT) is None:
        message = "if a stop hangs, other nodes wait forever"
        yield at_assignment(unit, "endless-stop", "Service", found[1].key, message, hint="set a time span")


def slow_stop(unit: LoadedUnit, stop_usec: Usec) -> Iterator[Finding]:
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
    if span is None or span > stop_usec:
        seconds = stop_usec / USEC_PER_SEC
        message = f"without the quorum, this node kills the unit or resets itself after {seconds:.1f}s"
        hint = "if the stop can take longer, raise LeaseSec= in synod.conf(5) or add a fence device"
        yield at_assignment(unit, "slow-stop", "Service", found[1].key, message, hint=hint)


def _restarts(unit: LoadedUnit) -> Iterator[Finding]:
    """Report restarts that never reach the start limit, so that the unit never enters "failed"."""
    if unit.value("Service", "Restart") not in _RESTARTING:
        return
    delay = _span(unit.value("Service", "RestartSec"), _RESTART_DEFAULT, zero=Usec(0))
    interval = unit.last("Unit", *_INTERVAL_KEYS) or unit.last("Service", "StartLimitInterval")
    within = _span(interval[1].value if interval else "", _INTERVAL_DEFAULT, zero=Usec(0))
    burst = unit.value("Unit", "StartLimitBurst") or unit.value("Service", "StartLimitBurst")
    count = int(burst) if burst.isascii() and burst.isdecimal() else _BURST_DEFAULT
    if delay is None or within is None or (count and delay * count < within):
        return
    limit = f"the start limit ({count} in {format_span(within)})" if count and within else "a start limit"
    message = f"restarting every {format_span(delay)} never reaches {limit}, so no other node is ever tried"
    longer = Usec(max(2 * delay * (count or _BURST_DEFAULT), _INTERVAL_DEFAULT))
    hint = f"add StartLimitIntervalSec={format_span(longer)}"
    yield at_assignment(unit, "endless-restart", "Service", "Restart", message, hint=hint)


def _span(text: str, default: Usec, *, zero: Usec | None = None) -> Usec | None:
    """Parse a time span as systemd does, which uses the default if the text is invalid.

    Returns None for infinity. A span of 0 is returned as ``zero``, because it means infinity in some
    settings.
    """
    if text.strip() == "infinity":
        return None
    try:
        return parse_span(text) or zero
    except ValueError:
        return default
