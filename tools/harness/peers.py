# SPDX-License-Identifier: LGPL-2.1-or-later
"""The release and the versions of the programs with which the benchmarks compare Synod."""

import argparse
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from synod.lab import process, rootfs, sources

RELEASE: Final = sources.UNSTABLE
"""It has the newest peers, and its images expire every week. Synod's nodes get the same release."""
_QUERY_SEC: Final = 60.0


def add_option(parser: argparse.ArgumentParser) -> None:
    """Add ``--release`` to a tool that boots no nodes, and takes only the peer's program from an image."""
    parser.add_argument("--release", default=RELEASE, help=f"of the peer (default: {RELEASE})")


def announce(release: str, packages: Sequence[str], *names: str) -> Path:
    """Print the versions of the named packages in the image that has ``packages``, and return its root.

    The image is built if it is missing, and no node boots. Raises SynodError.
    """
    image = Path(rootfs.prepare(release, packages, None)[-1])
    argv = (
        "dpkg-query",
        f"--admindir={image}/var/lib/dpkg",
        "--showformat=${Package} ${Version}\n",
        "--show",
    )
    found = process.run((*argv, *names), what=f"read the versions in {image}", timeout=_QUERY_SEC)
    print(f"peer: {', '.join(found.splitlines())} (Debian {release})", flush=True)
    return image
