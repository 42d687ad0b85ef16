# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-footprint``: measures what a node costs, each figure beside its peer.

Prints a table and, as the last line, one JSON object, whose ratios are below 1 where Synod needs less. The
exit status is 0, also if a target is missed, or as in synodctl(1) after a failure.
"""

import argparse
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from bench.footprint import addresses, agent, memory, reload, steps
from bench.footprint.figures import Figures
from harness import command, peers


class Key(NamedTuple):
    """A subject, by its name in KEYS=."""

    name: str
    measure: Callable[[Figures, str, Path, int], None]
    """Gets the release of the nodes, the package and the number of rounds."""


_KEYS: Final = (
    Key("memory", memory.measure),
    Key("reload", reload.measure),
    Key("attribute", steps.measure),
    Key("takeover", agent.measure_takeover),
    Key("restart", agent.measure_restart),
    Key("addresses", addresses.measure),
)


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser("bench-footprint", "What a node costs.", "bench", release=peers.RELEASE)
    parser.add_argument("--rounds", type=command.positive, default=5, help="runs of each (default: 5)")
    names = ",".join(key.name for key in _KEYS)
    parser.add_argument("--keys", default="", help=f"what to measure (default: {names})")
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    begin, figures = time.monotonic(), Figures()
    for key in command.select(_KEYS, options.keys, "key"):
        key.measure(figures, options.release, options.deb, options.rounds)
    print("", *figures.table(), "", f"all of it took {time.monotonic() - begin:.0f} s", sep="\n")
    print(figures.result(), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
