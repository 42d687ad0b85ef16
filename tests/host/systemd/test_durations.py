# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.host.systemd.durations: start and stop times, estimated from the last run or from the timeouts."""

import pytest

from synod.base.usec import Usec
from synod.host.systemd.durations import durations
from synod.planner.whatif.downtime import Span

COMMAND = ("/bin/true", ["/bin/true"], False, 0, 0, 0, 0, 0, 0, 0)
SERVICE = {
    "TimeoutStartUSec": 90,
    "TimeoutStopUSec": 30,
    "ExecStart": [COMMAND],
    "ExecStop": [],
    "NRestarts": 0,
    "InactiveExitTimestampMonotonic": 500,
    "ActiveEnterTimestampMonotonic": 512,
    "ActiveExitTimestampMonotonic": 400,
    "InactiveEnterTimestampMonotonic": 403,
}


def spans(**changes: object) -> list[tuple[int, bool] | None]:
    times = durations(SERVICE | changes)
    return [(one.usec, one.is_measured) if one is not None else None for one in (times.stop, times.start)]


def test_it_takes_as_long_as_the_last_time() -> None:
    assert spans() == [(3, True), (12, True)]


@pytest.mark.parametrize(
    ("changes", "stop", "start"),
    [
        ({"InactiveExitTimestampMonotonic": 520}, (3, True), (90, False)),  # it is starting
        ({"ActiveExitTimestampMonotonic": 0, "InactiveEnterTimestampMonotonic": 0}, (30, False), (12, True)),
        ({"ActiveExitTimestampMonotonic": 600}, (30, False), (12, True)),  # it is stopping
        ({"NRestarts": 1}, (30, False), (90, False)),
        ({"NRestarts": 1, "ExecStartPre": [COMMAND], "ExecStop": [COMMAND]}, (60, False), (180, False)),
        ({"NRestarts": 1, "TimeoutStartUSec": 2**64 - 1}, (30, False), None),
    ],
)
def test_what_is_not_known_takes_no_longer_than_allowed(
    changes: dict[str, object], stop: tuple[int, bool], start: tuple[int, bool] | None
) -> None:
    assert spans(**changes) == [stop, start]


def test_a_target_takes_no_time_and_a_mount_has_one_timeout() -> None:
    assert durations({}).start == Span(usec=Usec(0), is_measured=True)
    assert durations({"TimeoutUSec": 7}).stop == Span(usec=Usec(7), is_measured=False)
