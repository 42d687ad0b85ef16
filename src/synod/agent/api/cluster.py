# SPDX-License-Identifier: LGPL-2.1-or-later
"""The changes of the cluster as a whole."""

from synod.agent.api.calls import Call, Pending, serves
from synod.api import methods
from synod.api.parameters import AlarmsParams, ForceParams, NoParams, PropertyParams
from synod.base.errors import UsageError
from synod.engine.protocol import requests
from synod.model.attributes import check_property


@serves(methods.PAUSE)
async def pause(call: Call, _: NoParams) -> Pending[None]:
    """Stop managing units and fencing nodes."""
    return call.submit(requests.PauseAll(is_paused=True))


@serves(methods.RESUME)
async def resume(call: Call, _: NoParams) -> Pending[None]:
    """End a pause."""
    return call.submit(requests.PauseAll(is_paused=False))


@serves(methods.ACKNOWLEDGE)
async def acknowledge(call: Call, params: AlarmsParams) -> Pending[None]:
    """Acknowledge some alarms, or all."""
    return call.submit(requests.Acknowledge(indexes=tuple(params["ids"])))


@serves(methods.SET_PROPERTY)
async def set_property(call: Call, params: PropertyParams) -> Pending[None]:
    """Set or reset a property. Raises UsageError for an unknown name or an invalid value."""
    name, value = params["name"], params.get("value", "")
    try:
        check_property(name, value)
    except ValueError as error:
        raise UsageError(str(error)) from None
    return call.submit(requests.PropertyRequest(name=name, value=value))


@serves(methods.POWEROFF)
async def poweroff(call: Call, params: ForceParams) -> Pending[None]:
    """Stop all units in order, and power all nodes off."""
    return call.submit(requests.PowerOffAll(is_forced=params.get("force", False)))


@serves(methods.MIGRATE_LOG)
async def migrate_log(call: Call, _: NoParams) -> Pending[None]:
    """Move the log to the backend that synod.conf names."""
    return call.submit(requests.MoveLog(successor=await call.member.require_ready_to_move()))
