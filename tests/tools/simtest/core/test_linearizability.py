# SPDX-License-Identifier: LGPL-2.1-or-later
"""The linearizability checker: against a brute-force reference, on stored histories, and its cost."""

import io
import time
from collections.abc import Sequence
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from simtest.core import linearizability
from simtest.core.history import Call, Operation, Recorder, Value, read, specify, write
from simtest.core.linearizability import UndecidedError, check

HISTORIES = sorted(Path(__file__).parent.glob("histories/*.jsonl"))

CALLS: list[tuple[Call, tuple[Value, ...]]] = [
    (("read",), (None, 1, 2)),
    (("write", 1), (None,)),
    (("write", 2), (None,)),
    (("swap", 1, 2), (True, False)),
    (("swap", 2, 1), (True, False)),
]
ANSWERED = [(call, answer, True) for call, answers in CALLS for answer in answers]
LOST = [(call, None, False) for call, _ in CALLS]
moments = st.tuples(st.sampled_from(ANSWERED + LOST), st.integers(0, 12), st.integers(0, 8))


def histories(most: int, key: str = "x") -> st.SearchStrategy[list[Operation]]:
    """Draw whatever clients could tell, most of it impossible."""
    return st.lists(moments, max_size=most).map(
        lambda found: [
            Operation(
                client=str(number),
                key=key,
                call=call,
                begun=begun,
                ended=begun + length if is_known else None,
                answer=answer,
            )
            for number, ((call, answer, is_known), begun, length) in enumerate(found)
        ]
    )


def is_explained(value: Value, rest: Sequence[Operation]) -> bool:
    """Try every order of what is left: all answered operations, and any of the others."""
    if all(operation.ended is None for operation in rest):
        return True
    for operation in rest:
        if any(other.ended is not None and other.ended < operation.begun for other in rest):
            continue
        after, answer = specify(value, operation.call)
        is_possible = operation.ended is None or answer == operation.answer
        if is_possible and is_explained(after, [other for other in rest if other is not operation]):
            return True
    return False


@settings(max_examples=3000, deadline=None)
@given(histories(6))
def test_agrees_with_the_twin_that_tries_every_order(history: list[Operation]) -> None:
    refusal = check(history, specify, None)
    assert (refusal is None) is is_explained(None, history)
    if refusal is not None:
        assert refusal.operations
        assert set(refusal.operations) <= set(history)


@given(histories(9), histories(9, "y"))
def test_keys_are_checked_separately(one: list[Operation], other: list[Operation]) -> None:
    is_fine = check(one, specify, None) is None and check(other, specify, None) is None
    assert (check(one + other, specify, None) is None) is is_fine


@given(histories(9))
def test_a_history_survives_its_file(history: list[Operation]) -> None:
    stream = io.StringIO("".join(write(history)))
    assert list(read(stream)) == history


@pytest.mark.parametrize("path", HISTORIES, ids=lambda path: path.stem)
def test_stored_histories(path: Path) -> None:
    lines = path.read_text().splitlines()
    expected = [line.removeprefix("# ") for line in lines if line.startswith("#")]
    refusal = check(read(line for line in lines if not line.startswith("#")), specify, None)
    assert str(refusal or "an order explains them").splitlines() == expected


def test_there_are_stored_histories() -> None:
    assert len(HISTORIES) >= 8


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("{", "line 1 is not an operation: Expecting"),
        ("[]", "line 1 is not an operation: a field is missing"),
        (
            '{"client": "a", "key": "x", "call": ["read"], "begun": 5, "ended": 4}',
            "it ended before it began",
        ),
        ('{"client": "a", "key": "x", "call": ["write", [1]], "begun": 5}', "has the wrong type"),
    ],
)
def test_a_line_that_is_no_operation(line: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        list(read([line]))


def steady(count: int, *, clients: int = 5, lost: int = 0) -> list[Operation]:
    """Return what clients see that take turns at one register, all of them waiting at any time."""
    recorder, value, waiting = Recorder(), None, []
    for number in range(count):
        call: Call = (("write", number), ("read",), ("swap", value, number))[number % 3]
        waiting.append((recorder.begin(str(number % clients), "x", call), call))
        if number < lost:
            value, _ = specify(value, waiting.pop()[1])
        elif len(waiting) == clients:
            place, oldest = waiting.pop(0)
            value, answer = specify(value, oldest)
            recorder.end(place, answer)
    return recorder.operations


def test_the_cost_of_a_long_history_grows_with_its_length() -> None:
    times = []
    for count in (1000, 8000):
        history, begun = steady(count), time.process_time()
        assert check(history, specify, None) is None
        times.append(time.process_time() - begun)
    assert times[1] < 8 * 4 * times[0] + 0.1


def test_lost_answers_do_not_multiply(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linearizability, "CONFIGURATIONS_MAX", 5000)
    assert check(steady(100, lost=40), specify, None) is None


def test_too_many_orders_are_undecided_unless_one_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linearizability, "CONFIGURATIONS_MAX", 100)
    history = [
        Operation(client=str(number), key="x", call=("write", number), begun=0, ended=1)
        for number in range(12)
    ]
    read = Operation(client="12", key="x", call=("read",), begun=2, ended=3, answer=5)
    with pytest.raises(UndecidedError):
        check([*history, read], specify, None)
    likely = [*history[:5], *history[6:], history[5], read]
    assert check([*history, read], specify, None, likely) is None
    with pytest.raises(UndecidedError):
        check([*history, read], specify, None, [*history, read])


@settings(max_examples=1000, deadline=None)
@given(
    histories(6).flatmap(lambda history: st.tuples(st.just(history), st.permutations(history))),
    st.integers(0, 6),
)
def test_no_order_that_is_proposed_changes_the_verdict(
    found: tuple[list[Operation], list[Operation]], count: int
) -> None:
    history, order = found
    assert (check(history, specify, None, order[:count]) is None) is is_explained(None, history)
