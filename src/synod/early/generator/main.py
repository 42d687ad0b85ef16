# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synod-generator(8)."""

import posix
import sys

from synod.early.generator.output import write_all
from synod.early.generator.plan import plan_others
from synod.early.generator.preview import read_tree
from synod.early.paths import MEMBER, root_directory


def main(arguments: list[str]) -> int:
    """Return the exit status. After an exception, generators/synod-generator keeps the gates closed."""
    if len(arguments) not in (2, 4):
        print("usage: synod-generator NORMAL-DIR [EARLY-DIR LATE-DIR]", file=sys.stderr)
        return 2
    root = root_directory()
    if not posix.access(f"{root}/{MEMBER}", posix.F_OK):
        return 0
    tree = read_tree(root, arguments[1])
    early = arguments[2] if len(arguments) == 4 else arguments[1]
    try:
        return 0 if write_all(arguments[1], early, tree, plan_others(tree)) else 1
    except OSError as error:
        print("synod-generator: " + arguments[1] + ": " + (error.strerror or ""), file=sys.stderr)
        return 1
