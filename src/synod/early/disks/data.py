# SPDX-License-Identifier: LGPL-2.1-or-later
"""The process of synod-disks.service that looks where services keep their data.

It calls the agent with its last results, and the reply comes when further looks are due
(agent/local/data.py). A child makes the looks, and names each directory before it reads it. So a disk that
hangs is reported with its path, and delays the other units only once.
"""

import atexit
import ctypes
import json
import os
import select
import signal
import time
import traceback
from contextlib import suppress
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
_PR_SET_PDEATHSIG = 1


def start(agent_socket: str) -> None:
    """Fork the process. It ends with its parent, and if it fails it ends its parent, which is restarted."""
    parent = os.getpid()
    if child := os.fork():
        atexit.register(_end, child)
        return
    try:
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
        looker, found = Looker(), list["FoundData"]()
        while os.getppid() == parent:
            has_succeeded, reply = call("report-data", {"found": found}, AGENT_SEC, agent_socket)
            found = looker.look(cast("DataOrders", reply)) if has_succeeded else []
            time.sleep(0 if has_succeeded else RETRY_SEC)
    except Exception:  # noqa: BLE001 (a forked process must not return into its parent's code)
        traceback.print_exc()
        os.kill(parent, signal.SIGKILL)
    finally:
        os._exit(0)


def _end(child: int) -> None:
    """End the process before its parent exits. PID 1 would otherwise report it as left over."""
    with suppress(OSError):
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


class Looker:
    """Has children make the looks, and remembers those that hang."""

    def __init__(self) -> None:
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
                found |= {one["unit"]: one for one in self._run_child(left, reply["guarded"])}
        return list(found.values())

    def _run_child(self, orders: "list[DataOrder]", guarded: list[str]) -> "list[FoundData]":
        """Return the results up to the first order that hangs or fails."""
        reader, writer = os.pipe()
        if not (child := os.fork()):
            _look_in_child(orders, guarded, writer)
        os.close(writer)
        data = b""
        while (is_alive := select.select([reader], [], [], HUNG_SEC)[0]) and (
            chunk := os.read(reader, 1 << 16)
        ):
            data += chunk
        os.close(reader)
        lines = [json.loads(line) for line in data.split(b"\n")[:-1]]
        found = [line for line in lines if not isinstance(line, str)]
        path = lines[-1] if lines and isinstance(lines[-1], str) else ""
        if is_alive or len(found) == len(orders):
            os.waitpid(child, 0)
            return found + [unreadable(one, path, "the look failed") for one in orders[len(found) :][:1]]
        os.kill(child, signal.SIGKILL)
        self._hung[orders[len(found)]["unit"]] = child, path
        return found


def _look_in_child(orders: "list[DataOrder]", guarded: list[str], pipe: int) -> None:
    """Write a line for each directory before it is read, and one for each result. Then exit."""
    try:
        with open(pipe, "w", buffering=1, encoding="ascii") as out, suppress(BrokenPipeError):

            def send(item: object) -> None:
                print(json.dumps(item), file=out)

            storage, processes = Storage(read_table(), guarded), processes_by_unit()
            for order in orders:
                send(Look(order, processes.get(order["unit"], []), storage, send).run())
    except Exception:  # noqa: BLE001 (a forked process must not return into its parent's code)
        traceback.print_exc()
    finally:
        os._exit(0)
