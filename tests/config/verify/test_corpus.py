# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs the linter on corpus/bad/, a collection of units with typical mistakes.

A case is a unit file, or a directory with the contents of /etc/systemd/system on a node called node1.
Comments in the case list the expected findings, and the linter must report no others:

    #: CODE WORDS        a finding at the next line that is not such a comment; its message contains WORDS
    #@ FILE CODE WORDS   a finding about FILE as a whole
"""

import re
import shutil
from pathlib import Path

import pytest

from synod.config.finding import CODES, Finding
from synod.config.verify.linter import verify

CASES = sorted((Path(__file__).parent / "corpus/bad").iterdir())
UNITS = "etc/systemd/system"
NODES = {
    "a-slow-stop.service": {"stop_usec": 4 * 10**6},
    "nodes-that-are-no-members.service": {"members": ("node1", "node2", "storage")},
    "a-check-without-its-program.service": {"programs": Path("/")},
}

AT_A_LINE = re.compile(r"#: (\S+) ?(.*)")
ABOUT_A_FILE = re.compile(r"#@ (\S+) (\S+) ?(.*)")


def plant(case: Path, root: Path) -> Path:
    """Make a machine that has the units of a case; return where they are."""
    units = root / UNITS
    units.parent.mkdir(parents=True)
    (root / "etc/hostname").write_text("node1\n")
    if case.is_dir():
        shutil.copytree(case, units, symlinks=True)
    else:
        units.mkdir()
        shutil.copy(case, units)
    return units


def expected(units: Path) -> list[tuple[str, int, str, str]]:
    """Read (file, line, code, words) from the comments."""
    found = []
    for path in sorted(path for path in units.rglob("*") if path.is_file() and not path.is_symlink()):
        name, waiting = str(path.relative_to(units)), []
        for number, line in enumerate(path.read_text(errors="replace").splitlines(), 1):
            if match := AT_A_LINE.fullmatch(line):
                waiting.append(match.groups())
            elif match := ABOUT_A_FILE.fullmatch(line):
                found.append((match[1], 0, match[2], match[3]))
            else:
                found += [(name, number, code, words) for code, words in waiting]
                waiting = []
        assert not waiting, f"nothing follows the last line of {name}"
    return sorted(found)


def told(finding: Finding, units: Path) -> tuple[str, int, str, str]:
    return finding.file.removeprefix(f"{units}/"), finding.line, finding.code, str(finding)


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.stem)
def test_what_is_wrong_is_found_and_nothing_else(case: Path, tmp_path: Path) -> None:
    units = plant(case, tmp_path)
    wanted = expected(units)
    found = sorted(told(one, units) for one in verify(tmp_path, **NODES.get(case.name, {})))

    assert wanted
    assert [one[:3] for one in found] == [one[:3] for one in wanted], "\n".join(one[3] for one in found)
    for (*_, text), (*_, words) in zip(found, wanted, strict=True):
        assert words in text


def test_every_code_is_in_the_corpus(tmp_path: Path) -> None:
    codes = {
        code
        for number, case in enumerate(CASES)
        for _, _, code, _ in expected(plant(case, tmp_path / str(number)))
    }
    # Other tests have these: names and lists that are too long, a defect, a file in /run, and fence devices.
    devices = {code for code in CODES if code.endswith("-fence-device")}
    ocf = {code for code in CODES if "resource" in code or "drbd" in code}  # see the OCF tests
    codes |= {
        "no-network",
        "unknown-network",
    }  # they depend on the machines; see tests/config/test_addresses.py
    codes.add("over-limit")  # see test_limits.py
    assert codes == set(CODES) - {"name-too-long", "too-large", "internal", "not-gated", *devices, *ocf}
