# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent's side of ``synodctl backup``, ``restore`` and ``recover`` (docs/safety.md, 4.15).

synodctl calls ``restore`` and ``recover`` twice. The first call makes all checks, and returns the lines that
the administrator must confirm. The second call repeats the checks, and acts.
"""

import asyncio
import logging
from base64 import b64encode
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from synod.agent.member.enrollment import create_keys, own_address, own_name, wall_clock_usec
from synod.agent.member.inquiry import Report
from synod.agent.member.membership import MembershipFiles
from synod.agent.member.runtime import RunningMember, as_error
from synod.agent.recovery.backup import BACKUP_BYTES_MAX, Backup, decode_backup, encode_backup
from synod.agent.recovery.generation import commit_generation
from synod.api.dates import format_date
from synod.api.replies import BackupFile, Consequences, NewGeneration, RecoverReply, RestoreReply
from synod.base.codec import MalformedError
from synod.base.errors import NotQuorateError, RefusedError, TimedOutError
from synod.base.ids import NodeName
from synod.base.links import split_addresses
from synod.config.schema import EMBEDDED, Settings
from synod.config.verify import limits
from synod.engine.protocol.requests import Commit
from synod.host.watchdog import WatchdogFiles
from synod.log.wal.inspect import newest_state
from synod.log.wal.wal import FILE
from synod.model.commands import Command, NodeState, NoOp, RestoreDesired
from synod.model.generation import begin_generation, differences, forgotten_since, restoring
from synod.model.rows import NodeRow
from synod.model.snapshot import encode_state
from synod.model.state import ClusterState
from synod.net.authority import Authority, create_authority, fingerprints
from synod.net.files import read_file
from synod.net.join import cluster_at
from synod.net.keys import load_authority, load_identity

DISARM_SEC: Final = 15
"""How long ``recover`` waits for this node's exclusive units to stop. Longer than the default lease."""
INSTALL_SEC: Final = 30
"""How long ``restore`` waits for the nodes to install files. Half of the timeout of synodctl."""

_logger = logging.getLogger(__name__)


def recovery_obstacle(
    state: ClusterState, voters: Collection[NodeName], me: NodeName, reports: Mapping[NodeName, Report]
) -> str:
    """Return why a node must not recover the cluster, or "". ``reports`` includes its own report."""
    for name, report in reports.items():
        if report.is_quorate:
            return f"'{name}' has a quorum, so the cluster needs no recovery; see 'synodctl status' there"
    alive = sorted(name for name in voters if name in reports)
    if len(alive) > len(voters) // 2:
        return f"a majority of the voters is running ({', '.join(alive)}); see 'synodctl status' on each"
    newer = _newer_logs(me, reports)
    for name, report in reports.items():
        if name != me and report.may_run_exclusive:
            return f"'{name}' runs exclusive units; power it off, or run 'synodctl leave --force' there"
        may_recover = name in state.nodes and state.nodes[name].role.may_administer
        if may_recover and name in newer:
            return f"'{name}' has a newer log than this node; recover the cluster there"
    return ""


def _newer_logs(me: NodeName, reports: Mapping[NodeName, Report]) -> list[NodeName]:
    own = reports[me].last_term, reports[me].last_index
    return sorted(name for name, report in reports.items() if (report.last_term, report.last_index) > own)


def lost_changes(me: NodeName, reports: Mapping[NodeName, Report]) -> list[str]:
    """Return a warning for each node whose log is newer than this node's.

    A newer log on a witness or a satellite does not block the recovery, as they cannot run ``recover``.
    """
    return [
        f"'{name}' has a newer log, whose changes will be lost. To keep them, first run 'synodctl backup' "
        "there, and after the recovery 'synodctl restore' here."
        for name in _newer_logs(me, reports)
    ]


def remaining_steps(state: ClusterState, me: NodeName) -> list[str]:
    """List the steps that the administrator must take before units can start in the new generation."""
    steps = [
        f"The new generation lacks the ticket '{name}'. If no other site has it, run: "
        f"synodctl ticket grant {name}{' --force' if ticket.is_shared else ''}"
        for name, ticket in sorted(state.tickets.items())
        if ticket.is_granted
    ]
    if state.is_paused:
        steps.append("The cluster is paused, and takes over no unit until you run: synodctl resume")
    if me in state.nodes and state.nodes[me].is_drained:
        steps.append(f"'{me}' is drained, and takes over no unit until you run: synodctl undrain {me}")
    return steps


def fact_notes(state: ClusterState, survivor: NodeName | None) -> list[str]:
    """Say which facts a new generation drops, and which it takes from a log that may be out of date."""
    facts = state.facts
    known = {
        node: " ".join(f"{name}={value}" for name, value in sorted(row.attributes.items()) if name in facts)
        for node, row in sorted(state.nodes.items())
    }
    return [
        f"'{node}' keeps {listed}. If it was cut off or down, the other nodes may have later data."
        if node == survivor
        else f"No machine inherits {listed} from '{node}', because facts about data may have changed since."
        for node, listed in known.items()
        if listed
    ]


def preview(state: ClusterState, backup: ClusterState, heading: str) -> Consequences:
    """Describe what the restore of a backup would change in a working cluster."""
    changed = sorted(backup.files.contents.items() - state.files.contents.items())
    return {
        "lines": [heading, *differences(state, backup)],
        "files": {file: b64encode(content).decode("ascii") for file, content in changed},
        "is_within_limits": limits.excess(limits.graph_of_state(backup)) is None,
    }


class Recovery:
    """Serves the three verbs. After a RefusedError nothing was changed, unless its text says so."""

    def __init__(
        self, settings: Settings, files: MembershipFiles, watchdog: WatchdogFiles, enrolling: asyncio.Lock
    ) -> None:
        """``enrolling`` is the lock that serializes a recovery with init, join and leave."""
        self._settings = settings
        self._files = files
        self._watchdog = watchdog
        self._enrolling = enrolling
        self.is_committed: Final = asyncio.Event()
        """Set when the agent must re-execute itself to begin a new generation."""

    async def backup(self, member: RunningMember) -> BackupFile:
        """Return a backup of the replicated state and the authority. It needs no quorum."""
        is_current = member.node.log_core.quorate
        if is_current:
            await _commit(member, NoOp())
        state = member.node.state if is_current else await self._saved_state(member)
        authority = load_authority(self._files.keys)
        backup = Backup(
            created_usec=wall_clock_usec(),
            state=encode_state(replace(state, tokens={})),
            authority_pem=load_identity(self._files.keys).authority_pem,
            authority_key_pem=authority.key_pem if authority is not None else None,
        )
        return {"backup": b64encode(encode_backup(backup)).decode("ascii"), "current": is_current}

    async def _saved_state(self, member: RunningMember) -> ClusterState:
        directory = self._files.log if member.membership.log == EMBEDDED else self._files.record
        state = await asyncio.to_thread(newest_state, directory / FILE)
        if not state.cluster_id:
            raise RefusedError("this node has not received the cluster's log; use another node")
        return state

    async def recover(
        self, member: RunningMember, progress: Callable[[str], None], *, is_confirmed: bool
    ) -> RecoverReply:
        """Begin a new generation with this node's log.

        Returns ``lines`` to confirm, or ``generation`` and the ``steps`` that remain for the administrator.
        """
        own, node = member.membership, member.node
        if own.log != EMBEDDED or node.state.successor:
            raise RefusedError(
                "etcd keeps this cluster's log, so the quorum is etcd's; repair etcd, or see 'recover' in "
                "synodctl(1) if it is lost"
            )
        async with self._enrolling:
            await self._wait_disarmed(member, progress)
            others = await member.discovery.survey()
            state = await self._saved_state(member)
            reports = {own.node: member.discovery.report, **others}
            if obstacle := recovery_obstacle(state, node.log_core.voters, own.node, reports):
                raise RefusedError(obstacle)
            if load_authority(self._files.keys) is None:
                raise RefusedError(
                    "this node lacks the authority's key, as witnesses and satellites do; use another "
                    "node, or run 'synodctl backup' here and 'synodctl restore' on a new machine"
                )
            index = _first_index(state.applied)
            steps = remaining_steps(state, own.node)
            if not is_confirmed:
                warnings = [*lost_changes(own.node, reports), *fact_notes(state, own.node)]
                return {"lines": [*_consequences(state, own.node, reports), *warnings, *steps]}
            keys = fingerprints(load_identity(self._files.keys).certificate_pem)
            listed = [row.fingerprint for row in state.nodes.values() if row.fingerprint in keys]
            founder = NodeRow(
                name=own.node,
                address=own.address,
                port=own.port,
                address_serial=own.address_serial,
                fingerprint=(*listed, *keys)[0],
            )
            begin_generation(state, founder, index, running=node.view.boot if node.may_run_exclusive else "")
            return self._begin(state, steps)

    async def _wait_disarmed(self, member: RunningMember, progress: Callable[[str], None]) -> None:
        """Wait until the watchdog is disarmed or the quorum is back. Raises RefusedError after DISARM_SEC.

        If the agent restarted while it stops units for an expiring lease, the watchdog could reset the node.
        """
        node = member.node
        for waited in range(DISARM_SEC):
            if node.log_core.quorate or (self._watchdog.deadline is None and node.view.are_units_read):
                return
            if not waited:
                progress("Waiting for this node to stop the units that depend on its lease.")
            await asyncio.sleep(1)
        raise RefusedError("this node has not stopped its exclusive units yet; try again after LeaseSec=")

    async def restore(
        self, member: RunningMember | None, path: Path, name: str, *, is_confirmed: bool
    ) -> RestoreReply:
        """Restore the backup at ``path``, which the administrator knows as ``name``.

        A member returns ``lines`` to confirm with the ``files`` that it would install (in base64, by name),
        or the number of ``changes``. IndefiniteError then means that the outcome of one change is unknown.
        A machine that is not a member replies as recover() does.
        """
        try:
            backup, state = await asyncio.to_thread(decode_backup, read_file(path, BACKUP_BYTES_MAX))
        except MalformedError as error:
            raise RefusedError(f"cannot restore '{name}': {error}") from None
        title = f"'{name}' is a backup of the cluster '{state.cluster}' ({state.cluster_id})"
        heading = f"{title} from {format_date(backup.created_usec)}."
        if member is None:
            async with self._enrolling:
                return await self._found(backup, state, heading, is_confirmed=is_confirmed)
        own = member.membership
        if state.cluster_id != own.cluster_id:
            raise RefusedError(
                f"{title}, but this node belongs to another cluster, '{own.cluster}' ({own.cluster_id}); "
                "restore it on a machine that is not a member"
            )
        if not member.node.log_core.quorate:
            raise NotQuorateError("no quorum; if the majority is lost for good, first run: synodctl recover")
        await _commit(member, NoOp())
        if not is_confirmed:
            return preview(member.node.state, state, heading)
        commands = restoring(member.node.state, state)
        for done, command in enumerate(commands):
            if isinstance(command, RestoreDesired):
                await _wait_installed(member)
                await member.unit_names.introduce(forgotten_since(member.node.state, state))
            await _commit(member, command, f"the restore ended after {done} of {len(commands)} changes: ")
        return {"changes": len(commands)}

    async def _found(
        self, backup: Backup, state: ClusterState, heading: str, *, is_confirmed: bool
    ) -> RecoverReply:
        settings, rows = self._settings, list(state.nodes.values())
        if self._files.marker.exists() or self._files.recovery.exists():
            raise RefusedError("this machine has just become a member; see: synodctl status")
        if settings.log != EMBEDDED:
            raise RefusedError(
                "a restored cluster keeps its log on its nodes; set Log=embedded in synod.conf, restart "
                "synod.service, and run 'synodctl cluster-log migrate' after the restore"
            )
        node, address = own_name(), settings.address or own_address(None, "Address= in synod.conf")
        places = [(row, host) for row in rows for host in split_addresses(row.address)]
        found = await asyncio.gather(*(cluster_at(host, row.port) for row, host in places))
        answers = zip(places, found, strict=True)
        if alive := dict.fromkeys(row.name for (row, _), one in answers if one == state.cluster_id):
            raise RefusedError(
                f"the cluster '{state.cluster}' still runs on {', '.join(alive)}; join or recover it, "
                "or run 'synodctl leave --force' there"
            )
        index = _first_index(max(state.applied, backup.created_usec))
        steps = remaining_steps(state, node)
        if not is_confirmed:
            replaced = [row.name for row, host in places if host in split_addresses(address)]
            consequences = [*_consequences(state, node, replaced), *fact_notes(state, None)]
            return {"lines": [heading, *consequences, *steps]}
        if backup.authority_key_pem is None:
            authority = create_authority(state.cluster, cluster_id=state.cluster_id)
        else:
            authority = Authority(key_pem=backup.authority_key_pem, certificate_pem=backup.authority_pem)
        key = create_keys(self._files, authority, node, address)
        founder = NodeRow(name=node, address=address, port=settings.port, fingerprint=key)
        begin_generation(state, founder, index)
        return self._begin(state, steps)

    def _begin(self, state: ClusterState, steps: list[str]) -> NewGeneration:
        commit_generation(self._files, state)
        _logger.warning("Beginning a new generation of '%s' with only this node.", state.cluster)
        self.is_committed.set()
        return {"generation": state.applied, "steps": [*steps]}


async def _commit(member: RunningMember, command: Command, context: str = "") -> None:
    status, text = await member.ask(Commit(command=command))
    if status:
        raise as_error(status, context + text)


async def _wait_installed(member: RunningMember) -> None:
    """Wait until the online nodes have handled the restored files, so that units start with those."""
    for _ in range(INSTALL_SEC):
        state = member.node.state
        online = [row for row in state.nodes.values() if row.is_worker and row.state is NodeState.ONLINE]
        if not (late := [row.name for row in online if state.files.is_due(row.name)]):
            return
        await asyncio.sleep(1)
    raise TimedOutError(
        f"the unit files are not installed on {', '.join(late)} yet, so the desired states were not "
        "restored; repeat the command"
    )


def _first_index(known: int) -> int:
    """Return the index with which a new generation begins: the time in microseconds since 1970.

    The last index of the lost log is unknown, but no log grows by one entry per microsecond. ``known`` is
    the highest index or time that is known to be in the past.
    """
    index = wall_clock_usec()
    if index <= known:
        raise RefusedError(f"this machine's clock is before {format_date(known)}; set the clock first")
    return index


def _consequences(state: ClusterState, me: NodeName, harmless: Collection[NodeName]) -> list[str]:
    """Describe a new generation. The nodes in ``harmless`` need not be powered off."""
    lines = [
        f"'{me}' will be the only member of '{state.cluster}'. Every other node must join again.",
        "These machines must be powered off, or their units will run twice:",
    ]
    for name, row in sorted(state.nodes.items()):
        if name not in harmless and row.state is not NodeState.LEFT:
            units = [unit for unit, one in sorted(state.rows.items()) if one.grant_on(name) is not None]
            lines.append(f"  {name} ({row.address})" + (f", last with {' '.join(units)}" if units else ""))
    lines.append("  any node that has joined later")
    return lines
