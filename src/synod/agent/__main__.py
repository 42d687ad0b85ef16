# SPDX-License-Identifier: LGPL-2.1-or-later
"""The first lines of synodd(8): after a kill its imports are most of what the lease has to outlast."""

import gc
from typing import Final

from synod.agent.priority import share_nice_value

IMPORTS_NICE: Final = -8
"""Six times the share of a service. They compute for half a second: with more, services stand still."""


def start() -> None:
    """Get ahead of other processes, then load and run the agent."""
    share_nice_value(IMPORTS_NICE)
    gc.disable()  # nothing that is imported becomes garbage, now or later
    from synod.agent.main import main

    gc.freeze()
    gc.enable()
    share_nice_value()
    main()


if __name__ == "__main__":
    start()
