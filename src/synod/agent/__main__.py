# SPDX-License-Identifier: LGPL-2.1-or-later
"""The entry point of synodd(8), which speeds up the imports.

After the agent was killed, imports take most of the time until it can renew the lease.
"""

import gc
import sys
from importlib import import_module
from typing import Final

from synod.early.standard_streams import ensure_standard_streams
from synod.host.libraries import load_by_module, stop_interning_paths
from synod.host.priority import lock_memory, share_nice_value

IMPORTS_NICE: Final = -8
"""The nice value during imports, which gives six times the CPU share of a normal service.

Imports compute for half a second. With a higher priority they would stall other services.
"""

REQUIRED: Final = ("os.memfd_create", "os.pidfd_open", "signal.pidfd_send_signal", "fcntl.F_SEAL_SHRINK")
"""Python lacks these if it was built for an old C library. Some are first needed to fence a node."""


def start() -> None:
    """Check the interpreter and raise the scheduling priority, then import and run the agent."""
    ensure_standard_streams()
    parts = {name: name.split(".") for name in REQUIRED}
    missing = [name for name, (module, key) in parts.items() if not hasattr(import_module(module), key)]
    if missing:
        sys.exit(f"synodd: {sys.executable} lacks {', '.join(missing)}; use the distribution's Python")
    share_nice_value(IMPORTS_NICE)
    gc.disable()  # main.py collects the garbage of the imports later
    load_by_module()
    from synod.agent.main import main

    stop_interning_paths()
    gc.freeze()
    gc.enable()
    share_nice_value()
    lock_memory()
    main()


if __name__ == "__main__":
    start()
