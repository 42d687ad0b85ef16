# SPDX-License-Identifier: LGPL-2.1-or-later
"""python -m simtest [--calm] SEED [FAULTS]: replay a fuzz run of a whole cluster and print its events."""

import sys

from simtest.calm import make_calm_run, play_calm
from simtest.core.cli import run
from simtest.fuzz import make_fuzz_run, play

if __name__ == "__main__":
    if sys.argv[1:2] == ["--calm"]:
        sys.exit(run("simtest --calm", sys.argv[2:], make_calm_run, play_calm))
    sys.exit(run("simtest", sys.argv[1:], make_fuzz_run, play))
