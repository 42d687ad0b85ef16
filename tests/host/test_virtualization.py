# SPDX-License-Identifier: LGPL-2.1-or-later
from pathlib import Path

import pytest

from synod.host.virtualization import kind_of_machine


@pytest.mark.parametrize(
    ("nearest", "machine", "answer"),
    [
        ("kvm", "kvm", "virtual"),
        ("none", "none", "physical"),
        ("docker", "kvm", ""),
        ("lxc", "none", ""),
        ("", "none", "virtual"),
    ],
)
def test_the_kind_of_machine(
    nearest: str, machine: str, answer: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "systemd-detect-virt"
    program.write_text(f'#!/bin/sh\n[ "$1" = --vm ] && echo {machine} || echo {nearest}\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    assert kind_of_machine() == answer


def test_nobody_to_ask(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert kind_of_machine() == "virtual"
