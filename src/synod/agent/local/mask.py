# SPDX-License-Identifier: LGPL-2.1-or-later
"""Tells whether synod.service is masked (docs/safety.md, 4.1).

PID 1 forgets the settings of a masked unit. It then ends the agent without ExecStop=, or aborts it because
it no longer accepts its pings, and starts no other. An armed watchdog would reset the machine.
"""

import contextlib
import os
from typing import Final

from synod.agent.local.jobs import JobRunner
from synod.base.errors import SynodError
from synod.base.ids import UnitName
from synod.host.paths import Paths

DEPARTURE_SEC: Final = 10
"""How long a masked agent tries to commit its stop, as long as ExecStop= would."""
_UNIT: Final = UnitName("synod.service")


async def is_masked(paths: Paths, jobs: JobRunner) -> bool:
    """Whether synod.service is loaded as masked. PID 1 may hang, so it is asked only if the link exists."""
    links = (paths.local_units / _UNIT, paths.runtime_units / _UNIT)
    if any(os.path.realpath(link) == os.devnull for link in links):  # noqa: ASYNC240 (no disk is read)
        with contextlib.suppress(SynodError):
            return (await jobs.read(_UNIT)).load == "masked"
    return False
