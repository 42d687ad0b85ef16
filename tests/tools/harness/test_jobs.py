# SPDX-License-Identifier: LGPL-2.1-or-later
"""The overhead of a move, as computed from the journals."""

import pytest

from harness.jobs import jobs, waits
from synod.base.errors import SynodError
from synod.host.unit_messages import STARTED, STARTING, STOPPED, STOPPING


def entries(unit: str, *seconds: int) -> list[dict[str, str]]:
    steps = zip((STOPPING, STOPPED, STARTING, STARTED), seconds, strict=False)
    return [{"UNIT": unit, "MESSAGE_ID": step, "__REALTIME_TIMESTAMP": f"{at}000000"} for step, at in steps]


def test_only_the_time_between_the_jobs_counts() -> None:
    found = jobs(entries("a", 12, 20, 23, 30) + entries("b", 2, 10, 34, 40), "ab", 1_000_000)
    assert waits(found, 1_000_000) == {"stop b": 1, "stop a": 2, "start a": 3, "start b": 4}


@pytest.mark.parametrize("times", [(2, 13, 34, 40), (2, 10, 34)], ids=["overlap", "missing"])
def test_a_move_that_is_out_of_order_or_incomplete_has_no_figure(times: tuple[int, ...]) -> None:
    with pytest.raises(SynodError, match="at its place"):
        jobs(entries("a", 12, 20, 23, 30) + entries("b", *times), "ab", 1_000_000)
