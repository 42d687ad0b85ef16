# SPDX-License-Identifier: LGPL-2.1-or-later
"""An unexpected error about one unit keeps that unit from starting, and affects no other unit."""

from collections.abc import Callable
from pathlib import Path

import pytest

from synod.config import load
from synod.config.specifiers import Host
from synod.config.verify import files, linter
from synod.early.generator.annotation import Annotation
from synod.early.generator.main import main
from synod.early.generator.plan import plan_others
from synod.early.generator.preview import read_tree
from tests.config.units import load_units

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


def test_the_generator_closes_its_gate(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    lines = failing_for_odd(Annotation.lines, lambda annotation, *_: annotation.namer.name)
    monkeypatch.setattr(Annotation, "lines", lines)
    monkeypatch.setenv("SYNOD_ROOT", str(root))
    output = root / "output"
    output.mkdir()
    assert main(["synod-generator", str(output)]) == 0
    assert (output / "synod-units").read_text().split() == ["a.service", "b.service", "z.service"]
    assert "Exists=/run/synod/grant/%n" in (output / "odd.service.d/zzzz-synod.conf").read_text()
    (problem,) = (output / "synod-problems").read_text().splitlines()
    assert "odd.service: internal error: KeyError('defect')" in problem


@pytest.mark.parametrize("method", ["read", "lines"])
def test_its_parts_do_not_start_either(root: Path, monkeypatch: pytest.MonkeyPatch, method: str) -> None:
    units = root / "etc/systemd/system"
    (units / "srv.mount").write_text("[Unit]\nPartOf=odd.service\n")
    (units / "local-fs.target.wants").mkdir()
    (units / "local-fs.target.wants/srv.mount").touch()
    failing = failing_for_odd(getattr(Annotation, method), lambda unit, *_: unit.namer.name)
    monkeypatch.setattr(Annotation, method, failing)
    planned = plan_others(read_tree(str(root), str(root)))
    assert "ConditionPathExists=/run/synod/grant/odd.service" in planned.outputs["srv.mount"]
    assert (planned.parts, "odd.service" in planned.units) == (["srv.mount odd.service"], False)


def test_a_defect_in_the_search_for_its_parts_spares_the_others(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    conditions = failing_for_odd(Annotation.conditions, lambda _, name: name)
    monkeypatch.setattr(Annotation, "conditions", conditions)
    (root / "etc/systemd/system/part.service").write_text("[Unit]\nPartOf=odd.service\n")
    planned = plan_others(read_tree(str(root), str(root)))
    assert planned.units == ["a.service", "b.service", "z.service"]


def test_a_defect_in_the_scan_ends_neither_verify_nor_the_agent(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (root / "etc/systemd/system/a.service").write_text("[Unit]\nRefuseManualStop=yes\n[X-Synod]\n")
    units = load_units(root)
    monkeypatch.setattr(linter, "scan", failing_for_odd(linter.scan, lambda _: "odd.service"))
    assert [one.code for one in linter.verify(root)] == ["internal"]
    assert linter.errors(units, linter.index_of(root)[0], Host())["a.service"].code == "refuse-manual"


def test_a_defect_about_a_generated_unit_hides_no_other(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    output = root / "run/systemd/generator"
    output.mkdir(parents=True)
    (root / "etc/systemd/system/odd.service").rename(output / "odd.service")
    (output / "other.service").write_text("[X-Synod]\n")
    (output / "synod-units").touch()
    monkeypatch.setattr(files, "load_unit", failing_for_odd(files.load_unit, lambda _, name, __: name))
    assert list(linter.ungated_errors(linter.scan(root), Host(), files.generator_run(root))) == [
        "other.service"
    ]
    assert "internal" in {one.code for one in linter.verify(root)}


def test_verify_reports_it_and_checks_the_others(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(linter, "settings", failing_for_odd(linter.settings, lambda _, unit, __: unit.name))
    found = {(one.unit, one.code) for one in linter.verify(root)}
    assert {unit for unit, code in found if code == "internal"} == {"odd.service"}
    assert {unit for unit, code in found if code == "unknown-key"} == set(UNITS)


def test_a_defect_in_the_parser_becomes_an_error_of_the_unit(
    root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(load, "parse", failing_for_odd(load.parse, lambda _, path: Path(path).name))
    units = {name: load.parse_unit(root / "etc/systemd/system" / name, ()) for name in UNITS}
    assert units["odd.service"].annotation.spec is None
    found = linter.errors(units, linter.index_of(root)[0], Host())
    assert [unit for unit, one in found.items() if one.code == "internal"] == ["odd.service"]
