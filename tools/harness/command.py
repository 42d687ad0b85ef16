# SPDX-License-Identifier: LGPL-2.1-or-later
"""The command line that the tools share: common options, signals, and errors as one line."""

import argparse
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol, TypeVar

from synod.base.errors import SynodError, UsageError


class _Named(Protocol):
    @property
    def name(self) -> str: ...


N = TypeVar("N", bound=_Named)


def make_parser(target: str, description: str, output: str, *, release: str = "") -> argparse.ArgumentParser:
    """Return the parser of a make target, with ``--output`` (default: build/OUTPUT).

    A tool that boots nodes passes their default ``release``, and also gets ``--release`` and ``--deb``.
    """
    parser = argparse.ArgumentParser(prog=f"make {target}", description=description)
    parser.add_argument("--output", type=Path, default=Path("build", output), help="directory for results")
    if release:
        parser.add_argument("--release", default=release, help=f"of the nodes (default: {release})")
        parser.add_argument("--deb", type=Path, help="package of Synod (default: the newest in build/)")
    return parser


def run(parser: argparse.ArgumentParser, work: Callable[[argparse.Namespace], int]) -> int:
    """Parse the arguments, create the output directory, call ``work``; return the exit status.

    SIGINT and SIGTERM raise SystemExit, so that ``with`` blocks remove their labs. A SynodError is printed
    as one line and gives the exit status of synodctl(1). Its notes are saved in the output directory.
    """
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, frame: sys.exit(128 + number))
    try:
        if "deb" in options and options.deb is None:
            options.deb = _newest_deb()
        _create(options.output)
        return work(options)
    except SynodError as error:
        print(f"{parser.prog.removeprefix('make ')}: {error}", file=sys.stderr)
        if notes := getattr(error, "__notes__", ()):
            (path := options.output / "diagnostics.txt").write_text("\n".join(notes), encoding="utf-8")
            print(f"the nodes' status and journals: {path}", file=sys.stderr)
        return int(error.exit_status)


def positive(text: str) -> int:
    """Parse an option that is an integer of 1 or more."""
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError("at least 1")
    return number


def select(items: Sequence[N], names: str, noun: str) -> list[N]:
    """Return the items named in a comma-separated list, or all for an empty one; raise UsageError."""
    known = {item.name: item for item in items}
    wanted = names.split(",") if names else list(known)
    if unknown := [name for name in wanted if name not in known]:
        raise UsageError(f"no {noun} '{unknown[0]}'; there are {', '.join(known)}")
    return [known[name] for name in wanted]


def _create(directory: Path) -> None:
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise UsageError(f"cannot create '{directory}': {error.strerror}") from error


def _newest_deb() -> Path:
    found = max(Path("build").glob("synod_*.deb"), key=lambda path: path.stat().st_mtime, default=None)
    if found is None:
        raise SynodError("there is no package of Synod in build/; try: make deb")
    return found
