# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the logs and snapshots of the prerelease, commit f47e5fbd, which had no feature levels.

Its nodes have the level 0 in the state, and its rules apply until the first later agent has registered.
Nodes make their snapshots at different entries, so a replay must arrive at exactly the state that the
prerelease had, with every later field at its default. Otherwise the replicas would differ. Three rare
entries have their present effect: an attribute whose name is now built in, an adoption from a node that has
left, and the early end of a start-first move of a unit that is left alone.

Nothing is converted on disk, so a power failure has no conversion to interrupt. The modules of this name in
net/ and agent/member/ read the prerelease's other files.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from synod.base.ids import NodeName
from synod.model.alarms import ALARMS_MAX, Alarms
from synod.model.commands import AddToken, Alarm, Command, Join, SetNode
from synod.model.rows import PRERELEASE_LEVEL, NodeRow, Row

_FIRST_BYTES: Final[Mapping[type, bytes]] = {SetNode: b"\x97", Join: b"\x98"}
"""The MessagePack header of these commands in the prerelease. Every release writes more fields."""
_FACT_COUNT: Final = 10
"""The number of facts in a snapshot of the prerelease. Every release writes more."""


def with_level(command: Command, payload: bytes) -> Command:
    """Return a decoded command, with the level 0 if it has a level and the prerelease has written it."""
    if isinstance(command, SetNode | Join) and payload.startswith(_FIRST_BYTES[type(command)]):
        return replace(command, level=PRERELEASE_LEVEL)
    return command


def is_in_effect(nodes: Mapping[NodeName, NodeRow]) -> bool:
    """Whether the rules of the prerelease apply to the next entry."""
    return bool(nodes) and all(row.level == PRERELEASE_LEVEL for row in nodes.values())


def admits(nodes: Mapping[NodeName, NodeRow], command: Join | SetNode) -> bool:
    """Whether a command is the prerelease's, and no later agent has ever registered in the cluster."""
    is_unused = all(row.level == PRERELEASE_LEVEL or not row.boot for row in nodes.values())
    return command.level == PRERELEASE_LEVEL and is_unused


def has_written(facts: Any) -> bool:
    """Whether these facts of a snapshot are the prerelease's."""
    return len(facts) == _FACT_COUNT


def token_in(name: str, secret_hash: bytes) -> AddToken:
    """Return a token of a snapshot. It has no time of expiry, and therefore counts as expired."""
    return AddToken(token=name, secret_hash=secret_hash)


def clear_later_fields(rows: Iterable[NodeRow]) -> None:
    """Reset the fields that apply() has derived, but that a snapshot of the prerelease lacks."""
    for row in rows:
        row.is_proved_off = row.is_going_off = False


def sort_stopping(rows: Iterable[Row]) -> None:
    """Sort ``Row.stopping``. The prerelease had it in the order of the reports, which no replay knows."""
    for row in rows:
        row.stopping = dict(sorted(row.stopping.items()))


def with_alarm(alarms: Alarms, alarm: Alarm, index: int) -> Alarms:
    """Return the alarms after an entry. The prerelease kept repeated alarms."""
    return [*alarms[1 - ALARMS_MAX :], (index, alarm)]


def correct_pin(row: Row, node: NodeName) -> None:
    """Correct the pin after a move. The prerelease set none on a node whose grant is revoked."""
    if row.grant_on(node) is not None:
        row.pin = None
