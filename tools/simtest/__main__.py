# SPDX-License-Identifier: LGPL-2.1-or-later
"""python -m simtest SEED [FAULTS]: replay a fuzz run of a whole cluster and print its events."""

import sys

from simtest.core.cli import run
from simtest.fuzz import make_fuzz_run, play

if __name__ == "__main__":
    sys.exit(run("simtest", sys.argv[1:], make_fuzz_run, play))
