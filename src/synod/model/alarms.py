# SPDX-License-Identifier: LGPL-2.1-or-later
"""The alarms in the replicated state, and how they end.

An alarm of the kind EVENT reports something that has happened, or whose end no node can observe. It ends
when an administrator acknowledges it. Every other alarm reports a *condition*, and ends with its cause:

- FENCING_FAILED and CONFLICT follow from the replicated state, and end with the entry that removes the
  cause.
- Only the affected node sees the end of LOCAL_KINDS, and proposes ClearAlarm (engine/alarms.py).

An acknowledged condition stays in the state, because it still explains why units wait.

No alarm expires, because that would hide a lasting problem, or an event that nobody has seen.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from synod.base.ids import UnitName
from synod.model import adoption
from synod.model.commands import AcknowledgeAlarms, Alarm, AlarmKind, ClearAlarm, NodeState
from synod.model.rows import Row
from synod.model.spec_index import SpecIndex

ALARMS_MAX: Final = 100
"""The number of alarms kept for ``synodctl status``. The journal has all alarms."""
ALARM_LENGTH_MAX: Final = 1000
"""The maximum length of an alarm's fields, in characters. The proposing node's journal has the full text."""
START_AGAIN: Final = "start it again to repeat its stop"
"""Words in a STOP_FAILED alarm whose stop no node repeats by itself.

They are a format of the log: engine/jobs/wait.py looks for them, also in the alarms of other versions.
"""
LOCAL_KINDS: Final = (AlarmKind.STOP_FAILED, AlarmKind.ROGUE, AlarmKind.FILE_ERROR, AlarmKind.UNHEALTHY)

Alarms = list[tuple[int, Alarm]]
"""Alarms with the indexes of their entries, oldest first. Users see the index as the alarm's ID."""
AlarmCommand = Alarm | ClearAlarm | AcknowledgeAlarms


def shortened(text: str) -> str:
    """Return a text as an alarm holds it: with at most ALARM_LENGTH_MAX characters."""
    return text if len(text) <= ALARM_LENGTH_MAX else f"{text[: ALARM_LENGTH_MAX - 3]}..."


def apply_alarm_command(alarms: Alarms, command: AlarmCommand, index: int) -> Alarms:
    """Return the alarms after the entry at ``index``. An ID of an alarm that has ended is ignored."""
    match command:
        case Alarm():
            return _add(alarms, command, index)
        case ClearAlarm():
            return [
                (at, alarm)
                for at, alarm in alarms
                if (at, alarm.node) != (command.index, command.node) or alarm.kind not in LOCAL_KINDS
            ]
        case AcknowledgeAlarms():
            named = frozenset(command.indexes)
            return [
                (at, replace(alarm, is_acknowledged=True) if at in named else alarm)
                for at, alarm in alarms
                if at not in named or alarm.kind is not AlarmKind.EVENT
            ]


def _add(alarms: Alarms, new: Alarm, index: int) -> Alarms:
    """Add an alarm in place of those that it supersedes. A full list drops events before conditions."""
    kept = Alarms()
    for at, old in alarms:
        is_same_subject = (old.kind, old.node, old.unit) == (new.kind, new.node, new.unit)
        if not is_same_subject or (new.kind is AlarmKind.EVENT and old.text != new.text):
            kept.append((at, old))
        elif new.kind is not AlarmKind.EVENT and old.text == new.text:
            new = old  # a new agent or leader repeats it: keep the time and the acknowledgment
    if len(kept) >= ALARMS_MAX:
        kept.remove(next((item for item in kept if item[1].kind is AlarmKind.EVENT), kept[0]))
    return [*kept, (index, new)]


def uncured(
    alarms: Alarms, rows: Mapping[UnitName, Row], nodes: adoption.Nodes, specs: SpecIndex, level: int
) -> Alarms:
    """Return the alarms except those whose cause is gone according to the replicated state."""
    return [
        (at, alarm)
        for at, alarm in alarms
        if not _is_cured(alarm, rows.get(alarm.unit), nodes, specs, level)
    ]


def _is_cured(alarm: Alarm, row: Row | None, nodes: adoption.Nodes, specs: SpecIndex, level: int) -> bool:
    state = nodes[alarm.node].state if alarm.node in nodes else NodeState.LEFT
    match alarm.kind:
        case AlarmKind.EVENT:
            return False
        case AlarmKind.FENCING_FAILED:
            return state not in (NodeState.LOST, NodeState.LEAVING)
        case AlarmKind.SURPLUS:
            # The text names the nodes on which to stop the unit, so an outdated text would do harm.
            text = (
                adoption.alarm_text(adoption.surplus(row, nodes, specs), level) if row is not None else None
            )
            return text is None or shortened(text) != alarm.text
        case AlarmKind.STOP_FAILED | AlarmKind.ROGUE:
            # Fencing drops the observed state of each unit whose end it proves.
            is_proved_down = state is NodeState.FENCED and (row is None or alarm.node not in row.observed)
            return is_proved_down or state is NodeState.LEFT
        case AlarmKind.FILE_ERROR | AlarmKind.UNHEALTHY:
            return state is NodeState.LEFT
