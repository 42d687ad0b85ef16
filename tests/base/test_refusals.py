# SPDX-License-Identifier: LGPL-2.1-or-later
from synod.base.refusals import INTERVAL_USEC, LINES_MAX, SOURCE_LINES_MAX, Refusals
from synod.base.usec import Usec

NOW = Usec(1)


def test_a_flood_from_one_source_does_not_hide_another_source() -> None:
    refusals = Refusals()
    lines = [refusals.note("flood", "no", NOW) for _ in range(100)]
    assert list(filter(None, lines)) == ["no"] * SOURCE_LINES_MAX
    omitted = 100 - SOURCE_LINES_MAX
    assert refusals.note("member", "no", NOW) == f"no ({omitted} earlier refusals were not logged)"
    assert refusals.count == 101


def test_the_limit_ends_with_the_interval() -> None:
    refusals = Refusals()
    assert sum(bool(refusals.note(str(source), "no", NOW)) for source in range(100)) == LINES_MAX
    assert not refusals.note("late", "no", Usec(NOW + INTERVAL_USEC - 1))
    assert refusals.note("late", "no", Usec(NOW + INTERVAL_USEC)).startswith("no (81 earlier")
    assert refusals.note("late", "no", Usec(NOW + INTERVAL_USEC)) == "no"


def test_a_line_has_no_control_characters() -> None:
    assert Refusals().note("source", "one\ntwo\tthree", NOW) == "one?two?three"
