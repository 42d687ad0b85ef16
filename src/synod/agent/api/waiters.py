# SPDX-License-Identifier: LGPL-2.1-or-later
"""Turns the text lines of synod-wait and synod-ask into requests to the engine."""

from typing import Final

from synod.agent.api.calls import Agent
from synod.agent.api.gate_first import GateFirst
from synod.agent.api.long_waits import LongWaits
from synod.agent.local.control_socket import Client
from synod.agent.member.runtime import RunningMember
from synod.base.exits import ExitStatus
from synod.base.ids import UnitName, is_unit_name
from synod.engine.protocol import requests
from synod.engine.protocol.events import RequestReceived
from synod.model.unit_state import hold_of, mirror_of

WAITER_VERBS: Final = ("place", "want", "release", "reload", "drain", "unmanaged")


class Waiters:
    """Serves the gates, awaits and holds of this node, and the stops of Synod's own services."""

    def __init__(self, agent: Agent, long_waits: LongWaits) -> None:
        self._agent = agent
        self._long_waits = long_waits
        self._precedence = GateFirst(agent.jobs.gated)

    def refuse_starts(self) -> None:
        """Fail the starts that wait at their gates, which would run once this node has left its cluster."""
        for gate in self._precedence.gates():
            gate.answer(ExitStatus.FAILURE, "this node has left its cluster")

    async def ask(self, client: Client, verb: str, unit: str) -> None:
        """Handle a request from synod-wait or synod-ask."""
        await self._agent.begun()
        member = self._agent.member
        if verb not in WAITER_VERBS or (unit and not is_unit_name(unit)):
            client.answer(2, f"'{verb} {unit}' is not a valid synod-wait request")
        elif self._agent.degraded_mode is not None:
            self._agent.degraded_mode.answer(client, verb)
        elif member is None:
            client.answer(0, "this node is not a member of a cluster")
        else:
            request = await self._waiter_request(member, verb, UnitName(unit))
            if isinstance(request, requests.GateRequest | requests.AwaitRequest):
                client.defer_status()
            if isinstance(request, requests.GateRequest):
                self._precedence.heard(request.unit, client)
            member.feed(RequestReceived(client=client.number, request=request))
            self._long_waits.watch(client, unit)

    async def _waiter_request(self, member: RunningMember, verb: str, unit: UnitName) -> requests.Request:
        match verb:
            case "place":
                await self._agent.know(unit)
                return requests.GateRequest(unit=unit, job=(await self._agent.jobs.read_retrying(unit)).job)
            case "want":
                await self._agent.know(unit)
                # The mirror has a job, so the engine need not start it as well.
                self._agent.jobs.glance(mirror_of(unit))
                await self._precedence.give_way()
                return requests.AwaitRequest(unit=unit)
            case "release":
                since = await self._agent.jobs.stopping_since(hold_of(unit))
                seen = await self._agent.jobs.read_retrying(unit)
                jobs = member.node.view.jobs  # a move must not wait for the search
                is_ours = jobs.is_own_stop(unit) and (since is None or since >= (jobs.stopping_since or 0))
                is_unexplained = seen.job == "stop" and not is_ours
                origin = await self._agent.jobs.stop_origin(unit) if is_unexplained else None
                # Refresh the hold too: an outdated update would show it as up, as if it had started again.
                await self._agent.jobs.read_retrying(hold_of(unit))
                return requests.HoldRequest(
                    unit=unit,
                    job=seen.job,
                    is_masked=seen.load == "masked",
                    has_failed=seen.has_failed,
                    since=since,
                    origin=origin,
                )
            case "reload":
                return requests.PassReload(unit=unit)
            case "drain":
                return requests.LeaveForShutdown()
            case _:
                view = member.node.view
                has_shared = any(one.is_shared for one in view.state.tickets.values())
                if not (view.ticket_deadlines or has_shared or view.claimed):
                    return requests.StopAgent()
                seen = await self._agent.jobs.read(UnitName("synod.service"))
                return requests.StopAgent(is_final=seen.job == "stop")
