# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.log.wal.times: finding the last entry that had arrived at a given time, and gaps in the record."""

from pathlib import Path

import pytest

from synod.base.errors import NoSuchObjectError
from synod.base.ids import Index
from synod.log.wal.times import entry_at, forget, moment_of, note, times_of
from tests.log.wal.samples import write

END = Index(6)


@pytest.fixture
def log(tmp_path: Path) -> Path:
    """Entries 1 and 2 came at 10, 3 at 20, 4 to 6 at 30."""
    path = tmp_path / "log"
    note(path, [write(1), write(2)], 10.0)
    note(path, [write(3)], 20.0)
    note(path, [write(4), write(5), write(6)], 30.0)
    return path


def test_the_last_entry_that_had_come(log: Path) -> None:
    assert [entry_at(log, moment, END) for moment in (10.0, 19.9, 20.0, 99.0)] == [2, 2, 3, 6]
    assert [moment_of(log, entry) for entry in (1, 3, 5, 7)] == [10, 20, 30, None]


def test_what_was_written_anew_had_not_come(log: Path) -> None:
    note(log, [write(5, term=2, cut=5), write(6, term=2)], 40.0)
    assert [entry_at(log, moment, END) for moment in (35.0, 40.0)] == [4, 6]
    assert moment_of(log, 5) == 40


def test_what_is_not_kept_is_not_told(log: Path) -> None:
    forget(log, Index(3), 50.0)
    assert [entry_at(log, moment, END) for moment in (20.0, 30.0)] == [3, 6]
    with pytest.raises(NoSuchObjectError, match="the local log only goes back to 1970-01-01 00:00:20"):
        entry_at(log, 19.0, END)
    forget(log, Index(9), 60.0)
    assert entry_at(log, 60.0, Index(9)) == 9


def test_lines_that_are_lost_leave_a_gap(log: Path) -> None:
    path = times_of(log)
    first, _, last = path.read_text().splitlines(keepends=True)
    path.write_text(f"{first}\0\0\0\n{last}40.0 7")
    assert entry_at(log, 30.0, END) == 6
    for moment, end, named in ((20.0, END, "from 2 to 3"), (30.0, Index(8), "from 6 to 8")):
        with pytest.raises(NoSuchObjectError, match=named):
            entry_at(log, moment, end)


def test_a_disk_that_takes_nothing_costs_only_the_answer(tmp_path: Path) -> None:
    note(tmp_path / "absent/log", [write(1)], 1.0)
    forget(tmp_path / "absent/log", Index(1), 1.0)
    with pytest.raises(NoSuchObjectError, match="has no time stamps"):
        entry_at(tmp_path / "absent/log", 1.0, END)
