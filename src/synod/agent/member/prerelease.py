# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads the membership.json of the prerelease (model/prerelease.py), whose members have no roles."""

from contextlib import suppress
from pathlib import Path
from typing import Any

from synod.base.errors import StorageError
from synod.log.wal.inspect import newest_state
from synod.model.commands import RequestedRole


def with_roles(members: list[dict[str, Any]], log: Path) -> list[dict[str, Any]]:
    """Return the members of any version with their roles, which a log has if the file does not.

    A member that the log does not list yet keeps all rights, as in the prerelease. This node could
    otherwise refuse the log from a leader.
    """
    if all("role" in member for member in members):
        return members
    roles = dict[str, RequestedRole]()
    with suppress(StorageError):  # the agent reports it when it opens the log
        roles = {name: row.role for name, row in newest_state(log).nodes.items()}
    return [{"role": roles.get(member["name"], RequestedRole.AUTOMATIC)} | member for member in members]
