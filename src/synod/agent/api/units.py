# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods that concern units."""

from synod.agent.api.calls import Call, Pending, serves
from synod.agent.api.plans import public_image
from synod.agent.api.unit_list import describe_units
from synod.api import methods
from synod.api.parameters import (
    AdoptParams,
    BusyMountParams,
    CheckParams,
    DataParams,
    DisksParams,
    FailedCheckParams,
    JobParams,
    MaskParams,
    MoveParams,
    NodeCheckParams,
    NoParams,
    RestartParams,
    TogetherParams,
    UnitParams,
    UnitsParams,
)
from synod.api.replies import (
    DataOrders,
    DiskOrders,
    Explanation,
    HealthCheck,
    UnitBounds,
    UnitDependencies,
    UnitDetails,
    UnitInfo,
)
from synod.base.errors import NoSuchObjectError, UsageError
from synod.base.ids import NodeName, UnitName
from synod.config.secrets import HIDDEN
from synod.engine.protocol import requests
from synod.engine.status import cluster as views
from synod.model.commands import SetMask
from synod.model.job_notes import REFUSAL_LENGTH_MAX, JobNote


async def _introduced(call: Call, params: UnitParams) -> UnitName:
    """Return the unit, after the cluster has learned of it if it is a new instance of a template."""
    unit = UnitName(params["unit"])
    await call.member.unit_names.introduce([unit])
    return unit


async def _await_annotations(call: Call, units: tuple[UnitName, ...]) -> None:
    """Wait until new annotations of these units are in the log, which refuses to change an unknown unit."""
    await call.member.unit_names.introduce(units)
    for unit in units:
        await call.agent.know(unit)
    await call.member.unit_names.await_own_reports(units)


async def _changed(call: Call, params: UnitParams) -> UnitName:
    """Return the unit of an administrator's change, once the log has its annotation."""
    unit = UnitName(params["unit"])
    await _await_annotations(call, (unit,))
    return unit


async def _queried(call: Call, params: UnitParams) -> UnitName:
    """Return the unit of a query. Introducing it adds a row to the log, which not every user may cause."""
    return UnitName(params["unit"]) if call.client.is_restricted else await _introduced(call, params)


# Queries


@serves(methods.LIST_UNITS)
async def list_units(call: Call, _: NoParams) -> list[UnitInfo]:
    """Describe all units."""
    return await describe_units(call.member.node)


@serves(methods.LIST_DEPENDENCIES)
async def list_dependencies(call: Call, _: NoParams) -> list[UnitDependencies]:
    """Describe all units with their dependencies."""
    node = call.member.node
    return views.list_dependencies(node, await describe_units(node))


@serves(methods.BOUNDS)
async def bounds(call: Call, _: NoParams) -> list[UnitBounds]:
    """Return how long each exclusive unit may be down."""
    return views.list_bounds(call.member.node)


@serves(methods.SHOW)
async def show(call: Call, params: UnitParams) -> UnitDetails:
    """Describe a unit. Raises NoSuchObjectError."""
    unit, node = await _queried(call, params), call.member.node
    if (details := views.show(node, unit)) is None:
        raise NoSuchObjectError(node.state.absence(unit))
    if call.client.is_restricted and (spec := details["spec"]) and spec["health_check"]:
        spec["health_check"] = HIDDEN  # its file may be private
    return details


@serves(methods.WHY)
async def why(call: Call, params: UnitParams) -> Explanation:
    """Explain the placement of a unit. Raises NoSuchObjectError."""
    unit, node = await _queried(call, params), call.member.node
    if (explanation := views.why(node, unit)) is None:
        raise NoSuchObjectError(node.state.absence(unit))
    explanation["state"] = public_image(node.state)
    return explanation


# Changes


@serves(methods.START)
async def start(call: Call, params: JobParams) -> Pending[None]:
    """Start a unit, which PID 1 need not have loaded yet."""
    unit = await _changed(call, params)
    return call.submit(requests.StartUnits(unit=unit, is_waiting=params.get("wait", False), user=call.user))


@serves(methods.START_TOGETHER)
async def start_together(call: Call, params: TogetherParams) -> Pending[None]:
    """Start all of some units, or none. Raises UsageError."""
    units = tuple(map(UnitName, params["units"]))
    if not units:
        raise UsageError("'units' is empty; name at least one unit")
    await _await_annotations(call, units)
    return call.submit(requests.StartTogether(unit=units[0], along=units[1:], user=call.user))


@serves(methods.STOP)
async def stop(call: Call, params: JobParams) -> Pending[None]:
    """Stop every instance of a unit."""
    unit = await _changed(call, params)
    return call.submit(requests.StopUnits(unit=unit, is_waiting=params.get("wait", False), user=call.user))


@serves(methods.RESTART)
async def restart(call: Call, params: RestartParams) -> Pending[None]:
    """Restart every instance of a unit."""
    unit, is_rolling = await _changed(call, params), params.get("rolling", False)
    return call.submit(requests.RestartUnits(unit=unit, user=call.user, is_rolling=is_rolling))


@serves(methods.RELOAD)
async def reload(call: Call, params: UnitParams) -> Pending[None]:
    """Reload every instance of a unit."""
    return call.submit(requests.ReloadUnits(unit=await _changed(call, params)))


@serves(methods.MASK)
async def mask(call: Call, params: MaskParams) -> Pending[None]:
    """Refuse every further start of a unit."""
    command = SetMask(unit=await _changed(call, params), is_masked=True, may_stop=params.get("now", False))
    return call.submit(requests.Commit(command=command))


@serves(methods.UNMASK)
async def unmask(call: Call, params: UnitParams) -> Pending[None]:
    """Allow starts of a unit again. It stays stopped."""
    command = SetMask(unit=await _changed(call, params), is_masked=False)
    return call.submit(requests.Commit(command=command))


@serves(methods.MOVE)
async def move(call: Call, params: MoveParams) -> Pending[None]:
    """Move a unit, and those that are colocated with it."""
    unit, name = await _changed(call, params), params.get("node")
    node = None if name is None else NodeName(name)
    is_waiting, is_forced = params.get("wait", False), params.get("force", False)
    return call.submit(requests.MoveTo(unit=unit, node=node, is_waiting=is_waiting, is_forced=is_forced))


@serves(methods.RESET_FAILED)
async def reset_failed(call: Call, params: UnitsParams) -> Pending[None]:
    """Forget the failures of some units, or of all."""
    units = tuple(map(UnitName, params.get("units", ())))
    await _await_annotations(call, units)
    return call.submit(requests.ResetFailures(units=units))


@serves(methods.ADOPT)
async def adopt(call: Call, params: AdoptParams) -> Pending[None]:
    """Put one node's annotation of a unit into force."""
    return call.submit(requests.Adopt(unit=await _changed(call, params), node=NodeName(params["node"])))


# For the programs in libexec/


@serves(methods.HEALTH_CHECK, in_degraded_mode=True)
async def health_check(call: Call, params: CheckParams) -> HealthCheck | None:
    """Note whether a unit's check can be executed. Return its settings, from this node's own annotation."""
    if call.agent.degraded_mode is not None:
        return await call.agent.annotations.health_checks.settings(
            UnitName(params["unit"]), is_starting=False
        )
    unit, error = await _introduced(call, params), params.get("error", "")[:REFUSAL_LENGTH_MAX]
    view = call.member.node.view
    if error != view.row(unit).job_notes.get(view.me, JobNote()).check_error or unit in view.unproven:
        await call.member.ask(requests.NoteCheckError(unit=unit, error=error))
    return await call.agent.annotations.health_checks.settings(unit, is_starting=unit in view.unproven)


@serves(methods.HEALTH_CHECK_FAILED, in_degraded_mode=True)
async def health_check_failed(call: Call, params: FailedCheckParams) -> Pending[None] | None:
    """Have the engine recover a unit, or degraded mode give up its addresses."""
    if call.agent.degraded_mode is not None:
        call.agent.degraded_mode.failed_checks.add(UnitName(params["unit"]))
        return None
    unit = await _introduced(call, params)
    return call.submit(requests.HealthCheckFailed(unit=unit, reason=params["reason"][:80]))


@serves(methods.HEALTH_CHECK_PASSED)
async def health_check_passed(call: Call, params: UnitParams) -> Pending[None]:
    """Let an instance count as up."""
    return call.submit(requests.HealthCheckPassed(unit=await _introduced(call, params)))


@serves(methods.NODE_CHECKED)
async def node_checked(call: Call, params: NodeCheckParams) -> Pending[None]:
    """Pass the result of a check of this node to the engine."""
    unit = await _introduced(call, params)
    return call.submit(requests.NodeChecked(unit=unit, has_passed=params["has_passed"]))


@serves(methods.REPORT_DISKS)
async def report_disks(call: Call, params: DisksParams) -> DiskOrders:
    """Pass a report of synod-disks.service to the engine, and return what it must do."""
    node = call.agent.member.node if call.agent.member is not None else None
    is_in_contact = (
        node is not None and node.log_core.quorate and any(map(node.view.is_in_contact, node.state.nodes))
    )
    disks = call.agent.annotations.disks
    return disks.take(params["disks"], params.get("storage", ()), is_in_contact=is_in_contact)


@serves(methods.REPORT_DATA)
async def report_data(call: Call, params: DataParams) -> DataOrders:
    """Pass on where synod-disks.service has found data, and return its next looks when they are due."""
    call.agent.annotations.data.take(params["found"])
    return await call.agent.annotations.data.next_orders()


@serves(methods.MOUNT_BUSY)
async def mount_busy(call: Call, params: BusyMountParams) -> Pending[None]:
    """Ask the engine whether the users of a mount may be ended."""
    return call.submit(requests.MountBusy(unit=await _introduced(call, params), users=params["users"]))
