# SPDX-License-Identifier: LGPL-2.1-or-later
from pathlib import Path

import pytest

from synod.host.virtualization import virtualization


@pytest.mark.parametrize(
    ("nearest", "machine", "answer"),
    [("kvm", "kvm", "kvm"), ("none", "none", ""), ("docker", "kvm", ""), ("systemd-nspawn", "none", "")],
)
def test_only_a_virtual_machine_is_one(
    nearest: str, machine: str, answer: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "systemd-detect-virt"
    program.write_text(f'#!/bin/sh\n[ "$1" = --vm ] && echo {machine} || echo {nearest}\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    assert virtualization() == answer


def test_nobody_to_ask(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert virtualization() == "unknown"
