# SPDX-License-Identifier: LGPL-2.1-or-later
"""Keeps the agent from changing /var/lib/synod if an unknown version has written any of its files.

Several owners replace a file that they cannot read, and an open log is appended to before its last entry is
applied. So the agent reads all files first. A new file with a format needs a line in require_known().
"""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from synod import __version__
from synod.agent.history import store
from synod.agent.local.fencer import read_checks
from synod.agent.member.membership import MembershipFiles
from synod.agent.recovery.generation import read_generation
from synod.base.errors import SynodError, UnknownVersionError
from synod.host import unit_files
from synod.host.paths import Paths
from synod.log.wal.inspect import committed_state
from synod.log.wal.wal import FILE
from synod.model.levels import SUPPORTED_LEVEL
from synod.net.keychain import load_ring
from synod.net.keys import load_identity


def require_known(paths: Paths) -> None:
    """Raise UnknownVersionError for the first file of an unknown version. Owners report any other fault."""
    with suppress(OSError):
        if paths.checked_version.read_text(errors="replace") == __version__:
            return  # an agent that restarts under a running lease has no time to read the log twice
    files = MembershipFiles(paths)
    readers: tuple[Callable[[], object], ...] = (
        files.load,
        lambda: read_generation(files),
        lambda: load_identity(paths.keys),
        lambda: load_ring(paths.keys),
        lambda: _read_log(paths.log / FILE),
        lambda: _read_log(paths.record / FILE),
        lambda: store.require_known(paths.history),
        lambda: read_checks(paths.fence_checks),
        lambda: unit_files.read_installed(paths),
        lambda: unit_files.read_undo_record(paths),
    )
    for read in readers:
        try:
            read()
        except UnknownVersionError:
            raise
        except SynodError:
            continue
    with suppress(OSError):
        paths.checked_version.write_text(__version__)


def _read_log(path: Path) -> None:
    if (level := committed_state(path).level) > SUPPORTED_LEVEL:
        raise UnknownVersionError(path, f"it has feature level {level}")
