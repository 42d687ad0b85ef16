# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replaces this node's log and membership with those of a new generation, in a crash-safe way.

A recovery takes effect with a single rename, of a file that holds the new state. An agent that finds this
file at its start writes the log and the membership from it. It deletes the file before it opens the log, so
these steps can be repeated after a crash at any point.
"""

from collections.abc import Awaitable, Callable

from synod.agent.member.log_migration import replace_log
from synod.agent.member.membership import Member, Membership, MembershipFiles
from synod.base.codec import MalformedError, is_intact
from synod.base.errors import LostError, UnknownVersionError
from synod.base.ids import Index, Term
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Snapshot
from synod.log.protocol.timing import SNAPSHOT_BYTES_MAX
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from synod.net.files import read_file, remove_file, write_file


def commit_generation(files: MembershipFiles, state: ClusterState) -> None:
    """Make the next agent begin with a state from begin_generation(). Raises StorageError."""
    write_file(files.recovery, encode_state(state))


def read_generation(files: MembershipFiles) -> tuple[bytes, ClusterState]:
    """Return the state of a committed recovery, encoded and decoded. Raises SynodError."""
    data = read_file(files.recovery, SNAPSHOT_BYTES_MAX)
    try:
        return data, decode_state(data)
    except MalformedError as error:
        if is_intact(data):
            raise UnknownVersionError(files.recovery, error) from None
        advice = "run 'synodctl leave --force', then restore a backup"
        raise LostError(f"'{files.recovery}' is damaged ({error}); {advice}") from None


async def complete_generation(files: MembershipFiles, reload: Callable[[], Awaitable[None]]) -> None:
    """Complete a committed recovery. After a SynodError, call this again.

    ``reload`` runs a daemon-reload, which gates the units of a machine that was not a member.
    """
    data, state = read_generation(files)
    (row,) = (row for row in state.nodes.values() if not row.is_former)
    membership = Membership(
        cluster=state.cluster,
        cluster_id=state.cluster_id,
        node=row.name,
        address=row.address,
        port=row.port,
        is_founder=False,
        members=(Member.of(row),),
        address_serial=row.address_serial,
        generation=state.applied,
    )
    snapshot = Snapshot(
        index=Index(state.applied),
        term=Term(1),
        configuration=Configuration.of(voters=(row.name,)),
        requests=(),
        state=data,
    )
    replace_log(files.log, membership.log_identity, snapshot)
    files.save(membership)
    await reload()
    remove_file(files.recovery)
