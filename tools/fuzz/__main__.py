# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs libFuzzer, through atheris, over the targets. The first byte of an input selects its target.

The corpus is kept, so that a later run continues from it. An input that raises an undocumented exception,
takes too long or allocates too much is saved in the output directory, and ends the run with a failure.
"""

import argparse
import resource
import sys
from pathlib import Path
from typing import Final

import atheris

with atheris.instrument_imports(include=["synod"]):
    from fuzz.targets import TARGETS

INPUT_BYTES_MAX: Final = 4096
INPUT_SEC_MAX: Final = 10
MEMORY_BYTES_MAX: Final = 1 << 30
"""The limit on the address space. A decoder that believes a length in its input gets a MemoryError."""


def main() -> None:
    """Fuzz for the given time, or repeat a saved input."""
    parser = argparse.ArgumentParser(prog="fuzz", description=__doc__)
    parser.add_argument("--seconds", type=int, default=300, help="duration of the run")
    parser.add_argument("--targets", default="", help=f"comma-separated; default: {','.join(TARGETS)}")
    parser.add_argument("--output", type=Path, default=Path("build/fuzz"))
    parser.add_argument("--input", default="", help="repeat this saved input, with the same --targets")
    options = parser.parse_args()
    names = options.targets.split(",") if options.targets else list(TARGETS)
    if unknown := [name for name in names if name not in TARGETS]:
        parser.error(f"'{unknown[0]}' is not a target; use one of: {', '.join(TARGETS)}")
    if options.seconds < 1:
        parser.error("--seconds must be at least 1")
    targets = [TARGETS[name] for name in names]
    corpus = options.output / f"corpus-{options.targets or 'all'}"
    corpus.mkdir(parents=True, exist_ok=True)
    for place, name in enumerate(names):
        for number, seed in enumerate(TARGETS[name].seeds()):
            (corpus / f"{name}-{number}").write_bytes(bytes([place]) + seed)

    def run(data: bytes) -> None:
        if data:
            targets[data[0] % len(targets)].run(data[1:])

    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    flags = [
        f"-max_total_time={options.seconds}", f"-max_len={INPUT_BYTES_MAX}", f"-timeout={INPUT_SEC_MAX}",
        f"-artifact_prefix={options.output}/", "-verbosity=0", "-print_final_stats=1",
    ]  # fmt: skip
    atheris.Setup([sys.argv[0], *flags, options.input or str(corpus)], run)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
