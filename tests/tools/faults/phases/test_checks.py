# SPDX-License-Identifier: LGPL-2.1-or-later
"""The expected outcomes in the matrix of phases and faults, and the violations that its checks report."""

import json
import re
from dataclasses import replace

import pytest

import faults.phases
from faults.phases import record
from faults.phases.cells import (
    AID,
    ALL,
    BOUND,
    DB,
    DEPENDENT,
    FAULTS,
    OTHER,
    PHASES,
    PROVIDER,
    RUNNING,
    SLACK_SEC,
    START_SEC,
    STOPPING,
    WAITING,
    WEB,
    expected,
    unit_files,
)
from faults.phases.checks import DOWN, STARTING, UP, Answer, Outcome, Step, complaints, disorder, stall_sec
from tests.paths import TESTS

BY_NAME = {fault.name: fault for fault in FAULTS}
LIMIT = START_SEC + SLACK_SEC
KILL, POWER, CUT = (BY_NAME[name] for name in ("kill-provider", "power-provider", "cut-both"))
GOOD = Outcome(
    answers=(
        Answer(node=DEPENDENT, status=0, took_sec=4.0),
        Answer(node=OTHER, status=0, took_sec=4.5),
    ),
    meanwhile=ALL,
    after=ALL,
    restarted=(),
    stopped=(),
    revived=ALL,
    left=(),
    injected_at=0.0,
    steps=(),
)


def steps(text: str) -> list[Step]:
    """Read ``ROLE STATE`` words in order of time."""
    words = [part.split() for part in text.split(", ")]
    return [Step(when=when, role=role, state=state) for when, (role, state) in enumerate(words)]


def test_who_is_lost() -> None:
    lost = {name: fault.loses for name, fault in BY_NAME.items()}
    assert {name for name, node in lost.items() if node == PROVIDER} == {
        "power-provider",
        "alone-provider",
        "power-provider-leads",
    }
    assert lost["alone-dependent"] == lost["power-dependent"] == DEPENDENT
    assert lost["cut-both"] == lost["cut-there"] == lost["kill-all"] == ""


def test_what_runs_while_a_node_is_lost() -> None:
    assert expected(RUNNING, POWER).runs == (WEB,)
    assert expected(RUNNING, BY_NAME["alone-dependent"]).runs == (DB, AID)
    assert expected(RUNNING, CUT).runs == ALL
    assert all(expected(phase, fault).rule for phase in PHASES for fault in FAULTS)


def test_every_phase_has_units_of_its_own() -> None:
    files = unit_files()
    assert len(files) == len(PHASES) * len(ALL)
    assert "Requires=waiting-db.service\n" in files["waiting-web.service"]
    assert "BindsTo=waiting-db.service\n" in files["waiting-bound.service"]


def test_what_others_fail_at_is_in_the_matrix_or_in_a_test() -> None:
    text, folder = faults.phases.__doc__ or "", TESTS / "nodes"
    cells, tests = re.findall(r"([a-z]+) x ([a-z-]+)", text), re.findall(r"(\w+/test_\w+)::(test_\w+)", text)
    assert len(cells) >= 8
    assert len(tests) >= 4
    assert {phase for phase, _ in cells} <= {phase.name for phase in PHASES}
    assert {fault for _, fault in cells} <= {*BY_NAME}
    for module, name in tests:
        assert f"def {name}(" in (folder / f"{module}.py").read_text(encoding="utf-8")


def test_nothing_is_wrong_with_what_is_as_it_should_be() -> None:
    assert complaints(WAITING, KILL, GOOD) == []


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"answers": (Answer(node=OTHER, status=1, took_sec=1.0),)}, "node3 was answered 1"),
        ({"answers": (Answer(node=OTHER, status=0, took_sec=LIMIT + 0.1),)}, "node3 had no answer within"),
        ({"answers": (Answer(node=OTHER, status=None, took_sec=1.0),)}, "node3 had no answer within"),
        ({"meanwhile": (DB, AID)}, "aid, db ran meanwhile, not aid, bound, db, web"),
        ({"after": ()}, "nothing ran afterwards"),
        ({"stopped": (WEB,)}, "web has the desired state stopped, not nothing"),
        ({"revived": (DB,)}, "db ran once db was started again"),
        ({"left": ("node2: synod-gate@x is activating",)}, "left behind: node2: synod-gate@x is activating"),
        ({"steps": tuple(steps("web up"))}, "web started while db was down"),
    ],
)
def test_what_is_wrong_is_said(change: dict[str, object], text: str) -> None:
    (found,) = complaints(WAITING, KILL, replace(GOOD, **change))  # type: ignore[arg-type]
    assert found.startswith(text)


def test_who_has_lost_power_owes_no_answer() -> None:
    refused = replace(GOOD, answers=(Answer(node=OTHER, status=1, took_sec=15.0),), meanwhile=())
    assert complaints(WAITING, POWER, refused) == []
    gone = Answer(node=PROVIDER, status=None, took_sec=60.0)
    stopped = replace(GOOD, answers=(gone,), meanwhile=(), after=(AID,), stopped=(DB,))
    assert complaints(STOPPING, POWER, stopped) == []


def test_what_runs_all_the_time_is_not_restarted() -> None:
    again = replace(GOOD, answers=(), restarted=(BOUND,))
    assert complaints(RUNNING, KILL, again) == ["bound did not run all the time"]


def test_a_bound_unit_does_not_outlive_its_provider() -> None:
    lost = replace(GOOD, answers=(), meanwhile=(WEB,))
    late = [Step(when=0.0, role=DB, state=DOWN), Step(when=8.1, role=BOUND, state=DOWN)]
    for steps in ((), late):
        (found,) = complaints(RUNNING, POWER, replace(lost, steps=tuple(steps)))
        assert found == "bound ran on for more than 8 s without db"
    assert complaints(RUNNING, POWER, replace(lost, injected_at=0.2, steps=tuple(late))) == []


@pytest.mark.parametrize(
    ("text", "is_up", "wrong"),
    [
        ("db starting, db up, web starting, web up, bound up", False, []),
        ("db starting, web up, db up", False, ["web started while db was starting"]),
        ("web stopping, bound stopping, web down, bound down, db stopping, db down", True, []),
        ("web stopping, bound stopping, bound down, db stopping", True, ["db stopped before web"]),
        ("db down, web down, db up, web up", True, []),
        ("db down, bound down, bound up", True, ["bound started while db was down"]),
    ],
)
def test_the_order(text: str, is_up: bool, wrong: list[str]) -> None:
    assert disorder(steps(text), is_up=is_up) == wrong


def test_a_stop_past_who_cannot_be_reached() -> None:
    assert disorder(steps("db stopping"), is_up=True, is_stop_ordered=False) == []


def test_a_node_that_stood_still() -> None:
    started = [Step(when=0.0, role=DB, state=STARTING), Step(when=0.5, role=AID, state=UP)]
    assert stall_sec([*started, Step(when=START_SEC + 0.1, role=DB, state=UP)]) == pytest.approx(0.1)
    assert stall_sec([*started, Step(when=START_SEC + 2.0, role=DB, state=UP)]) == pytest.approx(2.0)
    assert stall_sec([*started, Step(when=START_SEC + 2.0, role=DB, state=DOWN)]) == 0.0


def test_the_table_and_the_last_line() -> None:
    bad = replace(GOOD, after=())
    cells = record.cells_of(KILL, {WAITING: GOOD, RUNNING: replace(GOOD, answers=()), STOPPING: bad})
    head, _, row = record.table(cells)
    assert row.split()[-3:] == ["4.5", "good", "WRONG"]
    assert json.loads(record.result(cells)) == {
        "bench": "faults-phases",
        "figures": {"cells": 3, "wrong": 1, "slowest_answer_s": 4.5},
    }
    assert json.loads(cells[0].line())["answers"] == [[DEPENDENT, 0, 4.0], [OTHER, 0, 4.5]]
    assert head.split()[-len(PHASES) :] == [phase.name for phase in PHASES]
