# SPDX-License-Identifier: LGPL-2.1-or-later
"""Validates a request, and has polkit authorize exactly what the agent will be asked to do."""

from collections.abc import Mapping
from typing import Final

from synod.api.methods import Method, ReplyT
from synod.api.validation import ParamsT
from synod.base.errors import UsageError
from synod.bus.callers import Call
from synod.bus.service import Service

TEXT_LENGTH_MAX: Final = 2048
ITEMS_MAX: Final = 100
"""With these limits on a text and on a list, every request fits the agent's restricted socket."""


async def authorize(
    service: Service, call: Call, method: Method[ParamsT, ReplyT], given: Mapping[str, object]
) -> ParamsT:
    """Return the validated parameters if the call is permitted. Raises UsageError or NotPermittedError."""
    params = method.validate(given)
    for name, value in params.items() if method.access.is_relayed else ():
        if isinstance(value, str) and len(value) > TEXT_LENGTH_MAX:
            raise UsageError(f"'{name}' has more than {TEXT_LENGTH_MAX} characters")
        if isinstance(value, list) and len(value) > ITEMS_MAX:
            raise UsageError(f"'{name}' has more than {ITEMS_MAX} items; divide them among several requests")
    for action, details in method.permissions(params):
        await service.polkit.require(call, action, details)
    return params


async def change(service: Service, call: Call, method: Method[ParamsT, None], params: ParamsT) -> None:
    """Authorize and commit a change. When this returns, the properties show it."""
    await service.agent.ask(method, await authorize(service, call, method, params), uid=call.uid)
    await service.cache.refresh()
