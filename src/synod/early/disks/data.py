# SPDX-License-Identifier: LGPL-2.1-or-later
"""The process of synod-disks.service that looks where services keep their data.

It calls the agent with its last results, and the reply comes when further looks are due
(agent/local/data.py). A child makes the looks, and names each directory before it reads it. So a disk that
hangs is reported with its path, and delays the other units only once.
"""

import atexit
import ctypes
import gc
import json
import os
import select
import signal
import socket
import sys
import time
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, cast

from synod.early.agent_call import call
from synod.early.disks.data_evidence import Look, processes_by_unit, unreadable
from synod.early.disks.storage import Storage
from synod.early.mount_table import read_table

if TYPE_CHECKING:
    from synod.api.parameters import FoundData
    from synod.api.replies import DataOrder, DataOrders

AGENT_SEC = 30
"""More than the agent waits for a look to become due."""
RETRY_SEC = 0.5
HUNG_SEC = 5
"""How long a directory may take to answer. A disk that has to spin up needs less."""
END_SEC = 0.2
"""How long the service's stop waits for the child, which may hang."""
_PR_SET_PDEATHSIG = 1


def start(agent_socket: str) -> None:
    """Fork the process. It ends with its parent, and if it fails it ends its parent, which is restarted."""
    gc.freeze()  # a collection would copy the pages that the processes share
    parent, (reader, writer) = os.getpid(), os.pipe()
    if child := os.fork():
        os.close(writer)
        atexit.register(_end, child, reader)
        return
    try:
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
        looker, found = Looker(), list["FoundData"]()
        while os.getppid() == parent:
            has_succeeded, reply = call("report-data", {"found": found}, AGENT_SEC, agent_socket)
            found = looker.look(cast("DataOrders", reply)) if has_succeeded else []
            time.sleep(0 if has_succeeded else RETRY_SEC)
    except Exception:  # noqa: BLE001 (a forked process must not return into its parent's code)
        _print_error()
        os.kill(parent, signal.SIGKILL)
    finally:
        os._exit(0)


def _print_error() -> None:
    """Print the current exception. The module traceback would take 2 MB."""
    sys.excepthook(*sys.exc_info())


def _end(child: int, pipe: int) -> None:
    """End the process and its child before its parent exits. PID 1 would otherwise report them as left over.

    Both hold the other end of ``pipe``.
    """
    with suppress(OSError):
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
        select.select([pipe], [], [], END_SEC)


class Looker:
    """Has a child make the looks, and replaces it if it hangs or fails."""

    def __init__(self) -> None:
        self._child: _Child | None = None
        self._hung: dict[str, tuple[int, str]] = {}
        """For a unit: the child that has not ended, and the directory that it reads."""

    def look(self, reply: "DataOrders") -> "list[FoundData]":
        """Return a result for each order."""
        self._hung = {unit: one for unit, one in self._hung.items() if not os.waitpid(one[0], os.WNOHANG)[0]}
        found: dict[str, FoundData] = {}
        while left := [order for order in reply["orders"] if order["unit"] not in found]:
            if hung := [order for order in left if order["unit"] in self._hung]:
                found |= {
                    one["unit"]: unreadable(one, self._hung[one["unit"]][1], "no answer") for one in hung
                }
            else:
                found |= {one["unit"]: one for one in self._ask_child(left, reply["guarded"])}
        return list(found.values())

    def _ask_child(self, orders: "list[DataOrder]", guarded: list[str]) -> "list[FoundData]":
        """Return the results up to the first order that hangs or fails."""
        if self._child is not None and os.waitpid(self._child.pid, os.WNOHANG)[0]:
            self._child.close()  # its end between two looks says nothing about a unit
            self._child = None
        child = self._child = self._child or _Child()
        found, path = list["FoundData"](), ""
        try:
            _send(child.socket, {"orders": orders, "guarded": guarded})
            while len(found) < len(orders):
                if isinstance(item := json.loads(child.lines.readline()), str):
                    path = item
                else:
                    found.append(item)
                    path = ""
        except (OSError, ValueError) as error:
            self._child, order = None, orders[len(found)]
            child.close()
            os.kill(child.pid, signal.SIGKILL)
            if isinstance(error, TimeoutError):
                self._hung[order["unit"]] = child.pid, path
            else:
                os.waitpid(child.pid, 0)
                found.append(unreadable(order, path, "the look failed"))
        return found


class _Child:
    """A process that makes looks until its socket is closed."""

    def __init__(self) -> None:
        self.socket, theirs = socket.socketpair()
        self.pid = os.fork()
        if not self.pid:
            self.socket.close()
            _serve(theirs)
        theirs.close()
        self.socket.settimeout(HUNG_SEC)
        self.lines = self.socket.makefile("rb")

    def close(self) -> None:
        self.lines.close()
        self.socket.close()


def _send(peer: socket.socket, item: object) -> None:
    peer.sendall(json.dumps(item).encode() + b"\n")


def _serve(parent: socket.socket) -> None:
    """Answer orders with a line for each directory before it is read, and one for each result."""
    try:
        send = partial(_send, parent)
        with parent.makefile("rb") as lines, suppress(ConnectionError):
            for reply in map(json.loads, lines):
                storage, processes = Storage(read_table(), reply["guarded"]), processes_by_unit()
                for order in reply["orders"]:
                    send(Look(order, processes.get(order["unit"], []), storage, send).run())
    except Exception:  # noqa: BLE001 (a forked process must not return into its parent's code)
        _print_error()
    finally:
        os._exit(0)
