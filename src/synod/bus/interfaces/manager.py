# SPDX-License-Identifier: LGPL-2.1-or-later
"""org.synod1.Manager: the cluster as this node sees it, and the methods that take the name of an object."""

import asyncio
from contextlib import aclosing, suppress
from typing import Any, Final

from synod import __version__
from synod.api import methods
from synod.api.parameters import (
    AlarmsParams,
    AttributeParams,
    CursorParams,
    DrainParams,
    JobParams,
    MoveParams,
    NodeParams,
    NoParams,
    RestartParams,
    TicketParams,
    UnitsParams,
)
from synod.api.replies import EventInfo, Snapshot
from synod.api.wire import Reply
from synod.base.errors import NoSuchObjectError, SynodError
from synod.base.exits import ExitStatus
from synod.base.ids import node_name
from synod.bus.cache import RETRY_SEC
from synod.bus.callers import Call
from synod.bus.changes import change
from synod.bus.declarations import method
from synod.bus.interfaces.job import Job
from synod.bus.interfaces.objects import Node, Properties, Ticket, Unit
from synod.bus.server import printable
from synod.bus.service import Interface, Service
from synod.client.connection import ROOT
from synod.host.systemd.shim import Variant
from synod.loop.tasks import spawn

_PRESENT: Final = ("online", "drained", "suspect", "unresponsive", "leaving")
"""The states of the nodes in the property Members."""
_WITHOUT_AGENT: Final[Properties] = {"State": "no-agent", "Quorate": False, "Leader": "", "Members": []}
_WITHOUT_CLUSTER: Final[Properties] = {
    **_WITHOUT_AGENT,
    "State": "not-member",
    "ClusterName": "",
    "ClusterId": "",
    "NodeName": "",
    "Voters": [],
    "Paused": False,
    "Settings": {},
    "Alarms": [],
}


class Manager(Interface):
    """Publishes each snapshot of the cache, and each event of the agent."""

    NAME = "org.synod1.Manager"
    PROPERTIES = {
        "Version": "s",
        "State": "s",
        "ClusterName": "s",
        "ClusterId": "s",
        "NodeName": "s",
        "Quorate": "b",
        "Leader": "s",
        "Members": "as",
        "Voters": "as",
        "Paused": "b",
        "Settings": "a{ss}",
        "Alarms": "a(tssssb)",
    }
    SIGNALS = {
        "UnitNew": "s id, o unit",
        "UnitRemoved": "s id, o unit",
        "NodeNew": "s id, o node",
        "NodeRemoved": "s id, o node",
        "TicketNew": "s id, o ticket",
        "TicketRemoved": "s id, o ticket",
        "JobNew": "u id, o job, s subject",
        "JobRemoved": "u id, o job, s subject, s result, s text",
        "Event": "s kind, s node, s unit, a{sv} fields",
    }

    def __init__(self, service: Service) -> None:
        super().__init__(service)
        self._units, self._nodes = service.find(Unit), service.find(Node)
        self._tickets, self._jobs = service.find(Ticket), service.find(Job)
        self._jobs.announce = self.emit
        self._applied = 0

    async def start(self) -> None:
        """Publish the first snapshot, and follow the agent."""
        self.publish(ROOT, {"Version": __version__, **_WITHOUT_CLUSTER})
        self.service.cache.observers.append(self._update)
        spawn(self._forward_events())
        await self.service.cache.refresh()
        spawn(self.service.cache.follow())

    def _update(self, snapshot: Reply[Snapshot | None]) -> None:
        data, lists = snapshot.data, (self._nodes, self._tickets, self._units)
        if snapshot.status == ExitStatus.NOT_CONFIGURED:
            self._applied = 0
            for one in lists:
                one.update((), self.emit)
            self.publish(ROOT, _WITHOUT_CLUSTER)
        elif data is None or (not data["registered"] and data["applied_index"] < self._applied):
            # A new agent passes through old states while it replays the log.
            for one in lists:
                one.invalidate()
            self.publish(ROOT, {**_WITHOUT_AGENT, "State": "no-agent" if snapshot.status else "member"})
        else:
            self._applied = data["applied_index"]
            self._nodes.update(data["nodes"], self.emit)
            self._tickets.update(data["tickets"], self.emit)
            self._units.update(data["units"], self.emit)
            self.publish(ROOT, _describe(data))

    async def _forward_events(self) -> None:
        """Emit each event once, also across restarts of the agent."""
        cursor = ""
        while True:
            with suppress(SynodError):
                async with aclosing(
                    self.service.agent.stream(methods.EVENTS, CursorParams(cursor=cursor))
                ) as lines:
                    async for line in lines:
                        cursor = line["cursor"]
                        await self._emit_events(printable(line["events"]))
            await asyncio.sleep(RETRY_SEC)

    async def _emit_events(self, events: list[EventInfo]) -> None:
        if any(event["index"] > self._applied or not event["index"] for event in events):
            await self.service.cache.refresh()  # a receiver may read the properties next
        for event in events:
            fields = {key: Variant("s" if isinstance(one, str) else "t", one) for key, one in event.items()}
            self.emit("Event", event["kind"], event["node"], event["unit"], fields)

    @method("s name", "o unit")
    async def get_unit(self, call: Call, name: str) -> str:
        """Return the path of a unit."""
        return await self._units.look_up(name)

    @method("s name", "o node")
    async def get_node(self, call: Call, name: str) -> str:
        """Return the path of a node."""
        return await self._nodes.look_up(node_name(name))

    @method("s name", "o ticket")
    async def get_ticket(self, call: Call, name: str) -> str:
        """Return the path of a ticket."""
        return await self._tickets.look_up(name)

    @method("u id", "o job")
    async def get_job(self, call: Call, number: int) -> str:
        """Return the path of a job."""
        if (path := f"{ROOT}/job/{number}") not in self._jobs.objects:
            raise NoSuchObjectError(f"there is no job {number}; it may have ended")
        return path

    @method("", "a(sssassso) units")
    async def list_units(self, call: Call) -> list[list[Any]]:
        """List the units."""
        return await self._units.table("Id", "DesiredState", "ActiveState", "Nodes", "Health", "Reason")

    @method("", "a(ssso) nodes")
    async def list_nodes(self, call: Call) -> list[list[Any]]:
        """List the nodes."""
        return await self._nodes.table("Id", "State", "Role")

    @method("", "a(sso) tickets")
    async def list_tickets(self, call: Call) -> list[list[Any]]:
        """List the tickets."""
        return await self._tickets.table("Id", "State")

    @method("", "a(ussso) jobs")
    async def list_jobs(self, call: Call) -> list[list[Any]]:
        """List the jobs."""
        jobs = self._jobs.objects.items()
        return [[job["Id"], job["JobType"], job["Subject"], job["Status"], path] for path, job in jobs]

    @method("s name", "o job")
    async def start_unit(self, call: Call, name: str) -> str:
        """See ``synodctl start --wait``."""
        return await self._jobs.enqueue(call, methods.START, JobParams(unit=name, wait=True))

    @method("s name", "o job")
    async def stop_unit(self, call: Call, name: str) -> str:
        """See ``synodctl stop --wait``."""
        return await self._jobs.enqueue(call, methods.STOP, JobParams(unit=name, wait=True))

    @method("s name", "o job")
    async def restart_unit(self, call: Call, name: str) -> str:
        """See ``synodctl restart --wait``."""
        return await self._jobs.enqueue(call, methods.RESTART, RestartParams(unit=name, wait=True))

    @method("s name, s node", "o job")
    async def move_unit(self, call: Call, name: str, node: str) -> str:
        """See ``synodctl move --wait``."""
        return await self._jobs.enqueue(
            call, methods.MOVE, MoveParams(unit=name, node=node or None, wait=True)
        )

    @method("s name")
    async def reset_failed_unit(self, call: Call, name: str) -> None:
        """See ``synodctl reset-failed``."""
        await change(self.service, call, methods.RESET_FAILED, UnitsParams(units=[name]))

    @method()
    async def reset_failed(self, call: Call) -> None:
        """Forget the failures of all units."""
        await change(self.service, call, methods.RESET_FAILED, UnitsParams(units=[]))

    @method("s name", "o job")
    async def drain_node(self, call: Call, name: str) -> str:
        """See ``synodctl drain --wait``."""
        params = methods.DRAIN.validate(DrainParams(node=name, wait=True))
        await self._nodes.look_up(params["node"])
        return await self._jobs.enqueue(call, methods.DRAIN, params)

    @method("s name")
    async def undrain_node(self, call: Call, name: str) -> None:
        """See ``synodctl undrain``."""
        params = methods.UNDRAIN.validate(NodeParams(node=name))
        await self._nodes.look_up(params["node"])
        await change(self.service, call, methods.UNDRAIN, params)

    @method("s name, s key, s value, b runtime")
    async def set_node_attribute(self, call: Call, name: str, key: str, value: str, runtime: bool) -> None:
        """See ``synodctl set-attribute``."""
        params = methods.SET_ATTRIBUTE.validate(
            AttributeParams(node=name, name=key, value=value, runtime=runtime)
        )
        await self._nodes.look_up(params["node"])
        await change(self.service, call, methods.SET_ATTRIBUTE, params)

    @method("s name")
    async def grant_ticket(self, call: Call, name: str) -> None:
        """See ``synodctl ticket grant``."""
        await change(self.service, call, methods.TICKET, TicketParams(ticket=name, verb="grant"))

    @method("s name")
    async def revoke_ticket(self, call: Call, name: str) -> None:
        """See ``synodctl ticket revoke``."""
        await change(self.service, call, methods.TICKET, TicketParams(ticket=name, verb="revoke"))

    @method("s name")
    async def standby_ticket(self, call: Call, name: str) -> None:
        """See ``synodctl ticket standby``."""
        await change(self.service, call, methods.TICKET, TicketParams(ticket=name, verb="standby"))

    @method("s name")
    async def activate_ticket(self, call: Call, name: str) -> None:
        """See ``synodctl ticket activate``."""
        await change(self.service, call, methods.TICKET, TicketParams(ticket=name, verb="activate"))

    @method()
    async def pause(self, call: Call) -> None:
        """See ``synodctl pause``."""
        await change(self.service, call, methods.PAUSE, NoParams())

    @method()
    async def resume(self, call: Call) -> None:
        """See ``synodctl resume``."""
        await change(self.service, call, methods.RESUME, NoParams())

    @method("t id")
    async def acknowledge_alarm(self, call: Call, number: int) -> None:
        """See ``synodctl acknowledge``."""
        await change(self.service, call, methods.ACKNOWLEDGE, AlarmsParams(ids=[number]))


def _describe(status: Snapshot) -> Properties:
    alarms = [
        [one["index"], one["kind"], one["node"], one["unit"] or "", one["text"], one["acknowledged"]]
        for one in status["alarms"]
    ]
    return {
        "State": "member",
        "ClusterName": status["cluster"],
        "ClusterId": status["cluster_id"],
        "NodeName": status["node"],
        "Quorate": status["quorate"],
        "Leader": status["leader"] if status["quorate"] else "",
        "Members": [row["name"] for row in status["nodes"] if row["state"] in _PRESENT],
        "Voters": sorted(status["voters"]),
        "Paused": status["paused"],
        "Settings": status["properties"],
        "Alarms": alarms,
    }
