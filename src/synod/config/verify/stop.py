# SPDX-License-Identifier: LGPL-2.1-or-later
"""How an exclusive unit ends: whether all of it does, how long that may take, and whether it ever fails.

Another node takes over when the unit has ended here, or has failed here for good. Source: systemd.kill(5),
systemd.service(5), systemd.unit(5).
"""

from collections.abc import Iterator
from typing import Final

from synod.base.usec import USEC_PER_SEC, Usec, format_span, parse_span
from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.load import LoadedUnit
from synod.config.specifiers import split_name
from synod.config.verify.view import at_annotation, at_assignment

_STOP_KEYS: Final = ("TimeoutStopSec", "TimeoutSec")
_RESTARTING: Final = ("always", "on-failure")
"""Those that restart a service that ends with an error; the others restart after crashes only."""
_INTERVAL_KEYS: Final = ("StartLimitIntervalSec", "StartLimitInterval")
_STOP_DEFAULT: Final = Usec(90 * USEC_PER_SEC)
_RESTART_DEFAULT: Final = Usec(USEC_PER_SEC // 10)
_INTERVAL_DEFAULT: Final = Usec(10 * USEC_PER_SEC)
_BURST_DEFAULT: Final = 5
"""Defaults of systemd-system.conf(5)."""


def endings(unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Yield what is wrong with the end of an exclusive unit."""
    section, left = split_name(unit.name).suffix.title(), "processes may outlive a stop of the unit"
    if unit.value(section, "KillMode") in ("process", "none"):
        yield at_assignment(unit, "kill-mode", section, "KillMode", left, hint="set it to mixed")
    if unit.last(section, "SendSIGKILL") and not unit.is_true(section, "SendSIGKILL"):
        yield at_assignment(unit, "send-sigkill", section, "SendSIGKILL", left, hint="set it to yes")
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


def _restarts(unit: LoadedUnit) -> Iterator[Finding]:
    """Restarts that never reach the start limit, so that the unit does not end in "failed"."""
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
    """Read a span as systemd does, which keeps the default for what it does not understand.

    None is infinity, which some settings write as 0.
    """
    if text.strip() == "infinity":
        return None
    try:
        return parse_span(text) or zero
    except ValueError:
        return default
