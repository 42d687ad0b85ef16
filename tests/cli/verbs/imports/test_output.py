# SPDX-License-Identifier: LGPL-2.1-or-later
"""The output that all verbs of ``synodctl import`` share."""

from pathlib import Path

import pytest

from synod.base.errors import SynodError
from synod.cli.common.output import Output
from synod.cli.verbs.imports.output import deliver

FILES = {"etc/a/unit": "[X-Synod]\n", "etc/b/device": "password=hunter2\n"}


def call(target: Path | None, output: Output | None = None) -> None:
    deliver(
        output or Output(),
        target,
        files=FILES,
        commands=["synodctl start a"],
        report=["f:1: dropped: x"],
        data={},
        private=["etc/b/device"],
    )


def test_commands_and_report_have_their_own_streams(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(2):  # the same import can be repeated
        call(tmp_path, Output(is_quiet=True))
        assert capsys.readouterr() == ("synodctl start a\n", "f:1: dropped: x\n")
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert {path.name: path.stat().st_mode & 0o777 for path in files} == {"unit": 0o644, "device": 0o600}
    assert {name: (tmp_path / name).read_text() for name in FILES} == FILES


@pytest.mark.parametrize("mode", ["off", "short"])
def test_a_private_file_is_not_printed(mode: str, capsys: pytest.CaptureFixture[str]) -> None:
    call(None, Output(json_mode=mode))
    printed = "".join(capsys.readouterr())
    assert "[X-Synod]" in printed
    assert "hunter2" not in printed


@pytest.mark.parametrize(
    ("obstacle", "text", "reason"),
    [
        ("etc/b", "", "Not a directory"),
        ("etc/b/device", "mine", "exists and differs"),
        ("etc/b/device", FILES["etc/b/device"], "other users have access"),
    ],
)
def test_a_failure_leaves_no_file_and_prints_no_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], obstacle: str, text: str, reason: str
) -> None:
    (tmp_path / obstacle).parent.mkdir(parents=True)
    (tmp_path / obstacle).write_text(text)
    (tmp_path / obstacle).chmod(0o644)
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(SynodError, match=f"etc/b/device.*{reason}"):
        call(tmp_path)
    assert sorted(tmp_path.rglob("*")) == before
    assert (tmp_path / obstacle).read_text() == text
    assert capsys.readouterr() == ("", "")
