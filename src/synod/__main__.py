# SPDX-License-Identifier: LGPL-2.1-or-later
"""Starts synodctl, also as ``python -m synod``."""

import gc
from typing import Final, NoReturn

from synod.scripts import run

YOUNG_OBJECTS_MAX: Final = 50_000
"""New objects between two searches for garbage. Plans and simulations make many objects, but few cycles."""


def start() -> NoReturn:
    """Import synodctl and run it."""
    gc.disable()  # imports leave little garbage, but the search for it takes a tenth of their time
    from synod.cli.main import main

    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS_MAX)
    gc.enable()
    main()


if __name__ == "__main__":
    run("synodctl", start)
