# SPDX-License-Identifier: LGPL-2.1-or-later
"""Encodes commands as the payloads of log entries. Tags are on disk and on the wire: never reuse one."""

from typing import Final

from synod.base.codec import Codec, MalformedError
from synod.model import commands, groups, inhibitors
from synod.model import commands as sites
from synod.model.commands import COMMAND_BYTES_MAX, Command
from synod.model.files.aliases import ReportNames
from synod.model.files.pushes import RecordPush, Subscribe
from synod.model.files.store import ReportFiles, SetFiles
from synod.model.locks import ChangeLocks
from synod.model.ocf import ReportInstance, SetOcfAttribute
from synod.model.spec import UnitSpec

APPLICATION_TAGS: Final = range(85, 100)
"""The tags of ApplicationCommand. Inhibitors affect the placement of units, and are not among them."""
_SHORT_ARRAYS: Final = range(0x91, 0xA0)
"""The first byte of a MessagePack array of 1 to 15 items."""
COMMANDS: Final = Codec(
    {
        1: commands.InitCluster,
        2: commands.AddToken,
        3: commands.Join,
        4: commands.SetNode,
        5: commands.DrainNode,
        6: commands.RemoveNode,
        7: commands.ReportSpecs,
        8: commands.AdoptSpec,
        9: commands.SetDesired,
        10: commands.MoveUnit,
        11: commands.Plan,
        12: commands.Release,
        13: commands.Observe,
        14: commands.Alarm,
        15: commands.Fenced,
        16: commands.ReportDevices,
        20: commands.SetAttribute,
        21: commands.ForgetFailures,
        22: commands.CloseLog,
        23: commands.StartLock,
        24: commands.UnitExited,
        25: commands.SetTicket,
        26: commands.Pause,
        27: commands.SetProperty,
        28: commands.GiveUpWaiting,
        29: commands.NoOp,
        32: commands.PowerOff,
        39: SetFiles,
        40: ReportFiles,
        41: ReportNames,
        44: commands.ClearAlarm,
        45: commands.AcknowledgeAlarms,
        46: commands.ResetFailed,
        50: commands.RevokeToken,
        51: commands.SetAddress,
        52: commands.RestoreDesired,
        55: commands.ConfirmPause,
        56: commands.SetMesh,
        57: commands.PreferParent,
        60: commands.RotateKeys,
        62: commands.SetRole,
        80: inhibitors.AddInhibitor,
        81: inhibitors.RemoveInhibitor,
        82: inhibitors.AcknowledgeFencing,
        83: inhibitors.ExpireDelay,
        85: groups.AddGroupDaemon,
        86: groups.RemoveGroupDaemon,
        87: groups.ReportGroupView,
        88: groups.EndGroupView,
        93: ChangeLocks,
        116: sites.SetSite,
        117: sites.AskRegistry,
        118: sites.ClaimMember,
        119: sites.SaveMember,
        124: commands.MirrorTicket,
        125: commands.UseTicket,
        126: commands.DeclineTicket,
        131: Subscribe,
        132: RecordPush,
        135: ReportInstance,
        136: SetOcfAttribute,
        137: commands.RecordRequest,
        # Parts of the above.
        64: commands.SpecReport,
        65: UnitSpec,
        66: commands.NewGrant,
        67: commands.Revocation,
        68: commands.Observation,
    },
    max_bytes=COMMAND_BYTES_MAX,
    is_strict=True,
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
    return command
