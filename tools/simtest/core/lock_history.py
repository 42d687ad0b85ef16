# SPDX-License-Identifier: LGPL-2.1-or-later
"""Histories of locks, and their sequential specification for the linearizability checker.

An acquisition takes effect between the request and the notice. A release takes effect at the last moment at
which the holder is known to have run, so two exclusive holders that overlap have no valid order. An advisory
holder promises only the order of the tokens.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from simtest.core.history import Call, Operation, Value
from simtest.core.linearizability import Refusal, check

_State = tuple[int, bool, int]
"""The number of holders; whether the last acquisition was shared; its token."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Holding:
    """A program's use of a lock. All times are on a single clock."""

    client: str
    name: str
    token: int
    asked_at: int
    granted_at: int
    ended_at: int
    is_shared: bool = False
    is_advisory: bool = False


def check_holdings(holdings: Iterable[Holding]) -> Refusal | None:
    """Return a counterexample, or None if the holdings are linearizable."""
    operations = []
    for one in holdings:
        call = ("shared" if one.is_shared else "exclusive", one.token, 0 if one.is_advisory else 1)
        operations.append(_operation(one, call, one.asked_at, one.granted_at))
        if not one.is_advisory:
            operations.append(_operation(one, ("release",), one.ended_at, one.ended_at))
    return check(operations, _specify, (0, False, 0))


def _operation(holding: Holding, call: Call, begun: int, ended: int) -> Operation:
    client, key = holding.client, holding.name
    return Operation(client=client, key=key, call=call, begun=begun, ended=ended, answer="ok")


def _specify(state: _State, call: Call) -> tuple[_State, Value]:
    count, was_shared, last = state
    if call[0] == "release":
        return ((count - 1, was_shared, last), "ok") if count else (state, "not held")
    is_shared, token, added = call[0] == "shared", int(call[1] or 0), int(call[2] or 0)
    is_allowed = token >= last if is_shared and was_shared else token > last and not count
    return ((count + added, is_shared, token), "ok") if is_allowed else (state, "refused")
