# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which entries explain a failure. tests/nodes/operations/test_logs.py has real journals."""

import pytest

from synod.api.client import BadReplyError
from synod.cli.common import unit_log
from synod.cli.common.unit_log import Entry, last_failure


def journal(*rows: dict[str, object]) -> list[Entry]:
    return [
        Entry.from_data("a", {"__CURSOR": str(usec), "__REALTIME_TIMESTAMP": str(usec), **row})
        for usec, row in enumerate(rows)
    ]


def own(run: str, message: object, **fields: str) -> dict[str, object]:
    return {"_PID": "7", "_COMM": "app", "_SYSTEMD_INVOCATION_ID": run, "MESSAGE": message, **fields}


def manager(run: str, message: str, **fields: str) -> dict[str, object]:
    return {"_PID": "1", "INVOCATION_ID": run, "MESSAGE": message, **fields}


def test_neither_refused_starts_nor_other_runs_displace_the_cause() -> None:
    entries = journal(
        own("1", "an old error"),
        manager("1", "failed", UNIT_RESULT="signal"),
        manager("2", "starting"),
        own("2", "the error"),
        own("", "its last words"),
        manager("2", "exited", EXIT_STATUS="3"),
        manager("2", "failed", UNIT_RESULT="exit-code"),
        *[manager("2", "too quickly"), manager("2", "failed again", UNIT_RESULT="exit-code")] * 10,
        own("3", "all is well", UNIT_RESULT="only PID 1 is believed"),
    )
    assert [one.message for one in last_failure(entries)] == [
        "the error",
        "its last words",
        "exited",
        "failed",
    ]


def test_a_failed_job_is_not_explained_by_an_older_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    entries = journal(
        own("1", "an old error"),
        manager("1", "failed", UNIT_RESULT="exit-code"),
        own("2", "the error"),
        manager("2", "failed", UNIT_RESULT="exit-code"),
    )
    answers = iter([entries[:2], entries])
    details = {"unit": "app.service", "failures": {"a": 1}, "instances": [], "failure": None}
    monkeypatch.setattr(unit_log, "query", lambda *_: details)
    monkeypatch.setattr(unit_log, "read_unit_log", lambda *_: next(answers))
    lines: list[str] = []
    unit_log.print_new_causes("app.service", lines.append, entries[2].usec)
    assert lines[2:] == [one.line for one in entries[2:]]


def test_without_a_result_the_last_lines_are_the_cause() -> None:
    entries = journal(*(own("1", str(number)) for number in range(30)))
    assert last_failure(entries) == entries[20:]


@pytest.mark.parametrize(
    ("value", "start"), [([104, 105, 255], "hi\ufffd"), (["one", "two"], "one"), (None, "[more than")]
)
def test_the_forms_of_a_field(value: object, start: str) -> None:
    assert journal(own("1", value))[0].line.startswith(f"Jan 01 00:00:00 a app[7]: {start}")


@pytest.mark.parametrize("row", [{"__REALTIME_TIMESTAMP": "9" * 30}, {"MESSAGE": [256]}])
def test_an_invalid_entry_is_an_error(row: dict[str, object]) -> None:
    with pytest.raises(BadReplyError):
        journal(row)


def test_a_failed_health_check_displaces_an_older_failure() -> None:
    check = "synod-health@app.service.service"
    entries = journal(
        manager("1", "failed", UNIT_RESULT="signal"),
        *[own("2", "working")] * 20,
        manager("9", "started the check", UNIT=check),
        own("9", "connection refused", _SYSTEMD_UNIT=check),
        own("9", "the check has failed", _SYSTEMD_UNIT=check, PRIORITY="4"),
        *[manager("2", "stopping")] * 20,
    )
    shown = [one.message for one in last_failure(unit_log.without_noise(entries))]
    assert shown[-3:] == ["working", "connection refused", "the check has failed"]
