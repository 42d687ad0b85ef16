# SPDX-License-Identifier: LGPL-2.1-or-later
"""Dispatches the requests of local clients to the engine, the daemon, or a view of the state."""

from base64 import b64encode
from collections.abc import Mapping
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final, Protocol

from synod import __version__
from synod.agent.api import files
from synod.agent.api.gate_first import GateFirst
from synod.agent.api.groups import GROUP_METHODS, GroupService
from synod.agent.api.locks import LOCK_METHODS, LockService
from synod.agent.api.long_waits import LongWaits
from synod.agent.api.ocf import OCF_METHODS, OcfService
from synod.agent.api.recovery import RECOVERY_METHODS, RecoveryService
from synod.agent.api.sites import SITE_METHODS, serve_sites
from synod.agent.api.snapshots import ChangeWaits, snapshot
from synod.agent.api.unit_list import describe_units
from synod.agent.history.requests import RECORDED, record, user_of
from synod.agent.local.control_socket import Client, Json
from synod.agent.local.health import check_settings
from synod.agent.local.jobs import JobRunner
from synod.agent.member.degraded import DegradedMode
from synod.agent.member.enrollment import wall_clock_usec
from synod.agent.member.runtime import RunningMember
from synod.agent.recovery.verbs import Recovery
from synod.api.replies import BackupFile, Founded, Joined, MemberStatus, RestoreReply
from synod.base.errors import NoSuchObjectError, NotConfiguredError, NotQuorateError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.ids import SITE_TOKEN_PREFIX, NodeName, UnitName, is_node_name, is_unit_name
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.engine.protocol import requests
from synod.engine.protocol.events import ClientGone, RequestReceived
from synod.engine.status import cluster as views
from synod.engine.status.measurements import describe_measurements
from synod.engine.status.quorum import describe_quorum
from synod.host.journal import Journal
from synod.host.public_methods import QUERIES
from synod.loop.clock import now
from synod.model.applications import Applications
from synod.model.attributes import check_property
from synod.model.commands import PreferParent, RequestedRole
from synod.model.files.store import FileStore
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from synod.model.unit_state import hold_of, mirror_of
from synod.net.tokens import LIFETIME_USEC, LIFETIME_USEC_MAX, is_token_id

Params = Mapping[str, Json]
WAITER_VERBS: Final = ("place", "want", "release", "reload", "drain", "unmanaged")
_LISTS: Final = {
    "list-nodes": views.list_nodes,
    "list-tickets": views.list_tickets,
    "list-sites": views.list_sites,
    "list-dependencies": views.list_dependencies,
}


class Agent(Protocol):
    """The part of the daemon that the handlers use."""

    @property
    def member(self) -> RunningMember | None:
        """The running member; None if this machine is not a member or is in degraded mode."""

    @property
    def degraded_mode(self) -> DegradedMode | None:
        """The degraded mode, if the agent cannot work."""

    @property
    def clients(self) -> dict[int, Client]:
        """The open client connections, by number."""

    @property
    def journal(self) -> Journal:
        """The journal of this machine."""

    @property
    def jobs(self) -> JobRunner:
        """The job runner, through which handlers query PID 1."""

    @property
    def recovery(self) -> Recovery:
        """Serves backup, restore and recover."""

    @property
    def events(self) -> RecoveryService:
        """Serves events and recovery inhibitors."""

    async def begun(self) -> None:
        """Wait until it is known whether this machine is a member."""

    def warnings(self) -> list[str]:
        """Return the problems of this machine that will keep the agent from working."""

    def require_member(self) -> RunningMember:
        """Return the running member. Raises NotConfiguredError if this machine is not a member."""

    async def init(self, cluster: str, address: str | None, port: int | None) -> Founded:
        """Create a cluster."""

    async def join(self, host: str, port: int | None, token: str, role: str, address: str | None) -> Joined:
        """Join an existing cluster."""

    async def token(self, role: RequestedRole, lifetime_usec: int) -> str:
        """Create a one-time join token."""

    async def know(self, unit: UnitName) -> None:
        """Read the annotation of a unit that PID 1 has not loaded yet."""

    @property
    def locks(self) -> LockService:
        """Serves the requests about locks."""

    async def daemon_reload(self) -> None:
        """Run a daemon-reload. The unit monitor reads the annotations afterwards."""

    def forget(self) -> None:
        """Schedule the deletion of this node's membership."""


class Handlers:
    """Routes requests from clients, and the engine's replies back to the clients."""

    def __init__(self, agent: Agent) -> None:
        self._agent = agent
        self._leaving: dict[int, None] = {}
        """The clients of ``leave``. Their success is reported only after the membership was deleted."""
        self._groups = GroupService(lambda: agent.member)
        self._resources: OcfService | None = None
        self._precedence = GateFirst(agent.jobs.gated)
        self._change_waits = ChangeWaits()
        self._long_waits = LongWaits(
            lambda: agent.journal,
            lambda: agent.member is not None and not agent.member.node.log_core.quorate,
        )

    # Replies from the engine

    def answer(self, client: int, status: int, text: str) -> None:
        """Send the final reply to a client."""
        if client in self._leaving and status == ExitStatus.SUCCESS:
            return
        if client in self._agent.clients:
            self._agent.clients[client].answer(status, text)

    def status(self, client: int, text: str) -> None:
        """Send a client a status line, which describes the reason for its wait."""
        if client in self._agent.clients:
            self._agent.clients[client].status(text)

    def extend(self, client: int, span: Usec) -> None:
        """Extend the timeout of a waiter's unit."""
        if client in self._agent.clients:
            self._agent.clients[client].extend(span)

    def gone(self, client: int) -> None:
        """Handle a client that disconnected before its reply."""
        self._leaving.pop(client, None)
        if self._agent.member is not None:
            self._agent.member.feed(ClientGone(client=client))

    def refuse_starts(self) -> None:
        """Fail the starts that wait at their gates, which would run once this node has left its cluster."""
        for gate in self._precedence.gates():
            gate.answer(ExitStatus.FAILURE, "this node has left its cluster")

    def dismiss(self, client: Client) -> None:
        """Reply to a client that is still waiting after this node has left its cluster."""
        if client.number in self._leaving or client.is_waiter:
            self._leaving.pop(client.number, None)
            client.answer(ExitStatus.SUCCESS)
        else:
            client.answer(NotConfiguredError.exit_status, "this node has left its cluster")

    # Waiters

    async def ask_waiter(self, client: Client, verb: str, unit: str) -> None:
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
                is_unexplained = seen.job == "stop" and not member.node.view.jobs.is_own_stop(unit)
                ended = await self._agent.jobs.ended_binding(unit) if is_unexplained else None
                # Refresh the hold too: an outdated update would show it as up, as if it had started again.
                await self._agent.jobs.read_retrying(hold_of(unit))
                return requests.HoldRequest(
                    unit=unit,
                    job=seen.job,
                    is_masked=seen.load == "masked",
                    has_failed=seen.has_failed,
                    since=since,
                    ended_binding=ended,
                )
            case "reload":
                return requests.PassReload(unit=unit)
            case "drain":
                return requests.LeaveForShutdown()
            case _:
                view = member.node.view
                if not (view.ticket_deadlines or any(one.is_shared for one in view.state.tickets.values())):
                    return requests.Unmanage()
                seen = await self._agent.jobs.read(UnitName("synod.service"))
                return requests.Unmanage(is_final=seen.job == "stop")

    # synodctl

    async def ask_method(self, client: Client, method: str, params: Params) -> None:
        """Handle a request from synodctl."""
        if method in RECORDED or method in ("start", "stop"):
            params = {**params, "user": user_of(client, params)}
        await self._agent.begun()
        await self._dispatch(client, method, params)
        if method in RECORDED and self._agent.member is not None:
            record(self._agent.member, client, method, params)

    async def _dispatch(self, client: Client, method: str, params: Params) -> None:
        try:
            if self._agent.degraded_mode is not None:
                await self._ask_degraded_mode(self._agent.degraded_mode, client, method, params)
            elif method in GROUP_METHODS:
                self._groups.serve(self._agent.require_member(), client, method, params)
                return
            elif method in OCF_METHODS:
                self._resource_service().serve(client, method, params)
                return
            elif method in RECOVERY_METHODS:
                self._agent.require_member()
                await self._agent.events.serve(client, method, params)
                return
            elif method in SITE_METHODS:
                await serve_sites(self._agent.require_member(), client, method, params)
            else:
                # Introducing a template's instance adds a row to the log, which not every user may cause.
                is_read_only = method in ("state", "times") or (client.is_restricted and method in QUERIES)
                if self._agent.member is not None and not is_read_only:
                    named = [_unit(params)] if params.get("unit") else _units(params)
                    await self._agent.member.unit_names.introduce(named)
                await self._method(client, method, params)
        except SynodError as error:
            client.answer(error.exit_status, str(error))
        self._long_waits.watch(client)

    def _resource_service(self) -> OcfService:
        if self._resources is None or self._resources.member is not self._agent.member:
            self._resources = OcfService(self._agent.require_member())
        return self._resources

    async def _ask_degraded_mode(
        self, degraded_mode: DegradedMode, client: Client, method: str, params: Params
    ) -> None:
        """In degraded mode, serve ``leave --force`` and ``status``, and refuse other methods."""
        if method == "leave" and params.get("force") is True:
            await degraded_mode.clear()
            self._leaving[client.number] = None
            self._agent.forget()
        elif method == "status":
            data: Json = {"member": False, "trouble": degraded_mode.reason, "version": __version__}
            client.answer(NotConfiguredError.exit_status, degraded_mode.reason, data)
        else:
            raise NotConfiguredError(degraded_mode.reason)

    async def _method(self, client: Client, method: str, params: Params) -> None:  # noqa: C901 (a table)
        match method:
            case "init":
                port, address = _number(params, "port"), _optional(params, "address")
                client.answer(0, data=await self._agent.init(_text(params, "cluster"), address, port))
            case "join":
                data = await self._agent.join(
                    _text(params, "address"),
                    _number(params, "port"),
                    _text(params, "token"),
                    _optional(params, "role") or "automatic",
                    _optional(params, "own_address"),
                )
                client.answer(0, data=data)
            case "token" | "site-token":
                client.answer(0, data={"token": await self._token(method, *_token_limits(params))})
            case "status" if self._agent.member is None:
                client.answer(
                    NotConfiguredError.exit_status,
                    "this node is not a member of a cluster",
                    {"member": False, "version": __version__},
                )
            case (
                "status"
                | "list-nodes"
                | "list-units"
                | "list-tickets"
                | "list-tokens"
                | "show"
                | "why"
                | "bounds"
                | "quorum"
                | "list-sites"
                | "list-dependencies"
                | "metrics"
            ):
                await self._view(client, self._agent.require_member(), method, params)
            case "state" | "daemon-reload" | "times":
                client.answer(0, data=await self._serve_plan(self._agent.require_member(), method, params))
            case "snapshot":
                client.answer(0, data=await snapshot(self._agent.require_member().node))
            case "public-state":
                client.answer(0, data=_public_state(self._agent.require_member()))
            case "wait-change":
                await self._change_waits.wait(self._agent.require_member(), params.get("mark"))
                client.answer(0)
            case "files":
                client.answer(0, data=files.query(self._agent.require_member().node, params))
            case "backup" | "restore" | "recover":
                client.answer(0, data=await self._serve_recovery(client, method, params))
            case _ if method in LOCK_METHODS:
                await self._agent.locks.serve(self._agent.require_member(), client, method, params)
            case "health-check":
                own = self._agent.require_member().node.view.specs
                client.answer(0, data=check_settings(own.get(_unit(params))))
            case "rotate-keys":
                member = self._agent.require_member()
                client.answer(*await member.keys.rotate(member.ask))
            case "migrate-log":
                member = self._agent.require_member()
                move = requests.MoveLog(successor=await member.require_ready_to_move())
                member.feed(RequestReceived(client=client.number, request=move))
            case _:
                member = self._agent.require_member()
                if method == "start":
                    await self._agent.know(_unit(params))
                elif method == "leave":
                    self._leaving[client.number] = None
                member.feed(RequestReceived(client=client.number, request=_request(method, params)))

    async def _token(self, method: str, role: RequestedRole, lifetime_usec: int) -> str:
        if method == "site-token":
            return await self._agent.require_member().sites.token(lifetime_usec)
        return await self._agent.token(role, lifetime_usec)

    async def _serve_recovery(
        self, client: Client, method: str, params: Params
    ) -> BackupFile | RestoreReply:
        agent, recovery, is_confirmed = self._agent, self._agent.recovery, params.get("confirmed") is True
        if method == "backup":
            return await recovery.backup(agent.require_member())
        if method == "recover":
            return await recovery.recover(agent.require_member(), client.status, is_confirmed=is_confirmed)
        path, name = Path(_text(params, "path")), _text(params, "name")
        return await recovery.restore(agent.member, path, name, is_confirmed=is_confirmed)

    async def _serve_plan(self, member: RunningMember, method: str, params: Params) -> Json:
        """Serve the methods that ``synodctl plan`` and ``synodctl apply`` need.

        ``state`` returns the replicated state, and which of the given units are up on this node. ``times``
        returns their start and stop durations. ``daemon-reload`` puts changed unit files into force.
        """
        if method == "daemon-reload":
            await self._agent.daemon_reload()
            return None
        if method == "times":
            known = {unit: await self._agent.jobs.times(unit) for unit in _units(params)}
            return {unit: asdict(times) for unit, times in known.items() if times is not None}
        node = member.node
        if not node.log_core.quorate:
            raise NotQuorateError("the cluster has no quorum, so no plan can be computed")
        units = _units(params)
        active: list[Json] = [unit for unit in units if (await self._agent.jobs.read_retrying(unit)).is_up]
        return {"node": node.view.me, "image": _image(node.state), "active": active}

    async def _status(self, member: RunningMember) -> MemberStatus:
        node = member.node
        troubles = await self._agent.jobs.trouble(), *self._agent.warnings()
        units = await describe_units(node)
        return {
            **views.status(node, *troubles, *member.warnings, units=units),
            "version": __version__,
            "certificate_expires": int(member.certificate.expiry.timestamp()) * USEC_PER_SEC,
            "gossip": member.gossip,
            "refused": member.refused,
            "watchdog": node.watchdog_state,
            "hardware_watchdog": member.hardware_watchdog.read()[0].value,
            "log": member.membership.log,
            "log_moves": member.membership.moves,
            "generation": member.membership.generation,
        }

    async def _view(self, client: Client, member: RunningMember, method: str, params: Params) -> None:
        node = member.node
        match method:
            case "status":
                report = await self._status(member)
                client.answer(views.exit_of_health(node), data=report)
            case "metrics":
                client.answer(0, data={**await self._status(member), **describe_measurements(node, now())})
            case "list-units":
                client.answer(0, data=await describe_units(node))
            case _ if method in _LISTS:
                client.answer(0, data=_LISTS[method](node))
            case "list-tokens":
                client.answer(0, data=views.list_tokens(node, wall_clock_usec()))
            case "quorum":
                client.answer(0, data=describe_quorum(node))
            case "bounds":
                client.answer(0, data=views.list_bounds(node))
            case _:
                unit = _unit(params)
                data = views.show(node, unit) if method == "show" else views.why(node, unit)
                if data is None:
                    raise NoSuchObjectError(node.state.absence(unit))
                client.answer(
                    0, data={**data, "state": _public_image(node.state)} if method == "why" else data
                )


def _image(state: ClusterState) -> str:
    """Encode the state in base64 for the dry runs of synodctl, without the hashes of join tokens."""
    return b64encode(encode_state(replace(state, tokens={}))).decode("ascii")


def _public_image(state: ClusterState) -> str:
    """Encode the state for any user. Placement needs neither the files nor the state of applications."""
    return _image(replace(state, files=FileStore(), applications=Applications()))


def _public_state(member: RunningMember) -> Json:
    """Return what synod-bus.service needs to predict an operation."""
    node = member.node
    return {
        "node": node.view.me,
        "state": _public_image(node.state),
        "reachable": [name for name in node.state.nodes if node.view.is_reachable(name)],
        "is_current": views.has_current_state(node),
    }


def _request(method: str, params: Params) -> requests.Request:  # noqa: C901 (a table, one line per method)
    user = _optional(params, "user") or ""
    match method:
        case "start":
            return requests.StartUnits(unit=_unit(params), is_waiting=params.get("wait") is True, user=user)
        case "stop":
            return requests.StopUnits(unit=_unit(params), is_waiting=params.get("wait") is True, user=user)
        case "restart":
            return requests.RestartUnits(unit=_unit(params), user=user)
        case "move":
            node = None if params.get("node") is None else _node(params)
            return requests.MoveTo(unit=_unit(params), node=node, is_waiting=params.get("wait") is True)
        case "drain" | "undrain":
            is_waiting = params.get("wait") is True
            return requests.Drain(node=_node(params), is_drained=method == "drain", is_waiting=is_waiting)
        case "reset-failed":
            return requests.ResetFailures(units=tuple(_units(params)))
        case "acknowledge":
            return requests.Acknowledge(indexes=_alarm_ids(params))
        case "adopt":
            return requests.Adopt(unit=_unit(params), node=_node(params))
        case "set-files":
            return files.request(params)
        case "confirm-off":
            return requests.ConfirmOff(node=_node(params))
        case "fence":
            action, is_forced = _optional(params, "action") or "", params.get("force") is True
            return requests.FenceNode(node=_node(params), action=f"{action:.80}", is_forced=is_forced)
        case "set-attribute":
            return requests.AttributeRequest(
                node=_node(params),
                name=_text(params, "name", "the attribute's key"),
                value=_optional(params, "value") or "",
                is_runtime=params.get("runtime") is True,
            )
        case "set-role":
            return requests.RoleRequest(node=_node(params), role=_role(_text(params, "role")))
        case "pause" | "resume":
            return requests.PauseAll(is_paused=method == "pause")
        case "set-parent":
            return requests.Commit(command=_parent_preference(params))
        case "poweroff":
            return requests.PowerOffAll(is_forced=params.get("force") is True)
        case "set-property":
            return _property(_text(params, "name"), _optional(params, "value") or "")
        case "health-check-failed":
            return requests.HealthCheckFailed(unit=_unit(params), reason=f"{_text(params, 'reason'):.80}")
        case "mount-busy":
            return requests.MountBusy(unit=_unit(params), users=_text(params, "users"))
        case "revoke-token":
            return requests.DropToken(token=_token_id(params))
        case "leave" | "check-leave":
            return requests.Leave(is_forced=params.get("force") is True, is_trial=method != "leave")
        case "remove":
            return requests.Remove(node=_node(params))
        case _:
            raise UsageError(
                f"'{method}' is not a method of this agent; synodctl may be newer than the agent"
            )


def _text(params: Params, name: str, noun: str = "") -> str:
    value = params.get(name)
    if not isinstance(value, str) or not value:
        raise UsageError(f"{noun or repr(name)} is missing")
    return value


def _optional(params: Params, name: str) -> str | None:
    value = params.get(name)
    return value if isinstance(value, str) and value else None


def _number(params: Params, name: str) -> int | None:
    value = params.get(name)
    return value if isinstance(value, int) and 0 < value <= 0xFFFF else None


def _unit(params: Params) -> UnitName:
    text = _text(params, "unit")
    if not is_unit_name(text):
        raise UsageError(f"'{text}' is not a unit name")
    return UnitName(text)


def _units(params: Params) -> list[UnitName]:
    names = params.get("units")
    named = map(str, names if isinstance(names, list) else [])
    return [UnitName(name) for name in named if is_unit_name(name)]


def _node(params: Params) -> NodeName:
    text = _text(params, "node")
    if not is_node_name(text):
        raise UsageError(f"'{text}' is not a node name")
    return NodeName(text)


def _parent_preference(params: Params) -> PreferParent:
    names = params.get("nodes")
    if not isinstance(names, list):
        raise UsageError("'nodes' is not a list of node names")
    nodes, parent = tuple(_node({"node": name}) for name in names), _optional(params, "parent") or ""
    return PreferParent(nodes=nodes, parent=parent, is_avoided=params.get("avoid") is True)


def _property(name: str, value: str) -> requests.PropertyRequest:
    try:
        check_property(name, value)
    except ValueError as error:
        raise UsageError(str(error)) from None
    return requests.PropertyRequest(name=name, value=value)


def _role(role: str) -> RequestedRole:
    if role not in tuple(RequestedRole):
        raise UsageError(f"'{role}' is not a role; use voter, satellite or witness")
    return RequestedRole(role)


def _token_limits(params: Params) -> tuple[RequestedRole, int]:
    role, lifetime = _optional(params, "role") or "automatic", params.get("ttl_usec", LIFETIME_USEC)
    if not isinstance(lifetime, int) or not 0 < lifetime <= LIFETIME_USEC_MAX:
        raise UsageError(f"a token needs a lifetime above 0 and up to {format_span(LIFETIME_USEC_MAX)}")
    return _role(role), lifetime


def _alarm_ids(params: Params) -> tuple[int, ...]:
    ids = params.get("ids")
    if not isinstance(ids, list) or not all(type(one) is int for one in ids):
        raise UsageError("'ids' is not a list of alarm IDs")
    return tuple(ids)


def _token_id(params: Params) -> str:
    text = _text(params, "id")
    if not is_token_id(text.removeprefix(SITE_TOKEN_PREFIX)):
        raise UsageError(f"'{text:.80}' is not the ID of a token; see: synodctl list-tokens")
    return text
