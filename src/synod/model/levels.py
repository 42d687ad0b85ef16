# SPDX-License-Identifier: LGPL-2.1-or-later
"""Feature levels: which commands and fields every member of a cluster can apply.

Each agent reports the level that it supports when it joins and when it registers. The level of the cluster
(``ClusterState.level``) is the lowest level of its members, and never decreases. No node proposes anything
above it, and an agent below it neither joins nor registers (docs/safety.md, 7.5).

A command has its level in COMMAND_LEVELS. A field that is newer than its record has its level in its
metadata (see base/codec.py). HACKING.md says how to add either.
"""

from dataclasses import fields, is_dataclass
from typing import Final

from synod.base.codec import LEVEL
from synod.model import commands, groups, inhibitors, locks, ocf
from synod.model import commands as sites
from synod.model.commands import NodeState
from synod.model.files import aliases, pushes, store
from synod.model.state import ClusterState

SUPPORTED_LEVEL: Final = 1
"""The highest level that this version can apply. It rises by one in a release that changes the log."""

COMMAND_LEVELS: Final[dict[type, int]] = {
    commands.AcknowledgeAlarms: 1,
    inhibitors.AcknowledgeFencing: 1,
    groups.AddGroupDaemon: 1,
    inhibitors.AddInhibitor: 1,
    commands.AddToken: 1,
    commands.AdoptSpec: 1,
    commands.Alarm: 1,
    sites.AskRegistry: 1,
    locks.ChangeLocks: 1,
    sites.ClaimMember: 1,
    commands.ClearAlarm: 1,
    commands.CloseLog: 1,
    commands.ConfirmPause: 1,
    commands.DeclineTicket: 1,
    commands.DrainNode: 1,
    ocf.SetOcfAttribute: 1,
    commands.SetRole: 1,
    groups.EndGroupView: 1,
    inhibitors.ExpireDelay: 1,
    commands.Fenced: 1,
    commands.ForgetFailures: 1,
    commands.GiveUpWaiting: 1,
    commands.InitCluster: 1,
    commands.Join: 1,
    commands.MirrorTicket: 1,
    commands.MoveUnit: 1,
    commands.NoOp: 1,
    commands.Observe: 1,
    commands.Pause: 1,
    commands.Plan: 1,
    commands.PowerOff: 1,
    commands.PreferParent: 1,
    pushes.RecordPush: 1,
    commands.RecordRequest: 1,
    commands.Release: 1,
    groups.RemoveGroupDaemon: 1,
    inhibitors.RemoveInhibitor: 1,
    commands.RemoveNode: 1,
    commands.ReportDevices: 1,
    store.ReportFiles: 1,
    groups.ReportGroupView: 1,
    ocf.ReportInstance: 1,
    aliases.ReportNames: 1,
    commands.ReportSpecs: 1,
    commands.ResetFailed: 1,
    commands.RestoreDesired: 1,
    commands.RevokeToken: 1,
    commands.RotateKeys: 1,
    sites.SaveMember: 1,
    commands.SetAddress: 1,
    commands.SetAttribute: 1,
    commands.SetDesired: 1,
    store.SetFiles: 1,
    commands.SetMesh: 1,
    commands.SetNode: 1,
    commands.SetProperty: 1,
    sites.SetSite: 1,
    commands.SetTicket: 1,
    commands.StartLock: 1,
    pushes.Subscribe: 1,
    commands.UnitExited: 1,
    commands.UseTicket: 1,
}
"""The level of every command, in alphabetical order."""


def level_of(value: object) -> int:
    """Return the level that a command, or a part of one, needs. A field with its default needs none."""
    if isinstance(value, tuple):
        return max(map(level_of, value), default=1)
    if not is_dataclass(value):
        return 1
    level = COMMAND_LEVELS.get(type(value), 1)
    for field in fields(value):
        item = getattr(value, field.name)
        if item != field.default:
            level = max(level, field.metadata.get(LEVEL, 1), level_of(item))
    return level


def upgrade_hint(state: ClusterState, level: int) -> str:
    """Return which nodes keep the cluster below a level, as advice; "" if the cluster has that level."""
    if level <= state.level:
        return ""
    members = (row for row in state.nodes.values() if row.state is not NodeState.LEFT)
    older = ", ".join(sorted(row.name for row in members if row.level < level))
    return f"needs feature level {level}, but the cluster has level {state.level}; upgrade Synod on {older}"
