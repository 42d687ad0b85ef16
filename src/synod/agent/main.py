# SPDX-License-Identifier: LGPL-2.1-or-later
"""The main function of synodd(8), which runs until a signal arrives. Its start and exit affect no unit."""

import asyncio
import errno
import gc
import logging
import os
import signal
import sys
import traceback
from functools import partial
from typing import Any, NoReturn

from synod import __version__
from synod.agent.daemon import Daemon
from synod.agent.local.startup import Startup
from synod.agent.member.log_backend import load_backends
from synod.base.errors import ConfigError, ReplicaError, SynodError
from synod.base.exits import ExitStatus
from synod.base.messages import MessageId
from synod.host.journal import Journal, JournalHandler, Priority
from synod.host.notify import Notifier
from synod.host.paths import Paths
from synod.loop.tasks import reported, spawn

_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_SWITCH_SEC = 0.0005
"""How long the loop may wait for a busy thread after each system call. Python's default is 5 ms."""
_COLLECT_SEC = 2.0
"""When to collect the garbage of the imports. That takes 30 ms, which must not delay the first renewal."""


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
    try:
        startup = Startup(paths)
    except ConfigError as error:
        journal.send(str(error), priority=Priority.ERR)
        sys.exit(ExitStatus.NOT_CONFIGURED)
    journal.level = Priority[startup.settings.log_level.upper()]
    load_backends(startup.settings)
    # uvloop would save almost no time, and its TLS transports behave differently after the handshake.
    asyncio.run(_run(paths, startup, journal))


async def _run(paths: Paths, startup: Startup, journal: Journal) -> None:
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(partial(handle_error, startup, journal))
    loop.call_later(_COLLECT_SEC, _collect_imports)
    with reported():
        daemon = Daemon(paths, startup, journal, Notifier())
        serving = asyncio.ensure_future(daemon.run())
        for number in _SIGNALS:
            loop.add_signal_handler(number, daemon.end)
        ending = spawn(daemon.until_ended())
        ending.add_done_callback(lambda _: serving.cancel())
        loop.add_signal_handler(signal.SIGHUP, daemon.reload)
        try:
            await serving
        except asyncio.CancelledError:
            await daemon.stop()


def _collect_imports() -> None:
    """Free 2 MB: each dataclass with slots has replaced the class that was declared."""
    gc.unfreeze()
    gc.collect()
    gc.freeze()


def handle_error(
    startup: Startup, journal: Journal, _: asyncio.AbstractEventLoop, context: dict[str, Any]
) -> None:
    """End the agent after an error that nothing has handled (docs/safety.md, 4.10).

    asyncio also reports two kinds of I/O errors that lose nothing: the result of a future whose waiter was
    cancelled, and a failed accept(2), which it retries.
    """
    error = context.get("exception")
    is_harmless = "future" in context or "socket" in context
    if error is None or (is_harmless and isinstance(error, OSError | EOFError | SynodError)):
        journal.send(f"{context['message']}, ignoring: {error!r}", priority=Priority.DEBUG)
    else:
        _end(startup, journal, error)


def _end(startup: Startup, journal: Journal, error: BaseException) -> NoReturn:
    """Exit at once, as if killed. Any cleanup would run on a state that is known to be wrong."""
    try:
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        text = str(error) if isinstance(error, SynodError) else f"internal error: {error!r}"
        if isinstance(error, ReplicaError):
            startup.halted(error)
        elif getattr(error.__cause__, "errno", None) != errno.ENOSPC:  # the next agent waits for space
            startup.failed(text)
        details = "" if isinstance(error, SynodError) else "\n" + "".join(traceback.format_exception(error))
        journal.send(f"Exiting: {text}{details}", priority=Priority.ERR, message_id=MessageId.AGENT_FAILED)
    finally:
        os._exit(ExitStatus.FAILURE)
