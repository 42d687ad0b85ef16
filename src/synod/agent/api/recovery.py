# SPDX-License-Identifier: LGPL-2.1-or-later
"""The methods ``backup``, ``restore`` and ``recover``. agent/recovery/ does their work."""

from pathlib import Path

from synod.agent.api.calls import Call, serves
from synod.api import methods
from synod.api.parameters import ConfirmationParams, NoParams, RestoreParams
from synod.api.replies import BackupFile, RecoverReply, RestoreReply


@serves(methods.BACKUP)
async def backup(call: Call, _: NoParams) -> BackupFile:
    """Return a backup of the replicated state."""
    return await call.agent.recovery.backup(call.member)


@serves(methods.RESTORE)
async def restore(call: Call, params: RestoreParams) -> RestoreReply:
    """Return to the state of a backup. On a machine that is no member, that creates a cluster."""
    agent, path, is_confirmed = call.agent, Path(params["path"]), params.get("confirmed", False)
    return await agent.recovery.restore(agent.member, path, params["name"], is_confirmed=is_confirmed)


@serves(methods.RECOVER)
async def recover(call: Call, params: ConfirmationParams) -> RecoverReply:
    """Continue with this node alone, after the loss of the quorum."""
    is_confirmed = params.get("confirmed", False)
    return await call.agent.recovery.recover(call.member, call.client.status, is_confirmed=is_confirmed)
