# SPDX-License-Identifier: LGPL-2.1-or-later
"""A tool reports invalid arguments in one line, before any node boots."""

import os
import subprocess
import sys

import pytest


@pytest.mark.parametrize(
    ("argv", "status", "line"),
    [
        (
            ("faults.phases", "--deb=x", "--faults=kill-all,flood"),
            2,
            "faults-phases: no fault 'flood'; there",
        ),
        (("faults.cluster",), 1, "faults: there is no package of Synod in build/; try: make deb"),
        (("faults.cluster", "--deb=x", "--output=file/x"), 2, "faults: cannot create 'file/x': Not a dir"),
    ],
)
def test_a_wrong_call_gets_one_line(argv, status, line, tmp_path):
    (tmp_path / "file").touch()
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run(
        [sys.executable, "-B", "-m", *argv],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=120,
    )
    (printed,) = done.stderr.splitlines()
    assert printed.startswith(line)
    assert done.returncode == status
