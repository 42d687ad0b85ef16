# SPDX-License-Identifier: LGPL-2.1-or-later
"""How ``make faults-pair`` judges what it has seen."""

import pytest

from faults.pair.__main__ import schedule
from faults.pair.testbed import ROWS
from faults.pair.verdict import Change, Step, Trial, figures, problems
from synod.engine.status.pairs import DEVICES, PLAIN, TABLE, WITNESS, Fault, Setup

A, B = "node1", "node2"
SAME, RESTARTED, MOVED, DOWN = Change


def seen(setup: Setup, step: Step, during: Change, after: Change = SAME, **more: object) -> Trial:
    return Trial(setup=setup, step=step, during=during, after=after, **more)


@pytest.mark.parametrize(
    ("trial", "problem"),
    [
        (seen(DEVICES, Step(Fault.POWER, A, A), MOVED, crashed=RESTARTED), ""),
        (seen(DEVICES, Step(Fault.POWER, A, A), DOWN, confirmed=MOVED), "was down during the fault"),
        (seen(DEVICES, Step(Fault.POWER, A, A), MOVED, MOVED), "moved after the fault"),
        (seen(DEVICES, Step(Fault.POWER, A, A), MOVED, error="no reply"), "no reply"),
        (seen(PLAIN, Step(Fault.POWER, A, A), DOWN, confirmed=MOVED), ""),
        (seen(PLAIN, Step(Fault.POWER, A, A), DOWN, confirmed=DOWN), "was down after confirm-off"),
        (seen(PLAIN, Step(Fault.POWER, A, B), RESTARTED), "was restarted during the fault"),
        (seen(PLAIN, Step(Fault.POWER, A, B), SAME, crashed=DOWN), "was down after a crash"),
        (seen(DEVICES, Step(Fault.SPLIT, A, A), SAME, ended={B}), ""),
        (seen(DEVICES, Step(Fault.SPLIT, A, A), SAME), "node2 was not fenced"),
        (seen(DEVICES, Step(Fault.LINK, A, B, 6), SAME, ended={B}), ""),
        (seen(DEVICES, Step(Fault.LINK, A, B, 2), SAME, ended={B}), "node2 was switched off or reset"),
        (seen(DEVICES, Step(Fault.OUTAGE, A, B), SAME, ended={B}), "node2 was switched off or reset"),
        (seen(WITNESS, Step(Fault.LINK, A, A), MOVED, ended={A}), "node1 was switched off or reset"),
        (seen(WITNESS, Step(Fault.OUTAGE, A, A, 10), DOWN, RESTARTED), ""),
        (seen(WITNESS, Step(Fault.OUTAGE, A, A, 10), SAME, DOWN), "was down after the fault"),
        (seen(WITNESS, Step(Fault.OUTAGE, A, A, 2), SAME, RESTARTED), "was restarted after the fault"),
        (seen(WITNESS, Step(Fault.BLACKOUT, A, B), DOWN, RESTARTED), "was down during the fault"),
    ],
)
def test_each_difference_from_the_table_is_found(trial: Trial, problem: str) -> None:
    assert [text.removeprefix("the unit ") for text in problems(trial)] == [problem] * bool(problem)
    assert figures([trial])["unexpected"] == bool(problem)


def test_overlaps_and_the_loss_of_both_machines_have_their_own_figures() -> None:
    trials = [
        seen(DEVICES, Step(Fault.POWER, A, A), MOVED, overlaps=1),
        seen(DEVICES, Step(Fault.SPLIT, A, A), DOWN, ended={A, B}),
        seen(WITNESS, Step(Fault.POWER, A, B), DOWN, cut={B}, ended={A}),
    ]
    assert all(map(problems, trials))
    assert figures(trials) == {"trials": 3, "overlaps": 1, "both_off": 2, "unexpected": 2}


def test_the_run_plays_each_row_and_each_fault_of_the_active_and_of_the_idle_node() -> None:
    assert {row.setup.title for row in ROWS} == {setup.title for setup in TABLE}
    played = {(step.fault, step.victim == step.active) for step in schedule(list(Fault))}
    assert played == {(fault, is_active) for fault in Fault for is_active in (False, True)}
