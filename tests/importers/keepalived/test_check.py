# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import keepalived`` simulates what it has written, and compares that with VRRP's elections."""

from pathlib import Path

import pytest

from synod.cli.main import run
from synod.cli.verbs.imports.check import check
from synod.importers.keepalived.annotate import translate
from synod.importers.keepalived.forecast import source_of

ADDRESS = "synod-address@192.0.2.1-24.service"


def write(directory: Path, **settings: str) -> dict[str, Path]:
    for node, lines in settings.items():
        block = f"interface e0\nvirtual_router_id 1\nvirtual_ipaddress {{\n192.0.2.1/24\n}}\n{lines}"
        (directory / node).write_text(f"vrrp_instance v {{\n{block}\n}}\n")
    return {node: directory / node for node in settings}


def differences(files: dict[str, Path], old: str = "", new: str = "") -> list[str]:
    result = translate(files)
    assert any(old in text for text in result.files.values())
    result.files = {name: text.replace(old, new) for name, text in result.files.items()}
    check(result, source_of(result))
    return [one.what for one in result.differs]


@pytest.mark.parametrize(
    ("a", "b"),
    [
        ("priority 100", "priority 150"),
        ("priority 100\nnopreempt", "priority 150\nnopreempt"),
        ("priority 100", "priority 100"),
        ("priority 100\npreempt_delay 300", "priority 150\npreempt_delay 300"),
    ],
)
def test_a_faithful_translation_has_no_difference(tmp_path: Path, a: str, b: str) -> None:
    assert differences(write(tmp_path, a=a, b=b)) == []


def test_a_single_file_is_simulated_on_two_nodes(tmp_path: Path) -> None:
    assert differences({"": write(tmp_path, a="priority 100")["a"]}) == []


def test_a_master_that_does_not_get_its_address_back_is_reported(tmp_path: Path) -> None:
    files = write(tmp_path, a="priority 100", b="priority 101")
    assert differences(files, "Failback=yes", "Failback=no") == [
        f"{ADDRESS} runs on a, but with keepalived on b, after the return of b"
    ]


def test_the_command_ends_with_the_check(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    files = write(tmp_path, a="priority 100", b="priority 150")
    assert run(["import", "keepalived", *(f"{node}={path}" for node, path in files.items())]) == 0
    assert capsys.readouterr().err.endswith("the units run as with keepalived.\n")
