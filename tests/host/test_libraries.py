# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a daemon changes in its libraries. ``make faults-endurance`` measures the effect on the agent."""

import subprocess
import sys

from tests.paths import ROOT

_PROGRAM = """
from pathlib import PurePath
from sys import intern
from synod.host.libraries import stop_interning_paths
stop_interning_paths()
name = PurePath("/run/synod/" + "job@1.service".upper()).name
print(name, intern("job@1.service".upper()) is name)
"""


def test_the_name_of_an_instance_is_not_interned_by_its_path() -> None:
    ran = subprocess.run(
        [sys.executable, "-B", "-c", _PROGRAM], cwd=ROOT / "src", capture_output=True, text=True, check=True
    )
    assert ran.stdout == "JOB@1.SERVICE False\n"
