# SPDX-License-Identifier: LGPL-2.1-or-later
"""How long a unit takes to stop and to start on this host, from what PID 1 remembers of the last time.

Where that is nothing, its timeouts say how long it takes at most: PID 1 gives each command of a service so
much time, and as much again for the processes to end after the signal. Source: org.freedesktop.systemd1(5),
"Unit Objects" and "Service Unit Objects".
"""

from collections.abc import Mapping
from typing import Any, Final

from synod.base.usec import Usec
from synod.planner.whatif.downtime import Span, Times

_INFINITY: Final = 2**64 - 1
_STARTING: Final = ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost")
_STOPPING: Final = ("ExecStop", "ExecStopPost")


def durations(properties: Mapping[str, Any]) -> Times:
    """Read the properties of a unit object; after automatic restarts they tell of a crash, not of a stop."""
    is_telling = not properties.get("NRestarts", 0)
    start = _between(properties, "InactiveExit", "ActiveEnter") if is_telling else None
    stop = _between(properties, "ActiveExit", "InactiveEnter") if is_telling else None
    return Times(
        stop=stop or _at_most(properties, "TimeoutStopUSec", 1 + _count(properties, _STOPPING)),
        start=start or _at_most(properties, "TimeoutStartUSec", max(1, _count(properties, _STARTING))),
    )


def _between(properties: Mapping[str, Any], begin: str, end: str) -> Span | None:
    """Return the time between two changes of state; None unless both have been, in this order."""
    first, last = (properties.get(f"{name}TimestampMonotonic", 0) for name in (begin, end))
    return Span(usec=Usec(last - first), is_measured=True) if 0 < first <= last else None


def _at_most(properties: Mapping[str, Any], name: str, times: int) -> Span | None:
    """Return a limit; mounts, sockets and swaps have one for both ways, and what has none takes no time."""
    limit = properties.get(name, properties.get("TimeoutUSec", 0))
    return Span(usec=Usec(limit * times), is_measured=not limit) if limit != _INFINITY else None


def _count(properties: Mapping[str, Any], names: tuple[str, ...]) -> int:
    return sum(len(properties.get(name, ())) for name in names)
