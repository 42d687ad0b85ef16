# SPDX-License-Identifier: LGPL-2.1-or-later
"""Makes Nice= of synod.service count where CPUWeight= does not.

Without the cpu controller, as in most containers, the kernel shares processors evenly among sessions, and a
nice value ranks only the threads of one. Each service is a session, so the agent would be one among hundreds
of waiters. Source: sched(7), "The autogroup feature".
"""

import contextlib
import os
from pathlib import Path
from typing import Final

AUTOGROUP: Final = Path("/proc/self/autogroup")


def share_nice_value(lowest: int = -20) -> None:
    """Give this process's session its nice value, unless that is somebody else's, such as a shell's.

    ``lowest`` limits how far ahead the session gets: from -20, the farthest, to 19.
    """
    if os.getsid(0) == os.getpid():
        with contextlib.suppress(OSError):  # a kernel without the feature, or no right to be ahead
            AUTOGROUP.write_text(str(max(lowest, os.getpriority(os.PRIO_PROCESS, 0))), encoding="ascii")
