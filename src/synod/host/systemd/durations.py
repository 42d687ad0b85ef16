# SPDX-License-Identifier: LGPL-2.1-or-later
"""Estimates how long a unit takes to stop and to start here, from PID 1's time stamps of its last run.

Without time stamps, the unit's timeouts give an upper bound. PID 1 applies the timeout to each command of a
service, and once more to the processes after the stop signal. Source: org.freedesktop.systemd1(5), "Unit
Objects" and "Service Unit Objects".
"""

from collections.abc import Mapping
from typing import Any, Final

from synod.base.usec import Usec
from synod.planner.whatif.downtime import Span, Times

_INFINITY: Final = 2**64 - 1
_STARTING: Final = ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost")
_STOPPING: Final = ("ExecStop", "ExecStopPost")


def durations(properties: Mapping[str, Any]) -> Times:
    """Compute the durations from a unit's properties.

    After an automatic restart the time stamps describe a crash rather than a stop, so they are not used.
    """
    is_telling = not properties.get("NRestarts", 0)
    start = _between(properties, "InactiveExit", "ActiveEnter") if is_telling else None
    stop = _between(properties, "ActiveExit", "InactiveEnter") if is_telling else None
    return Times(
        stop=stop or _at_most(timeout(properties, is_stop=True)),
        start=start or _at_most(timeout(properties, is_stop=False)),
    )


def _between(properties: Mapping[str, Any], begin: str, end: str) -> Span | None:
    """Return the time between two state changes; None unless both happened, in this order."""
    first, last = (properties.get(f"{name}TimestampMonotonic", 0) for name in (begin, end))
    return Span(usec=Usec(last - first), is_measured=True) if 0 < first <= last else None


def _at_most(limit: Usec | None) -> Span | None:
    return None if limit is None else Span(usec=limit, is_measured=not limit)


def timeout(properties: Mapping[str, Any], *, is_stop: bool) -> Usec | None:
    """Return the sum of the timeouts of a unit's start or stop, or None if it is infinite.

    Mounts, sockets and swaps have a single timeout for start and stop. A unit type without a timeout takes
    no time.
    """
    times = 1 + _count(properties, _STOPPING) if is_stop else max(1, _count(properties, _STARTING))
    limit = properties.get(
        "TimeoutStopUSec" if is_stop else "TimeoutStartUSec", properties.get("TimeoutUSec", 0)
    )
    return Usec(limit * times) if limit * times < _INFINITY else None


def start_limit(properties: Mapping[str, Any]) -> Usec | None:
    """Return a unit's TimeoutStartSec=, or None if it has none or that is infinite."""
    return (
        timeout({key: properties[key] for key in properties if key not in _STARTING}, is_stop=False) or None
    )


def _count(properties: Mapping[str, Any], names: tuple[str, ...]) -> int:
    return sum(len(properties.get(name, ())) for name in names)
