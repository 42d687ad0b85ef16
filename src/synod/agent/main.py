# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synodd(8), which runs until a signal arrives. Its start and exit affect no unit."""

import asyncio
import logging
import signal
import sys

from synod import __version__
from synod.agent.daemon import Daemon
from synod.base.errors import StorageError, SynodError
from synod.base.exits import ExitStatus
from synod.config.settings import load_settings
from synod.host.journal import Journal, JournalHandler, Priority
from synod.host.notify import Notifier
from synod.host.paths import Paths

_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_SWITCH_SEC = 0.0005
"""How long the loop may wait for a busy thread after each system call. Python's default is 5 ms."""


def main() -> None:
    """Run the agent."""
    if "--version" in sys.argv[1:]:
        sys.stdout.write(f"synodd {__version__}\n")
        return
    sys.setswitchinterval(_SWITCH_SEC)
    journal, paths = Journal(), Paths.from_environment()
    handlers = [JournalHandler(journal)]
    logging.basicConfig(level=logging.DEBUG, format="%(message)s", handlers=handlers, force=True)
    # asyncio warns about each frame written to a stream that just broke.
    logging.getLogger("asyncio").setLevel(logging.ERROR)
    daemon: Daemon | None = None
    try:
        loaded = load_settings(paths.root)
        for warning in loaded.warnings:
            journal.send(warning, priority=Priority.WARNING)
        journal.level = Priority[loaded.settings.log_level.upper()]
        daemon = Daemon(paths, loaded.settings, journal, Notifier())
        asyncio.run(_run(daemon))
    except* SynodError as group:
        errors = _leaves(group)
        for error in errors:
            journal.send(str(error), priority=Priority.ERR)
        # An error during start-up is permanent (RestartPreventExitStatus=6), unless it is a storage error
        # such as a full disk. A later error may be temporary.
        may_pass = (daemon is not None and daemon.has_begun) or all(
            isinstance(error, StorageError) for error in errors
        )
        sys.exit(ExitStatus.FAILURE if may_pass else ExitStatus.NOT_CONFIGURED)


async def _run(daemon: Daemon) -> None:
    serving = asyncio.ensure_future(daemon.run())
    loop = asyncio.get_running_loop()
    for number in _SIGNALS:
        loop.add_signal_handler(number, serving.cancel)
    loop.add_signal_handler(signal.SIGHUP, daemon.reload)
    try:
        await serving
    except asyncio.CancelledError:
        await daemon.stop()


def _leaves(group: BaseExceptionGroup[SynodError]) -> list[SynodError]:
    found: list[SynodError] = []
    for error in group.exceptions:
        found += _leaves(error) if isinstance(error, BaseExceptionGroup) else [error]
    return found
