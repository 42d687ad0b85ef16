# SPDX-License-Identifier: LGPL-2.1-or-later
"""The fixtures of tests/nodes/conftest.py keep a lab only while it is sound."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from synod.lab import remains
from tests.paths import ROOT

pytestmark = pytest.mark.system

LEFT = (
    "+node3: is_drained True",
    "+node2: attributes {'rack': '7'}",
    "+node2: voting_role voter",
    "+property Strategy=balanced",
    "+ticket north",
    "+paused True",
    "+node1: forgotten.service",
    "/etc/synod/synod.conf",
    "+node1: table inet wall",
)


def test_a_change_a_failure_and_a_traceback_each_cost_the_lab_and_no_other_test() -> None:
    before = set(remains.labs())
    argv = (
        sys.executable,
        "-m",
        "pytest",
        "-qs",
        "-pno:cacheprovider",
        Path(__file__).with_name("fixture_cases.py"),
    )
    said = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, timeout=900, check=False).stdout
    print(said)
    machines = re.findall(r"^machine (\w+)$", said, re.M)
    assert [machines.index(one) for one in machines] == [0, 0, 2, 3, 3, 5, 6, 7]
    outcomes = re.findall(r"^(ERROR|FAILED) \S+-(\w+)\]", said, re.M)
    assert outcomes == [("ERROR", "traceback"), ("FAILED", "fails")]
    assert "ZeroDivisionError" in said
    assert re.search(r"labs: 6 booted in \d+ s, 4 discarded", said)
    assert [fact for fact in LEFT if fact not in said] == []
    assert set(remains.labs()) <= before
