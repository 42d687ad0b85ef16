# SPDX-License-Identifier: LGPL-2.1-or-later
"""Both simulators shrink a failing fuzz run to a short run that still fails. The tests use mutations."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from simtest import fuzz
from simtest.core.schedules import choose, endure, name_fuzz_run, parse_numbers
from simtest.log import fuzz as log
from synod.engine.dependencies.stop_cause import StopCause, StopCauses
from synod.engine.jobs.intents import Intents
from synod.log.protocol.dedup import EffectiveRequests


@given(st.sets(st.integers(0, 200)))
def test_numbers_are_read_as_they_are_written(numbers: set[int]) -> None:
    command = name_fuzz_run("simtest", 7, sorted(numbers))
    assert parse_numbers(command.split()[-1]) == tuple(sorted(numbers))


def test_who_is_left_out_takes_its_time() -> None:
    faults = log.make_fuzz_run(1).faults[:5]
    waits = [wait for wait, _ in choose(faults, [1, 4])]
    assert waits == [sum(fault.after_usec for fault in part) for part in (faults[:2], faults[2:])]
    assert [fault for _, fault in choose(faults, None)] == faults


def numbers_in(error: pytest.ExceptionInfo[AssertionError], module: str) -> tuple[int, ...]:
    found = re.search(rf"python -B -m {re.escape(module)} \d+ (\S+)$", error.value.__notes__[0])
    assert found is not None, error.value.__notes__
    return parse_numbers(found[1])


def test_a_fuzz_run_over_a_broken_log_is_shrunk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(EffectiveRequests, "take", lambda self, req: False)
    with pytest.raises(AssertionError) as whole:
        log.play(log.make_fuzz_run(1))
    with pytest.raises(AssertionError) as short:
        endure(log.make_fuzz_run, log.play, 1)
    numbers = numbers_in(short, "simtest.log")
    assert len(numbers) < 10
    with pytest.raises(AssertionError) as again:
        log.play(log.make_fuzz_run(1, numbers))
    assert str(again.value) == str(short.value)
    assert str(again.value).partition(":")[0] == str(whole.value).partition(":")[0]


@pytest.mark.sweep(keep=0)
def test_a_fuzz_run_over_broken_machines_is_shrunk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Intents, "may_request_stop", lambda self, unit: True)
    monkeypatch.setattr(StopCauses, "at_arrival", lambda self, request: StopCause.USER)
    small = (seed for seed in range(200) if len(fuzz.make_fuzz_run(seed).world.machines) <= 3)
    seed = next(filter(fails, small))
    with pytest.raises(AssertionError, match=r"^desired state: unrequested stop") as short:
        endure(fuzz.make_fuzz_run, fuzz.play, seed, tries=40)
    assert len(numbers_in(short, "simtest")) < len(fuzz.make_fuzz_run(seed).faults) / 2


def fails(seed: int) -> bool:
    try:
        fuzz.play(fuzz.make_fuzz_run(seed))
    except AssertionError as error:
        return str(error).startswith("desired state: unrequested stop")
    return False
