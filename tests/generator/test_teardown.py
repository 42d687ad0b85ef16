# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which units get the commands of synod-teardown. tests/nodes/fencing/test_stop_proof.py runs them."""

from pathlib import Path

import pytest

from tests.generator.test_other_generators import generate, lines

ROLE = "[X-Synod]\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/up\n"
PROGRAM = "/usr/lib/synod/synod-teardown"


def added(tmp_path: Path, text: str, unit: str = "a.service", **others: str) -> list[str]:
    generate(tmp_path, {f"etc/systemd/system/{name}": one for name, one in {unit: text, **others}.items()})
    return [line.replace(PROGRAM, "") for line in lines(tmp_path / "normal", unit) if PROGRAM in line]


def test_a_role_has_its_stop_commands_run_after_a_failed_start(tmp_path: Path) -> None:
    stops = "ExecStop=/bin/old\nExecStop=\nExecStop=-+/bin/down 'a b' $X\nExecStop=flush %n\n"
    assert added(tmp_path, ROLE + stops, "a\\x2db@.service") == [
        "ExecCondition=-+ begin a\\\\x2db@%i.service starting",
        "ExecStartPost=-+ set a\\\\x2db@%i.service started",
        "ExecStop=-+ set a\\\\x2db@%i.service stopped",
        "ExecStopPost=-+ undo a\\\\x2db@%i.service /bin/down 'a b' $X",
        "ExecStopPost= undo a\\\\x2db@%i.service flush %n",
        "ExecStopPost=-+ end a\\\\x2db@%i.service",
    ]


@pytest.mark.parametrize("command", ["@/bin/down name", "/bin/a ; /bin/b", '"-/bin/down"'])
def test_a_command_that_cannot_be_passed_on_leaves_a_failed_start_unproved(
    tmp_path: Path, command: str
) -> None:
    found = added(tmp_path, f"{ROLE}ExecStop=/bin/first\nExecStop={command}\n")
    assert found[0] == "ExecCondition=-+ begin a.service started"
    assert not [line for line in found if " undo " in line]


def test_the_stop_command_of_a_batch_unit_runs_only_after_its_success(tmp_path: Path) -> None:
    found = added(tmp_path, f"{ROLE}RemainAfterExit=no\nExecStop=/bin/report\n")
    assert [line.split()[1] for line in found] == ["begin", "set", "set", "end"]


def test_a_part_has_a_record_of_its_own(tmp_path: Path) -> None:
    part = ROLE.replace("[X-Synod]", "[Unit]\nPartOf=db.service") + "ExecStopPost=/bin/down\n"
    assert added(tmp_path, part, **{"db.service": "[X-Synod]\n"}) == [
        "ExecCondition=-+ begin a.service starting",
        "ExecStopPost=-+ end a.service",
    ]


@pytest.mark.parametrize(
    ("line", "is_kept"), [("", False), ("RootImage=/a.raw", True), ("RootImage=/a.raw\nType=exec", False)]
)
def test_a_oneshot_that_cannot_get_them_is_kept_loaded(tmp_path: Path, line: str, is_kept: bool) -> None:
    added(tmp_path, f"{ROLE}ExecStop=/bin/down\n{line}\n")
    assert ("Wants=synod-proof@a.service.service" in lines(tmp_path / "normal", "a.service")) is is_kept


@pytest.mark.parametrize(
    "line", ["Type=forking", "ExecStop=", "RootDirectory=/srv", "[X-Synod]\nInstances=all"]
)
def test_other_units_get_none(tmp_path: Path, line: str) -> None:
    assert added(tmp_path, f"{ROLE}ExecStop=/bin/down\n{line}\n") == []
