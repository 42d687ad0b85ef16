# SPDX-License-Identifier: LGPL-2.1-or-later
"""Commands as bytes: the payload of the log's entries.

Tags and field order are the format on disk and on the wire: new fields go last, with a default; a tag is
never used again.
"""

from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.model.command import (
    AddToken,
    AdoptSpec,
    Alarm,
    CloseLog,
    Command,
    DrainNode,
    Fenced,
    ForgetFailures,
    Found,
    GiveUpWaiting,
    GrantOrder,
    Interruption,
    Join,
    MoveUnit,
    NoOp,
    Observation,
    Observe,
    Pause,
    Plan,
    Release,
    RemoveNode,
    ReportDevices,
    ReportSpecs,
    RevokeOrder,
    SetAttribute,
    SetNode,
    SetProperty,
    SetTicket,
    SpecReport,
    Turn,
    Wish,
)
from synod.model.spec import UnitSpec

COMMAND_BYTES_MAX: Final = 1 << 20
"""Largest encoded command: a report of a few thousand units fits, a runaway peer does not."""

COMMANDS: Final = Codec(
    {
        1: Found,
        2: AddToken,
        3: Join,
        4: SetNode,
        5: DrainNode,
        6: RemoveNode,
        7: ReportSpecs,
        8: AdoptSpec,
        9: Wish,
        10: MoveUnit,
        11: Plan,
        12: Release,
        13: Observe,
        14: Alarm,
        15: Fenced,
        16: ReportDevices,
        20: SetAttribute,
        21: ForgetFailures,
        22: CloseLog,
        23: Turn,
        24: Interruption,
        25: SetTicket,
        26: Pause,
        27: SetProperty,
        28: GiveUpWaiting,
        29: NoOp,
        # Parts of the above.
        64: SpecReport,
        65: UnitSpec,
        66: GrantOrder,
        67: RevokeOrder,
        68: Observation,
    },
    max_bytes=COMMAND_BYTES_MAX,
)


def encode_command(command: Command) -> bytes:
    """Turn a command into the payload of a log entry."""
    return COMMANDS.encode(command)


def decode_command(payload: bytes) -> Command:
    """Read the payload of a log entry; raise MalformedError when it is none."""
    command = COMMANDS.decode(payload)
    if not isinstance(command, Command):
        raise MalformedError(f"a {type(command).__name__} is part of a command, not one")
    return command
