# SPDX-License-Identifier: LGPL-2.1-or-later
"""An unexpected error about one unit keeps that unit from starting, and affects no other unit."""

from collections.abc import Callable
from pathlib import Path
from types import ModuleType

import pytest

from synod.config.verify import linter

UNITS = ("a.service", "b.service", "odd.service", "z.service")


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for name in UNITS:
        path = tmp_path / "etc/systemd/system" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("[Service]\nExecStart=/bin/sleep infinity\n[X-Synod]\nNoSuchKey=1\n")
    (tmp_path / "etc/synod").mkdir()
    (tmp_path / "etc/synod/member").write_text("cluster\nnode1\n")
    return tmp_path


def failing_for_odd(function: Callable[..., object], name: Callable[..., str]) -> Callable[..., object]:
    def call(*arguments: object) -> object:
        if name(*arguments) == "odd.service":
            raise KeyError("defect")
        return function(*arguments)

    return call


def test_the_generator_closes_its_gate(
    root: Path, generator: ModuleType, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines = failing_for_odd(generator.Annotation.lines, lambda annotation, *_: annotation.namer.name)
    monkeypatch.setattr(generator.Annotation, "lines", lines)
    monkeypatch.setitem(generator.posix.environ, b"SYNOD_ROOT", bytes(root))
    output = root / "output"
    output.mkdir()
    assert generator.main(["synod-generator", str(output)]) == 0
    assert (output / "synod-units").read_text().split() == ["a.service", "b.service", "z.service"]
    assert "Exists=/run/synod/grant/%n" in (output / "odd.service.d/zzzz-synod.conf").read_text()
    (problem,) = (output / "synod-problems").read_text().splitlines()
    assert "odd.service: internal error: KeyError('defect')" in problem


def test_verify_reports_it_and_checks_the_others(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linter, "settings", failing_for_odd(linter.settings, lambda _, unit, __: unit.name))
    found = {(one.unit, one.code) for one in linter.verify(root)}
    assert {unit for unit, code in found if code == "internal"} == {"odd.service"}
    assert {unit for unit, code in found if code == "unknown-key"} == set(UNITS)
