# SPDX-License-Identifier: LGPL-2.1-or-later
"""python -m synod.sim.sites SEED [FAULTS]: replay a fuzz run of sites and print its events."""

import sys

from synod.sim.core.cli import run
from synod.sim.sites.fuzz import make_fuzz_run, play

if __name__ == "__main__":
    sys.exit(run("synod.sim.sites", sys.argv[1:], make_fuzz_run, play))
