# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the agent and the fence daemon responsive on a machine that is short of CPU time or of memory.

Without the cpu controller, as in most containers, the kernel shares processors evenly among sessions, and a
nice value only ranks the threads within a session. Each service is a session, so the agent would get the
same share as each of hundreds of waiters. Source: sched(7), "The autogroup feature".
"""

import ctypes
import os
import resource
import time
from pathlib import Path
from typing import Final

AUTOGROUP: Final = Path("/proc/self/autogroup")
RETRY_SEC: Final = 0.025
ATTEMPTS_MAX: Final = 16
"""Without CAP_SYS_ADMIN, Linux allows one change of an autogroup in 0.1 s, for all containers together."""
MCL_CURRENT_FUTURE_ONFAULT: Final = (0x7, 0xE000)
"""The flags of mlockall(2). The second value is that of PowerPC, SPARC and Alpha, which reject the first."""


def lock_memory() -> None:
    """Keep every page that the agent has used in memory, because waiting for a disk could cost the lease.

    Does nothing without CAP_IPC_LOCK. MemoryMin= is no alternative: it needs a setting in system.slice too.
    """
    # With a limit of 0, only CAP_IPC_LOCK permits the call. Under another limit, allocations could fail.
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]))
    for flags in MCL_CURRENT_FUTURE_ONFAULT:
        if ctypes.CDLL(None).mlockall(flags) == 0:
            return


def share_nice_value(lowest: int = -20) -> None:
    """Apply this process's nice value to its session, unless another process, such as a shell, leads it.

    ``lowest`` is the lowest nice value to set, from -20 (the highest priority) to 19.
    """
    if os.getsid(0) != os.getpid():
        return
    for _ in range(ATTEMPTS_MAX):
        try:
            AUTOGROUP.write_text(str(max(lowest, os.getpriority(os.PRIO_PROCESS, 0))), encoding="ascii")
        except BlockingIOError:
            time.sleep(RETRY_SEC)
        except OSError:
            return  # the kernel has no autogroups, or permission is denied
        else:
            return
