# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds and removes the resources that labs have left on this machine.

A lab's state file may be missing after a crash, so control groups, namespaces and directories are found by
their names. ``remove`` therefore works in any state, and may itself be interrupted and repeated.
"""

import contextlib
import shutil
from pathlib import Path

from synod.base.errors import NoSuchObjectError
from synod.lab import cgroup, limits, network, state


def labs() -> tuple[str, ...]:
    """Return the sorted names of all labs that have any resource left."""
    return tuple(sorted({*state.names(), *cgroup.names(), *network.labs()}))


def orphans() -> tuple[str, ...]:
    """Return the labs whose creation was interrupted, or whose owner process has exited."""
    return tuple(name for name in labs() if _is_orphan(name))


def remove(name: str, directory: Path) -> None:
    """Kill a lab's processes and remove its resources. ``directory`` is used if it has no state file."""
    # There is no state file if the lab was interrupted before that was written, or after it was removed.
    with contextlib.suppress(NoSuchObjectError):
        directory = Path(state.load(name).directory)
    cgroup.destroy(name)
    network.remove_all(name)
    if (directory / name).is_dir():
        shutil.rmtree(directory / name)
    state.forget(name)
    if not labs():
        cgroup.remove_root()
        limits.restore()


def _is_orphan(name: str) -> bool:
    try:
        lab = state.load(name)
    except NoSuchObjectError:
        return True
    return not lab.owner.is_alive() if lab.owner is not None else not lab.complete
