# SPDX-License-Identifier: LGPL-2.1-or-later
"""Records the simulator's traces of many seeds, or compares them with a recording.

Record before a refactoring and compare after it: equal traces show that the behaviour of the engine, the
log and the planner has not changed. The exit status is 0 if all are equal, 1 if not, 2 for a wrong call.
"""

import argparse
import sys
from pathlib import Path

from simtest import fuzz as cluster
from simtest.log import fuzz as log
from soak.soak import collect_rarely

DIFFERENCES_MAX = 5
"""The comparison stops after this many differences: more of them would tell nothing new."""


def trace_line(seed: int) -> str:
    """Run the cluster's and the log's fuzz run of a seed; return the seed, and steps and digest of each."""
    worlds = cluster.play(cluster.make_fuzz_run(seed)), log.play(log.make_fuzz_run(seed))
    return " ".join([str(seed), *(f"{world.steps} {world.trace[:16]}" for world in worlds)])


def record(path: Path, seeds: range) -> int:
    """Write one line for each seed."""
    with path.open("w") as file:
        for seed in seeds:
            print(trace_line(seed), file=file, flush=True)
    print(f"{path}: {len(seeds)} seeds recorded")
    return 0


def compare(path: Path, seeds: range) -> int:
    """Run the seeds again and print those whose line differs from the recorded one."""
    recorded = {line.partition(" ")[0]: line for line in path.read_text().splitlines()}
    if (missing := next((seed for seed in seeds if str(seed) not in recorded), None)) is not None:
        print(f"{path}: seed {missing} is not recorded; choose others with --from, --seeds", file=sys.stderr)
        return 2
    differences = 0
    for seed in seeds:
        if (line := trace_line(seed)) != recorded[str(seed)]:
            print(f"recorded {recorded[str(seed)]}\nnow      {line}", flush=True)
            differences += 1
            if differences == DIFFERENCES_MAX:
                break
    if differences:
        print("The traces differ. Run 'python3 -m simtest SEED' in both trees and compare the output.")
        return 1
    print(f"{len(seeds)} seeds have identical traces")
    return 0


def main(arguments: list[str]) -> int:
    """Parse the command line and return the exit status."""
    parser = argparse.ArgumentParser(prog="traces", description=__doc__.partition("\n")[0])
    parser.add_argument("verb", choices=("record", "compare"))
    parser.add_argument("file", type=Path)
    parser.add_argument("--from", dest="first", type=int, default=0, metavar="SEED", help="the first seed")
    parser.add_argument("--seeds", type=int, default=1000, metavar="COUNT", help="how many")
    options = parser.parse_args(arguments)
    if options.seeds < 1 or options.first < 0:
        parser.error("--from must not be negative, and --seeds must be at least 1")
    collect_rarely()
    verb = record if options.verb == "record" else compare
    try:
        return verb(options.file, range(options.first, options.first + options.seeds))
    except OSError as error:
        print(f"{options.file}: {error.strerror}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
