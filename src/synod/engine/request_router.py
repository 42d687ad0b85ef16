# SPDX-License-Identifier: LGPL-2.1-or-later
"""Routes each request of a local client to the component that replies to it.

The clients are synodctl and the processes of the gate, await and hold units.
"""

from typing import assert_never

from synod.base.exits import ExitStatus
from synod.engine.components import Components
from synod.engine.context.view import NodeView
from synod.engine.protocol.effects import Reply
from synod.engine.protocol.requests import (
    Acknowledge,
    Admit,
    Adopt,
    AttributeRequest,
    AwaitRequest,
    Commit,
    ConfirmOff,
    Drain,
    DropToken,
    FenceNode,
    GateRequest,
    HealthCheckFailed,
    HealthCheckPassed,
    HoldRequest,
    InitRequest,
    KeepToken,
    Leave,
    LeaveForShutdown,
    MountBusy,
    MoveLog,
    MoveTo,
    NodeChecked,
    NoteCheckError,
    PassReload,
    PauseAll,
    PowerOffAll,
    PropertyRequest,
    ReloadUnits,
    Remove,
    Request,
    ResetFailures,
    RestartUnits,
    RoleRequest,
    SiteRequest,
    StartTogether,
    StartUnits,
    StopAgent,
    StopUnits,
    TicketRequest,
)
from synod.model.commands import (
    AdoptSpec,
    CloseLog,
    Desired,
    Pause,
    RevokeToken,
    SetDesired,
    SetProperty,
    SetTicket,
)
from synod.model.levels import upgrade_wait


def route_request(  # noqa: C901 (a table, one case per kind)
    view: NodeView, components: Components, client: int, request: Request, *, quorum_problem: str
) -> None:
    """Handle one request. The client gets exactly one Reply, in this step or in a later step."""
    administration, state, is_quorate = components.administration, view.state, not quorum_problem
    match request:
        # These requests are handled with or without a quorum.
        case GateRequest() | AwaitRequest():
            components.start_requests.handle(client, request)
        case HoldRequest():
            components.stop_requests.handle(client, request)
        case PassReload():
            components.remote_jobs.pass_reload(client, request.unit)
        case HealthCheckFailed():
            components.remote_jobs.health_waits.checked(request.unit, request.reason)
            components.health.handle(client, request, is_quorate=is_quorate)
        case HealthCheckPassed():
            components.remote_jobs.health_waits.checked(request.unit, None)
            components.first_checks.end(request.unit)
            view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
        case NoteCheckError():
            components.job_notes.note_check_error(request.unit, request.error)
            components.first_checks.heard(request.unit, request.error)
            view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
        case NodeChecked():
            # A rolling restart goes on past a node that failed the check before it too, such as a standby.
            is_worse = components.node_checks.has_passed(request.unit) and not request.has_passed
            failure = "the node passed it before the restart" if is_worse else None
            components.remote_jobs.health_waits.checked(request.unit, failure)
            components.node_checks.handle(request)
            view.outbox.put(Reply(client=client, status=ExitStatus.SUCCESS))
        case MountBusy():
            components.stop_failures.busy_mounts.handle(client, request)
        case LeaveForShutdown():
            components.departure.shutdown.handle(client)
        case StopAgent():
            components.agent_stop.handle(client, is_final=request.is_final)
        case Leave():
            is_forced = request.is_forced and not is_quorate
            components.departure.leaving.handle(client, is_forced=is_forced, is_trial=request.is_trial)
        case InitRequest():
            administration.init_cluster(client, request)
        case ConfirmOff() if administration.may_break_tie(request):
            administration.break_tie(client, request)

        # All others need a quorum. A refusal is definite, while a proposal would have an unknown outcome.
        case _ if not is_quorate:
            text = "; ".join(
                filter(None, (quorum_problem, "nothing was changed", components.tiebreak.advice))
            )
            view.outbox.put(Reply(client=client, status=ExitStatus.NOT_QUORATE, text=text))

        # Units
        case StartUnits() | StopUnits() | RestartUnits() | ReloadUnits() | MoveTo() if not state.is_adopted(
            request.unit
        ):
            text = state.absence(request.unit)
            view.outbox.put(Reply(client=client, status=ExitStatus.NO_SUCH_UNIT, text=text))
        case RestartUnits() | MoveTo() | Drain(is_drained=True) if view.is_current and view.awaits_upgrade:
            view.outbox.put(Reply(client=client, status=ExitStatus.REFUSED, text=upgrade_wait(state)))
        case StartUnits() | StopUnits():
            components.start_requests.handle(client, request)
        case StartTogether(unit=unit, along=along, user=user):
            together = SetDesired(unit=unit, desired=Desired.STARTED, node=view.me, user=user, along=along)
            administration.commit(client, together)
        case RestartUnits(is_rolling=True):
            components.rolling.handle(client, request.unit)
        case RestartUnits():
            if not components.remote_jobs.submit(client, request.unit, "restart"):
                # As with systemctl, restarting a unit that is not running starts it.
                start = StartUnits(unit=request.unit, is_waiting=True, user=request.user)
                components.start_requests.handle(client, start)
        case ReloadUnits():
            if not components.remote_jobs.submit(client, request.unit, "reload"):
                text = f"{request.unit} is not active on any node, and cannot be reloaded"
                view.outbox.put(Reply(client=client, status=ExitStatus.FAILURE, text=text))
        case MoveTo():
            administration.move(client, request)
        case Adopt():
            administration.commit(client, AdoptSpec(unit=request.unit, node=request.node))
        case ResetFailures():
            administration.reset_failed(client, request.units)

        # Nodes
        case KeepToken():
            administration.add_token(client, request)
        case DropToken():
            administration.commit(client, RevokeToken(token=request.token))
        case Admit():
            components.admission.handle(client, request)
        case RoleRequest():
            components.roles.handle(client, request)
        case AttributeRequest():
            administration.set_attribute(client, request)
        case Drain():
            administration.drain(client, request)
        case FenceNode():
            components.manual_fencing.handle(client, request)
        case ConfirmOff():
            administration.confirm_off(client, request)
        case Remove():
            administration.remove_node(client, request)

        # The whole cluster
        case Acknowledge():
            administration.acknowledge(client, request.indexes)
        case PauseAll():
            administration.commit(client, Pause(is_paused=request.is_paused))
        case PowerOffAll():
            administration.power_off(client, request)
        case PropertyRequest():
            administration.commit(client, SetProperty(name=request.name, value=request.value))
        case MoveLog():
            administration.commit(client, CloseLog(successor=request.successor))
        case Commit():
            administration.commit(client, request.command)

        # Tickets and sites
        case TicketRequest() if components.site_clients.is_local(request):
            command = SetTicket(ticket=request.ticket, verb=request.verb, at_usec=request.at_usec)
            administration.commit(client, command)
        case TicketRequest():
            components.site_clients.handle_ticket(client, request)
        case _ if isinstance(request, SiteRequest):
            components.site_clients.handle(client, request)
        case _:
            assert_never(request)
