# SPDX-License-Identifier: LGPL-2.1-or-later
"""What an agent knows of a unit that neither the log nor PID 1 would tell the next agent of this boot."""

from dataclasses import dataclass
from typing import Final

from synod.base.codec import MalformedError
from synod.base.ids import Epoch, UnitName, is_unit_name
from synod.base.usec import Usec
from synod.model.commands import Release, decode_command, encode_command

_LONG_AGO: Final = Usec(0)
_NO_EPOCH: Final = Epoch(0)


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """How far a node is with one unit."""

    revision: int = 0
    """Of the last word that was carried out (Instances=all); 0 when none was since the boot. Of a bound
    target: the epoch of the provider that it stands for. Of a gate: the entry of its wish, 0 when it needed
    none; until that is said, the least entry that it can get. Of a hold: the epoch of the run whose end the
    log is still to be told of. Of a due target: the last word on its unit.
    """
    cause: UnitName | None = None
    """The unit with which it went down, and is to come back."""
    is_owed: bool = False
    """Whether a start is due that PID 1 has skipped at a closed gate, or is not known to have taken."""
    ending: Release | None = None
    """How it ended by itself, until the log has that."""
    begun: Epoch = _NO_EPOCH
    """The grant under which it is on its way up or down, runs behind a closed gate, or is due."""
    is_said: bool = False
    """Whether the log has all that a gate or a hold wishes for. Of an instance: whether somebody has started
    it here since the word that it is to stop.
    """
    until: Usec = _LONG_AGO
    """When a gate has waited long enough, by CLOCK_BOOTTIME."""
    overruled: tuple[tuple[UnitName, int], ...] = ()
    """Of an instance: the items of Row.held in spite of which somebody has started it here."""
    is_held: bool = False
    """Of an instance: whether it was stopped, or found down, since the log has begun to hold it."""


BLANK: Final = SavedState()


def format_saved_state(saved_state: SavedState) -> str:
    """Return lines of KEY=VALUE; the ending is the log's entry, in hexadecimal."""
    ending = encode_command(saved_state.ending).hex() if saved_state.ending is not None else ""
    overruled = " ".join(f"{cause}/{revision}" for cause, revision in saved_state.overruled)
    return (
        f"revision={saved_state.revision}\ncause={saved_state.cause or ''}\n"
        f"owed={saved_state.is_owed:d}\nending={ending}\n"
        f"begun={saved_state.begun}\nsaid={saved_state.is_said:d}\nuntil={saved_state.until}\noverruled={overruled}\n"
        f"held={saved_state.is_held:d}\n"
    )


def parse_saved_state(text: str) -> SavedState:
    """Read what format_memo() wrote; what is missing or damaged says that nothing was done."""
    fields = dict(line.split("=", 1) for line in text.splitlines() if "=" in line)
    revision, cause, begun, until = (fields.get(key, "") for key in ("revision", "cause", "begun", "until"))
    if not revision.isdecimal():
        return BLANK
    return SavedState(
        revision=int(revision),
        cause=UnitName(cause) if is_unit_name(cause) else None,
        is_owed=fields.get("owed") == "1",
        ending=_ending(fields.get("ending", "")),
        begun=Epoch(int(begun)) if begun.isdecimal() else _NO_EPOCH,
        is_said=fields.get("said") == "1",
        until=Usec(int(until)) if until.isdecimal() else _LONG_AGO,
        overruled=_overruled(fields.get("overruled", "")),
        is_held=fields.get("held") == "1",
    )


def _overruled(words: str) -> tuple[tuple[UnitName, int], ...]:
    items = (word.partition("/") for word in words.split())
    return tuple((UnitName(name), int(at)) for name, _, at in items if is_unit_name(name) and at.isdecimal())


def _ending(digits: str) -> Release | None:
    try:
        command = decode_command(bytes.fromhex(digits))
    except (ValueError, MalformedError):
        return None
    return command if isinstance(command, Release) else None
