# SPDX-License-Identifier: LGPL-2.1-or-later
"""The state of this node's annotated units, read from PID 1 through pystemd, for synodctl without an agent.

Source: org.freedesktop.systemd1(5), ListUnitsByNames() and ListUnitsByPatterns().
"""

import multiprocessing
import signal
from collections.abc import Sequence
from multiprocessing.connection import Connection
from typing import Final

from pystemd.dbusexc import DBusBaseError
from pystemd.dbuslib import DBus
from pystemd.systemd1 import Manager

from synod.base.errors import StorageError
from synod.host.generated import Generated
from synod.host.paths import Paths

TIMEOUT_SEC: Final = 3.0
"""Short, because the user is waiting for an error. PID 1 replies in milliseconds unless it is reloading."""


def active_states(paths: Paths) -> dict[str, str]:
    """Return the ActiveState of each annotated unit, sorted by name; for a template, its loaded instances.

    The result is empty if no unit is annotated, there is no bus, or PID 1 does not reply within TIMEOUT_SEC.
    """
    try:
        names = Generated(paths).units()
    except StorageError:
        return {}
    if not names:
        return {}
    # pystemd takes no timeout and holds the GIL while it waits, so the calls run in a child process.
    context = multiprocessing.get_context("fork")
    receiver, sender = context.Pipe(duplex=False)
    child = context.Process(target=_send_states, args=(names, sender))
    child.start()
    sender.close()
    try:
        return dict(sorted(receiver.recv())) if receiver.poll(TIMEOUT_SEC) else {}
    except EOFError:
        return {}
    finally:
        child.kill()
        child.join()
        receiver.close()


def _send_states(names: Sequence[str], sender: Connection) -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C must not print a traceback of the child
    plain = [name.encode() for name in names if "@." not in name]
    patterns = [name.replace("@.", "@*.").encode() for name in names if "@." in name]
    try:
        with DBus() as bus, Manager(bus=bus) as manager:
            rows = manager.Manager.ListUnitsByNames(plain) if plain else []
            rows += manager.Manager.ListUnitsByPatterns([], patterns) if patterns else []
    except DBusBaseError:
        return
    sender.send([(name.decode(), state.decode()) for name, _, _, state, *_ in rows])
