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
        stop=stop or _at_most(properties, "TimeoutStopUSec", 1 + _count(properties, _STOPPING)),
        start=start or _at_most(properties, "TimeoutStartUSec", max(1, _count(properties, _STARTING))),
    )


def _between(properties: Mapping[str, Any], begin: str, end: str) -> Span | None:
    """Return the time between two state changes; None unless both happened, in this order."""
    first, last = (properties.get(f"{name}TimestampMonotonic", 0) for name in (begin, end))
    return Span(usec=Usec(last - first), is_measured=True) if 0 < first <= last else None


def _at_most(properties: Mapping[str, Any], name: str, times: int) -> Span | None:
    """Return ``times`` the timeout, or None if it is infinite.

    Mounts, sockets and swaps have a single timeout for start and stop. A unit type without a timeout takes
    no time.
    """
    limit = properties.get(name, properties.get("TimeoutUSec", 0))
    return Span(usec=Usec(limit * times), is_measured=not limit) if limit != _INFINITY else None


def _count(properties: Mapping[str, Any], names: tuple[str, ...]) -> int:
    return sum(len(properties.get(name, ())) for name in names)
