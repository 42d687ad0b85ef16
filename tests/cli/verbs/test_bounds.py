# SPDX-License-Identifier: LGPL-2.1-or-later
"""The column REASON of synodctl bounds."""

import pytest

from synod.api.replies import UnitBounds
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

ROW = {
    "unit": "db.service",
    "lease_of_leader_usec": None,
    "pause_usec": 0,
    "outage_usec": None,
    "slowest": "b",
    "hardware_wait_usec": 48_000_000,
    "why_never": "no quorum",
}


@pytest.mark.parametrize(
    ("bound", "reason"),
    [(80_000_000, "includes 48s for the hardware watchdog of b; no quorum"), (None, "no quorum")],
)
def test_a_wait_is_named_if_a_printed_time_includes_it(
    agent: ScriptedAgent, synodctl: Synodctl, bound: int | None, reason: str
) -> None:
    agent.answers(final(data=complete(list[UnitBounds], [ROW | {"lease_usec": bound}])))
    assert synodctl("bounds", "--no-legend").out.partition(" any ")[2].strip() == reason
