# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import fleet``, on the example in tests/golden/fleet and on invalid input.

SYNOD_REWRITE=1 rewrites the expected output.
"""

import json
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from synod.base.exits import ExitStatus
from synod.cli.main import run, synodctl
from synod.config.finding import Severity
from synod.config.verify.linter import verify
from synod.early.unit_syntax import FILE_BYTES_MAX
from tests.paths import GOLDEN

FLEET = GOLDEN / "fleet"
SHOP = FLEET / "shop"


def call(*words: str | Path) -> str:
    found = CliRunner().invoke(synodctl, ["import", "fleet", *map(str, words)], catch_exceptions=False)
    assert found.exit_code == 0, found.output
    return found.output


def test_golden() -> None:
    found = call(SHOP).replace(f"{SHOP}/", "")
    file = FLEET / "shop.txt"
    if os.environ.get("SYNOD_REWRITE"):
        file.write_text(found)
    assert found == file.read_text()


def test_the_linter_has_nothing_against_what_it_writes(tmp_path: Path) -> None:
    printed = call(SHOP, "--to", tmp_path)
    assert "[X-Synod]\n" not in printed
    assert (tmp_path / "etc/systemd/system/db.service").is_file()
    bad = [str(one) for one in verify(tmp_path) if one.severity is not Severity.INFO]
    assert bad == []


def test_json() -> None:
    found = json.loads(call(SHOP, "--json=short"))
    assert set(found) == {"files", "commands", "changed", "dropped", "differs", "incomplete"}
    assert {"file", "line", "what", "hint"} == set(found["dropped"][0])


@pytest.mark.parametrize("pattern", ["web@*.service", "%p@*", "web*", "*"])
def test_instances_that_conflict_with_each_other_are_spread(pattern: str, tmp_path: Path) -> None:
    (tmp_path / "web@.service").write_text(f"[X-Fleet]\nConflicts={pattern}\n")
    found = json.loads(call(tmp_path, "--json=short"))
    assert found["files"] == {"etc/systemd/system/web@.service": "[X-Synod]\nSpread=name:1\n"}
    assert found["dropped"] == found["changed"] == []


@pytest.mark.parametrize("pattern", ["web@?.service", "web@i*", "web@[^1]*", "web@%i*", "db@*"])
def test_any_other_pattern_over_unknown_instances_is_reported(pattern: str, tmp_path: Path) -> None:
    (tmp_path / "web@.service").write_text(f"[X-Fleet]\nConflicts={pattern}\n")
    (tmp_path / "db@.service").write_text("[X-Fleet]\n")
    found = json.loads(call(tmp_path, "--json=short"))
    assert set(found["files"].values()) == {"[X-Synod]\n"}
    assert [one["line"] for one in found["dropped"]] == [2]


def test_an_instance_without_the_conflict_is_still_kept_apart(tmp_path: Path) -> None:
    (tmp_path / "web@1.service").write_text("[X-Fleet]\nConflicts=web@*\n")
    (tmp_path / "web@2.service").write_text("[X-Fleet]\n")
    assert "SeparateFrom=web@2.service\n" in call(tmp_path)


def test_a_conflict_with_other_units_applies_to_later_instances(tmp_path: Path) -> None:
    (tmp_path / "web@.service").write_text("[X-Fleet]\nConflicts=db.service cache@%i.service\n")
    (tmp_path / "web@1.service").symlink_to("web@.service")
    for name in "db", "cache@":
        (tmp_path / f"{name}.service").write_text("[X-Fleet]\n")
    found = json.loads(call(tmp_path, "--json=short"))
    assert "SeparateFrom=db.service cache@%i.service\n" in found["files"]["etc/systemd/system/web@.service"]
    assert found["dropped"] == []


def test_a_comment_in_another_encoding(tmp_path: Path) -> None:
    (tmp_path / "web.service").write_bytes(b"# caf\xe9\n[X-Fleet]\nGlobal=true\n")
    assert "Instances=all" in call(tmp_path)


HOSTILE = {
    "no unit files": lambda place: None,
    "larger than": lambda place: (place / "a.service").write_bytes(b"#" * (FILE_BYTES_MAX + 1)),
    "not valid UTF-8": lambda place: (place / "a.service").write_bytes(b"\x7fELF\xff\xfe"),
    "a binary file": lambda place: (place / "a.service").write_bytes(b"[Unit]\0\0\0"),
    "symbolic links": lambda place: (place / "a.service").symlink_to("a.service"),
    "No such file": lambda place: (place / "a.service").symlink_to("nowhere"),
    "not a regular file": lambda place: os.mkfifo(place / "a.service"),
    "is not a section header": lambda place: (place / "a.service").write_text("[Unit\n"),
}


@pytest.mark.parametrize("words", HOSTILE)
def test_a_hostile_directory_ends_in_one_line(
    words: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    HOSTILE[words](tmp_path)
    assert run(["import", "fleet", str(tmp_path)]) in (ExitStatus.FAILURE, ExitStatus.NOT_CONFIGURED)
    out, error = capsys.readouterr()
    assert out == ""
    assert error.startswith(f"synodctl: {tmp_path}")
    assert words in error
    assert error.count("\n") == 1


@pytest.mark.root
def test_without_permission(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    call(SHOP)  # so that nothing has to be imported by nobody
    tmp_path.chmod(0o700)
    os.seteuid(65534)
    try:
        status = run(["import", "fleet", str(tmp_path)])
    finally:
        os.seteuid(0)
    assert status == ExitStatus.FAILURE
    assert capsys.readouterr().err == f"synodctl: {tmp_path}: Permission denied\n"
