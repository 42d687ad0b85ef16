# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs a large cluster in the simulator (tools/simtest/scale), and prints the time of each phase.

The last line is a JSON object. Its times are in seconds: ``wall_sec`` and ``cpu_sec`` of this process, and
``simulated_sec`` of the cluster. The exit status is 1 if an invariant was violated or a phase did not end.
"""

import argparse
import gc
import json
import os
import resource
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from simtest.core.cli import describe
from simtest.scale.scenario import NODES_MIN, VOTERS, Scenario
from soak.soak import use_compiled
from synod.base.usec import USEC_PER_SEC

NODES_PER_UNIT_MAX: Final = 10
"""The check for busy loops allows log writes in proportion to the units, and all nodes join at once."""


def measure(nodes: int, units: int, *, seed: int, is_shared: bool) -> dict[str, object]:
    """Play the scenario, print a line after each phase, and return the results."""
    scenario = Scenario(nodes, units, seed=seed, is_shared=is_shared)
    world = scenario.world

    def counters() -> dict[str, float]:
        return {
            "wall_sec": time.monotonic(),
            "cpu_sec": time.process_time(),
            "simulated_sec": world.clock.now / USEC_PER_SEC,
            "steps": world.steps,
            "entries": len(world.log.committed),
        }

    def since(begin: dict[str, float]) -> dict[str, float]:
        return {key: round(value - begin[key], 1) for key, value in counters().items()}

    first = last = counters()
    phases: dict[str, dict[str, float]] = {}
    _print_row("phase", *first)
    for name in scenario.play():
        phases[name], last = since(last), counters()
        _print_row(name, *phases[name].values())
    return {
        "nodes": nodes,
        "units": units,
        "seed": seed,
        "shared_replica": is_shared,
        **since(first),
        "rss_mib": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
        "reattach_sec": scenario.reattach_usec / USEC_PER_SEC,
        "phases": phases,
    }


def _print_row(name: str, *values: object) -> None:
    sys.stdout.write(f"{name:<13}{''.join(f'{value!s:>15}' for value in values)}\n")
    sys.stdout.flush()


def main(arguments: list[str]) -> int:
    """Parse the command line, run the scenario, and return the exit status."""
    parser = argparse.ArgumentParser(prog="soak.scale", description=__doc__.partition("\n")[0])
    parser.add_argument("nodes", type=int, help=f"the number of nodes; all but {VOTERS} are satellites")
    parser.add_argument("units", type=int, help="the number of units")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--shared", action="store_true", help="let the satellites share one replica")
    parser.add_argument("--compiled", type=Path, metavar="FOLDER", help="run a copy that mypyc compiles")
    options = parser.parse_args(arguments)
    if options.nodes < NODES_MIN:
        parser.error(f"the scenario needs at least {NODES_MIN} nodes")
    if options.units < (units_min := options.nodes // NODES_PER_UNIT_MAX + 1):
        parser.error(f"{options.nodes} nodes need at least {units_min} units")
    if options.compiled and use_compiled(options.compiled, sys.stdout):
        command = [sys.executable, "-B", "-m", "soak.scale", str(options.nodes), str(options.units)]
        command += [f"--seed={options.seed}", *(["--shared"] if options.shared else [])]
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        return subprocess.run(command, env=environment, check=False).returncode
    try:
        results = measure(options.nodes, options.units, seed=options.seed, is_shared=options.shared)
    except AssertionError as error:
        sys.stderr.write(f"{describe(error)}\n")
        return 1
    sys.stdout.write(f"{json.dumps(results)}\n")
    return 0


if __name__ == "__main__":
    # Nearly everything that survives a young collection lives until the end, so older ones find little.
    gc.set_threshold(20_000, 1 << 30, 1 << 30)
    sys.exit(main(sys.argv[1:]))
