# SPDX-License-Identifier: LGPL-2.1-or-later
"""The entry point of synodd(8), which speeds up the imports.

After the agent was killed, imports take most of the time until it can renew the lease.
"""

import gc
from typing import Final

from synod.early.standard_streams import ensure_standard_streams
from synod.host.priority import lock_memory, share_nice_value
from synod.scripts import run

IMPORTS_NICE: Final = -8
"""The nice value during imports, which gives six times the CPU share of a normal service.

Imports compute for half a second. With a higher priority they would stall other services.
"""


def start() -> None:
    """Raise the scheduling priority, then import and run the agent."""
    ensure_standard_streams()
    share_nice_value(IMPORTS_NICE)
    gc.disable()  # main.py collects the garbage of the imports later
    from synod.agent.main import main

    gc.freeze()
    gc.enable()
    share_nice_value()
    lock_memory()
    main()


if __name__ == "__main__":
    run("synodd", start)
