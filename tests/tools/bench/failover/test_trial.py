# SPDX-License-Identifier: LGPL-2.1-or-later
"""When bench-failover kills a process within the monitor interval, and how it measures a start."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bench.failover.trial import last_start, next_phase
from harness.witness.copies import Step
from synod.base.errors import SynodError


@pytest.mark.parametrize(
    ("elapsed", "phase", "delay"), [(0.0, 1.0, 1.0), (2.0, 5.0, 3.0), (9.5, 1.0, 1.5), (25.0, 5.0, 0.0)]
)
def test_the_next_phase_is_taken(elapsed, phase, delay):
    assert next_phase([5.0, 1.0], elapsed, 10.0) == (phase, pytest.approx(delay))


@given(st.lists(st.floats(0, 9.99), min_size=1, max_size=5), st.floats(0, 100))
def test_it_is_waited_for_less_than_a_cycle(phases, elapsed):
    phase, delay = next_phase(phases, elapsed, 10.0)
    assert phase in phases
    assert 0 <= delay <= 10.0
    assert ((elapsed + delay - phase) % 10.0) == pytest.approx(0, abs=1e-6) or (
        (elapsed + delay - phase) % 10.0 == pytest.approx(10.0, abs=1e-6)
    )


def test_the_latest_start_counts_once_it_is_over():
    steps = [(1, Step.STARTING), (900_000, Step.ACTIVE), (5_000_000, Step.STARTING)]
    events = [SimpleNamespace(usec=usec, step=step) for usec, step in steps]
    system = SimpleNamespace(name="synod", begin=0, cluster=SimpleNamespace(events=lambda *_: events))
    with pytest.raises(SynodError, match="how long"):
        last_start(system, "address.service")
    events.append(SimpleNamespace(usec=5_060_000, step=Step.ACTIVE))
    assert last_start(system, "address.service") == 0.06
