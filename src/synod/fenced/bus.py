# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-fence-bus.service: serves org.synod1.Fence(5), and passes on the calls that polkit permits.

Any user can keep a process on the bus busy. So this is not the process that fences.
"""

import asyncio
from collections.abc import Mapping
from enum import IntFlag
from typing import Any, Final

from synod.base.errors import IndefiniteError, SynodError, UsageError
from synod.base.ids import is_node_name, node_name
from synod.bus.callers import Call
from synod.bus.declarations import method
from synod.bus.interfaces.standard import STANDARD_INTERFACES
from synod.bus.limits import UserLimit
from synod.bus.server import BaseInterface, Server, printable, run_server
from synod.client.connection import BusConnection
from synod.fence.core.results import Outcome
from synod.fenced.protocol import ask
from synod.host.paths import Paths
from synod.host.systemd.shim import Variant

ACTIONS: Final = {
    **dict.fromkeys(("list", "history"), "org.synod1.fence.read"),
    **dict.fromkeys(("verify", "status"), "org.synod1.fence.query"),
    **dict.fromkeys(("off", "on", "reboot"), "org.synod1.fence.switch"),
    "confirm": "org.synod1.fence.confirm",
}
"""The polkit action of each verb."""
REQUESTS_MAX: Final = 64
"""The open requests of a user: enough to switch a rack at once."""

_TABLES: Final = ("nodes", "files", "levels", "ports", "findings")
_SIGNATURES: Final = {bool: "b", int: "t", str: "s", list: "as"}


class Flag(IntFlag):
    """The flags of Off, On and Reboot."""

    NO_DELAY = 1
    WAIT = 2
    ANY_OUTCOME = 4


class FenceServer(Server):
    """The owner of org.synod1.Fence."""

    NAME = "org.synod1.Fence"
    ROOT = "/org/synod1/Fence"
    UNIT = "synod-fence-bus.service"

    def __init__(self, connection: BusConnection, paths: Paths) -> None:
        self.paths = paths
        self.requests = UserLimit("fence requests", REQUESTS_MAX)
        super().__init__(connection, (*STANDARD_INTERFACES, Fence))


class Fence(BaseInterface):
    """Has a method for each verb of fencectl(1) that needs the daemon."""

    NAME = FenceServer.NAME
    service: FenceServer

    @method("", "a{sv} configuration")
    async def list(self, call: Call) -> Any:
        """Return the nodes and the device files."""
        return _variants(await self._ask(call, "list", "List"))

    @method("s node", "aa{sv} records")
    async def history(self, call: Call, node: str) -> Any:
        """Return the records of a node, or with an empty name all records."""
        return [_variants(row) for row in await self._ask(call, "history", "History", node or None)]

    @method("", "a{sv} verification")
    async def verify(self, call: Call) -> Any:
        """Ask every device about every port."""
        return _variants(await self._ask(call, "verify", "Verify"))

    @method("s node", "a{sv} status")
    async def status(self, call: Call, node: str) -> Any:
        """Ask the devices of a node for its power state."""
        return _variants(await self._ask(call, "status", "Status", node))

    @method("s node, t flags", "a{sv} record")
    async def off(self, call: Call, node: str, flags: int) -> Any:
        """Switch a node off."""
        return await self._switch(call, "off", node, flags)

    @method("s node, t flags", "a{sv} record")
    async def on(self, call: Call, node: str, flags: int) -> Any:
        """Switch a node on."""
        return await self._switch(call, "on", node, flags)

    @method("s node, t flags", "a{sv} record")
    async def reboot(self, call: Call, node: str, flags: int) -> Any:
        """Switch a node off and on."""
        return await self._switch(call, "reboot", node, flags)

    @method("s node", "a{sv} record")
    async def confirm(self, call: Call, node: str) -> Any:
        """State that a node is off."""
        return _variants(await self._ask(call, "confirm", "Confirm", node))

    async def _switch(self, call: Call, verb: str, node: str, flags: int) -> Any:
        if flags & ~sum(Flag):
            raise UsageError(f"the flags {flags:#x} are not known; see org.synod1.Fence(5)")
        options = {"action": verb, "no_delay": bool(flags & Flag.NO_DELAY), "wait": bool(flags & Flag.WAIT)}
        record = await self._ask(call, verb, "Switch", node, **options)
        if record["outcome"] != Outcome.CONFIRMED and not flags & Flag.ANY_OUTCOME:
            raise (SynodError if record["outcome"] == Outcome.FAILED else IndefiniteError)(record["text"])
        return _variants(record)

    async def _ask(self, call: Call, verb: str, name: str, node: str | None = None, **options: Any) -> Any:
        if node is not None and not is_node_name(node):
            raise UsageError(f"{node[:80]!r} is not a valid node name")
        node = node and node_name(node)  # first, so that a rule of polkit for a node holds for any spelling
        details = {"verb": verb} | ({"node": node} if node else {})
        await self.service.polkit.require(call, ACTIONS[verb], details)
        params = {"node": node, "uid": call.uid, "pid": call.pid, **options}
        with self.service.requests.held(call.uid):
            asking = asyncio.ensure_future(ask(self.service.paths.fence_socket, name, params))
            if not call.gone.done():
                await asyncio.wait([asking, call.gone], return_when=asyncio.FIRST_COMPLETED)
            if asking.cancel():
                raise IndefiniteError("the caller has disconnected")
            return printable(asking.result())


def _variants(row: Mapping[str, Any]) -> dict[str, Variant]:
    """Give the fields their types. The ``nodes`` of a file are names, and are never empty."""
    return {
        key: Variant("aa{sv}", [_variants(item) for item in value])
        if key in _TABLES and all(isinstance(item, dict) for item in value)
        else Variant(_SIGNATURES[type(value)], value)
        for key, value in row.items()
    }


def main() -> None:
    """Run the service."""
    run_server("synod-fence-bus", lambda connection: FenceServer(connection, Paths.from_environment()))
