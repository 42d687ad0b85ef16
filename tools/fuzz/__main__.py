# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs libFuzzer, through atheris, over one target after the other, each for an equal share of the time.

The corpora are kept, so that a later run continues from them. An input that raises an undocumented
exception, takes too long or allocates too much is saved as TARGET.KIND-HASH, and makes the run fail.
"""

import argparse
import os
import re
import resource
import sys
from pathlib import Path
from typing import Final, NoReturn

import atheris

with atheris.instrument_imports(include=["synod"]):
    from fuzz.targets import TARGETS

INPUT_BYTES_MAX: Final = 4096
INPUT_SEC_MAX: Final = 10
MEMORY_BYTES_MAX: Final = 1 << 30
"""The limit on the address space. A decoder that believes a length in its input gets a MemoryError."""


def _fuzz(name: str, seconds: int, output: Path) -> NoReturn:
    """Fuzz a target in this process, which libFuzzer ends."""
    corpus = output / "corpus" / name
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(TARGETS[name].seeds()):
        (corpus / f"seed-{number}").write_bytes(seed)
    with (output / f"{name}.log").open("w") as log:
        os.dup2(log.fileno(), sys.stdout.fileno())
        os.dup2(log.fileno(), sys.stderr.fileno())
    flags = [
        f"-max_total_time={seconds}",
        f"-max_len={INPUT_BYTES_MAX}",
        f"-timeout={INPUT_SEC_MAX}",
        f"-artifact_prefix={output}/{name}.",
        "-print_final_stats=1",
    ]
    atheris.Setup([sys.argv[0], *flags, str(corpus)], lambda data: TARGETS[name].run(data))
    atheris.Fuzz()
    sys.exit(0)


def _run(name: str, seconds: int, output: Path) -> bool:
    """Fuzz a target in a child process, print the result, and return whether no defect was found."""
    # Not multiprocessing, whose children skip the exit handler in which libFuzzer saves a failing input.
    if not (child := os.fork()):
        _fuzz(name, seconds, output)
    _, status = os.waitpid(child, 0)
    log = output / f"{name}.log"
    count = re.search(r"number_of_executed_units: (\d+)", log.read_text(errors="replace"))
    result = f"FAILED, see {log}" if status else "no defect"
    print(f"{name:20} {count[1] if count else '?':>9} inputs, {result}", flush=True)
    return not status


def main() -> int:
    """Fuzz for the given time, or repeat a saved input; return the exit status."""
    parser = argparse.ArgumentParser(prog="fuzz", description=__doc__)
    parser.add_argument("--seconds", type=int, default=300, help="in all; each target gets at least 1")
    parser.add_argument("--targets", default="", help=f"comma-separated; default: {','.join(TARGETS)}")
    parser.add_argument("--output", type=Path, default=Path("build/fuzz"))
    parser.add_argument("--input", default="", help="repeat this saved input")
    options = parser.parse_args()
    names = options.targets.split(",") if options.targets else list(TARGETS)
    if options.input:
        names = [Path(options.input).name.partition(".")[0]]
    if unknown := [name for name in names if name not in TARGETS]:
        parser.error(f"'{unknown[0]}' is not a target; use one of: {', '.join(TARGETS)}")
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    if options.input:
        TARGETS[names[0]].run(Path(options.input).read_bytes())
        return 0
    results = [_run(name, max(options.seconds // len(names), 1), options.output) for name in names]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
