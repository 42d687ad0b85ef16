# SPDX-License-Identifier: LGPL-2.1-or-later
"""Validates a change, and has polkit authorize exactly what the agent will be asked to do."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from synod.base.errors import UsageError
from synod.base.ids import is_node_name, is_ticket_name, is_unit_name
from synod.bus.callers import Call
from synod.bus.service import Service
from synod.host.public_methods import CHANGES

TEXT_LENGTH_MAX: Final = 2048
ITEMS_MAX: Final = 100
"""With these limits on a text and on a list, every request fits the agent's restricted socket."""

Check = Callable[[Any], bool]


def _text(is_valid: Check) -> Check:
    return lambda value: isinstance(value, str) and len(value) <= TEXT_LENGTH_MAX and is_valid(value)


def _list(is_valid: Check) -> Check:
    return lambda value: isinstance(value, list) and len(value) <= ITEMS_MAX and all(map(is_valid, value))


def _is_number(value: Any) -> bool:
    return type(value) is int and 0 <= value < 1 << 63


_TICKET_VERBS: Final = ("grant", "revoke", "move", "standby", "activate")
_PARAMETERS: Final[dict[str, tuple[str, Check]]] = {
    "unit": ("a unit name with its suffix", _text(is_unit_name)),
    "units": (f"a list of up to {ITEMS_MAX} unit names", _list(_text(is_unit_name))),
    "node": ("a node name", _text(is_node_name)),
    "ticket": ("a ticket name", _text(is_ticket_name)),
    "verb": ("a ticket operation", lambda value: value in _TICKET_VERBS),
    "site": ("a site name", _text(is_node_name)),
    "name": ("the name of an attribute", _text(str.isprintable)),
    "value": ("the value of an attribute", _text(str.isprintable)),
    "ids": (f"a list of up to {ITEMS_MAX} alarm IDs", _list(lambda value: type(value) is int)),
    **dict.fromkeys(("since", "until", "lines"), ("a number", _is_number)),
    "before": ("a list of numbers", _list(_is_number)),
    "wait": ("a boolean", lambda value: isinstance(value, bool)),
    "runtime": ("a boolean", lambda value: isinstance(value, bool)),
}
_DETAILS: Final = {name: name for name in ("unit", "node", "ticket", "site", "verb")} | {"name": "attribute"}
"""The names under which polkit's rules see the parameters."""


def validate(method: str, params: Mapping[str, Any], allowed: tuple[str, ...]) -> None:
    """Raise UsageError for an unknown or invalid parameter. The agent reports those that are missing."""
    for name, value in params.items():
        if name not in allowed:
            raise UsageError(f"'{method}' has no parameter '{name:.80}'")
        what, is_valid = _PARAMETERS[name]
        if value is not None and not is_valid(value):
            raise UsageError(f"{value!r:.80} is not {what}")


async def authorize(service: Service, call: Call, method: str, params: Mapping[str, Any]) -> None:
    """Raise UsageError or NotPermittedError unless the caller may make a change in CHANGES."""
    action, allowed = CHANGES[method]
    validate(method, params, allowed)
    details = {"verb": method} | {key: params[name] for name, key in _DETAILS.items() if params.get(name)}
    for one in [details | {"unit": unit} for unit in params.get("units") or ()] or [details]:
        await service.polkit.require(call, action, one)


async def change(service: Service, call: Call, method: str, **params: Any) -> None:
    """Authorize and commit a change. When this returns, the properties show it."""
    await authorize(service, call, method, params)
    await service.agent.ask(method, params | {"uid": call.uid})
    await service.cache.refresh()
