# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes commands as the payloads of log entries. Tags are on disk and on the wire: never reuse one."""

from typing import Final, get_args

from synod.base.codec import Codec, MalformedError
from synod.model import prerelease
from synod.model.commands import COMMAND_BYTES_MAX, Command, NewGrant, Observation, Revocation, SpecReport
from synod.model.spec import UnitSpec

APPLICATION_TAGS: Final = range(85, 100)
"""The tags of ApplicationCommand. Inhibitors affect the placement of units, and are not among them."""
_SHORT_ARRAYS: Final = range(0x91, 0xA0)
"""The first byte of a MessagePack array of 1 to 15 items."""
PARTS: Final[dict[int, type]] = {64: SpecReport, 65: UnitSpec, 66: NewGrant, 67: Revocation, 68: Observation}
"""The tags that belong to parts of commands. A part is written without its tag, so a new part needs none."""
COMMANDS: Final = Codec(
    {kind.TAG: kind for kind in get_args(Command)} | PARTS, max_bytes=COMMAND_BYTES_MAX, is_strict=True
)


def encode_command(command: Command) -> bytes:
    """Encode a command as the payload of a log entry."""
    return COMMANDS.encode(command)


def is_of_application(payload: bytes) -> bool:
    """Whether a payload is a command of an application. It is not decoded: its second byte is its tag."""
    return len(payload) > 1 and payload[0] in _SHORT_ARRAYS and payload[1] in APPLICATION_TAGS


def decode_command(payload: bytes) -> Command:
    """Decode the payload of a log entry. Raises MalformedError if the payload is not a command."""
    command = COMMANDS.decode(payload)
    if not isinstance(command, Command):
        raise MalformedError(f"a {type(command).__name__} is not a command, only a part of a command")
    return prerelease.with_level(command, payload)
