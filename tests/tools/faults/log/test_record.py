# SPDX-License-Identifier: LGPL-2.1-or-later
"""The histories and the record of ``make faults-log``: the violations, the table, and the last line."""

import json
from dataclasses import replace
from pathlib import Path

from faults.log.histories import HistoryWriter, Sum, collect, dump, faults
from faults.log.kinds import KINDS
from faults.log.record import Run, longest_gap, result, table
from faults.log.recorder import drawn
from simtest.core.history import Operation

RUN = Run(
    number=1,
    engine="embedded",
    kind="power-leader",
    text="power loss of the leader",
    node="node1",
    leader="node1",
    operations=400,
    unknown=2,
    still_sec=0.3,
)
WRITTEN = Operation(client="a", key="x", call=("write", 1), begun=1, ended=2)
READ = Operation(client="b", key="x", call=("read",), begun=3, ended=4, answer=1)


def test_a_history_outlives_its_writer(tmp_path: Path) -> None:
    history = HistoryWriter(tmp_path / "history")
    answered = history.begin("a", "x", ("write", 1))
    failed = history.begin("b", "x", ("write", 2))
    unknown = history.begin("c", "x", ("read",))
    history.end(answered, None)
    history.fail(failed)
    lines = (tmp_path / "history").read_text().splitlines(keepends=True)
    found = collect([*lines, '{"client": "c", "torn'])
    assert [one.client for one in found] == ["a", "c"]
    assert found[0].ended is not None
    assert found[1] == unknown


def test_what_is_wrong_is_named() -> None:
    good = Sum(digest="1", answers={"a": None})
    assert list(faults([WRITTEN, READ], {"node1": good, "node2": good})) == []
    apart = list(faults([WRITTEN, READ], {"node1": good, "node2": replace(good, digest="2")}))
    assert apart == ["the nodes do not agree on the log: node1, node2"]
    (lost,) = faults([WRITTEN, READ], {"node1": Sum(digest="1", answers={})})
    assert lost.startswith("node1 lacks 1 acknowledged writes, the first is a write 1")
    (refused,) = faults([WRITTEN, replace(READ, answer=None)], {"node1": good})
    assert refused.startswith("no order explains these answers")


def test_what_is_kept_of_a_bad_run_can_be_read_again() -> None:
    *lines, last = dump([WRITTEN, READ], {"node1": Sum(digest="1", answers={})})
    assert collect(lines) == [WRITTEN, READ]
    assert json.loads(last) == {"node": "node1", "digest": "1", "answers": {}}


def test_longest_gap_is_from_one_answer_to_the_next() -> None:
    later = replace(READ, ended=1_500_004)
    assert longest_gap([later, WRITTEN, READ], 100) == 1.5
    assert longest_gap([WRITTEN], 100) is None


def test_every_kind_comes_once_before_one_comes_again() -> None:
    names = [kind.name for kind, _ in drawn(7, 2 * len(KINDS))]
    assert len(set(names[: len(KINDS)])) == len(set(names[len(KINDS) :])) == len(KINDS) == 17
    assert names == [kind.name for kind, _ in drawn(7, 2 * len(KINDS))]


def test_table_and_last_line_count_what_went_wrong() -> None:
    runs = [RUN, replace(RUN, still_sec=0.5, wrong=("lost",)), replace(RUN, engine="etcd", still_sec=None)]
    _, _, ours, theirs = table(runs)
    assert ours.split()[-7:] == ["embedded", "2", "1", "800", "4", "0.400", "0.500"]
    assert theirs.split()[-5:] == ["etcd", "1", "0", "400", "2"]
    assert json.loads(result(runs))["figures"] == {
        "runs": 3,
        "bad_runs": 1,
        "operations": 1200,
        "unknown": 6,
        "still_embedded_median_s": 0.4,
        "still_embedded_max_s": 0.5,
    }
