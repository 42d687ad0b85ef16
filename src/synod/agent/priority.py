# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes Nice= of synod.service effective where CPUWeight= is not.

Without the cpu controller, as in most containers, the kernel shares processors evenly among sessions, and a
nice value only ranks the threads within a session. Each service is a session, so the agent would get the
same share as each of hundreds of waiters. Source: sched(7), "The autogroup feature".
"""

import contextlib
import os
from pathlib import Path
from typing import Final

AUTOGROUP: Final = Path("/proc/self/autogroup")


def share_nice_value(lowest: int = -20) -> None:
    """Apply this process's nice value to its session, unless another process, such as a shell, leads it.

    ``lowest`` is the lowest nice value to set, from -20 (the highest priority) to 19.
    """
    if os.getsid(0) == os.getpid():
        with contextlib.suppress(OSError):  # the kernel has no autogroups, or permission is denied
            AUTOGROUP.write_text(str(max(lowest, os.getpriority(os.PRIO_PROCESS, 0))), encoding="ascii")
