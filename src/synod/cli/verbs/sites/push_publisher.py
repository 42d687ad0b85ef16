# SPDX-License-Identifier: LGPL-2.1-or-later
"""The publisher: collects the files of the tickets that this site holds, and signs and sends them."""

import re
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import replace

from synod.api import methods
from synod.api.parameters import PushSendParams
from synod.base.errors import RefusedError, UsageError
from synod.cli.common.options import Session
from synod.cli.verbs.files.apply import require_administrator
from synod.cli.verbs.files.checks import require_public
from synod.cli.verbs.files.plan import Proposal, propose
from synod.cli.verbs.sites.push_message import Push, PushedUnit, encode_push, version
from synod.cli.verbs.sites.push_receiver import certificate_of, commit
from synod.cli.verbs.sites.push_tree import differences, modified, staged
from synod.config.secrets import require_no_password
from synod.host.paths import Paths
from synod.host.unit_files import path_of
from synod.model.commands import Desired, NodeState
from synod.model.files.pushes import VERSIONS_MAX, PushedTicket, RecordPush
from synod.model.files.store import CHANGE_BYTES_MAX, FileChange, change_problem
from synod.model.state import ClusterState
from synod.net.keys import load_authority


def publish(session: Session, site: str, tickets: Sequence[str], *, is_dry: bool, is_forced: bool) -> bool:
    """Push these tickets, or all that this site holds. Return whether that changes anything at ``site``.

    Raises SynodError. If the error is definite, that site has not changed.
    """
    found = propose(session, {}, ())
    require_administrator(found)
    certificate_of(found.state, site)
    held = _held(found.state)
    lacking = [f"the ticket '{name}'" for name in tickets if name not in held]
    if lacking or not held:
        what = lacking[0] if lacking else "a ticket"
        raise RefusedError(f"this site does not hold {what}, so it cannot push; see: synodctl list-tickets")
    push, values = collect(found, site, sorted(set(tickets)) or held)
    return _send(session, replace(push, is_dry=is_dry, is_forced=is_forced), values)


def publish_if_due(session: Session, site: str, tickets: Sequence[str]) -> None:
    """Push those of the tickets that this site holds, if this is the first online node that may.

    A path unit ignores changes while its service runs, so this repeats until the files are unchanged.
    """
    sent = None
    while True:
        found = propose(session, {}, ())
        online = (row for row in found.state.nodes.values() if row.state is NodeState.ONLINE)
        first = min((row.name for row in online if row.role.may_administer and row.is_worker), default="")
        held = [name for name in _held(found.state) if name in tickets or not tickets]
        if found.here != first or not held or site == found.state.sites.name:
            return
        certificate_of(found.state, site)
        push, values = collect(found, site, held)
        if sent == (push.files, push.units):
            return
        _send(session, push, values)
        sent = (push.files, push.units)


def _held(state: ClusterState) -> list[str]:
    return sorted(name for name, one in state.tickets.items() if one.is_shared and one.is_granted)


def collect(found: Proposal, site: str, tickets: Sequence[str]) -> tuple[Push, Mapping[str, str]]:
    """Return the push of some tickets to a site, and this site's own values. Raises SynodError."""
    state, files, units, pushed = found.state, dict[str, bytes](), list[PushedUnit](), []
    started = {name for name, row in state.rows.items() if row.desired is Desired.STARTED}
    with staged(state, found.here, {}) as tree:
        tree.require_units(state, tickets)
        for ticket in tickets:
            names = tree.dependents(ticket)
            units += [PushedUnit(name=one, ticket=ticket, is_started=one in started) for one in names]
            own = tree.files(names)
            known = (*(version(*one) for one in own.items()), *state.files.versions.get(ticket, ()))
            versions = tuple(dict.fromkeys(known))[:VERSIONS_MAX]
            pushed.append(PushedTicket(name=ticket, tenure=state.tickets[ticket].tenure, versions=versions))
            files |= own
        used = {name.decode() for one in files.values() for name in re.findall(rb"\$\{?(\w+)", one)}
        variables = tuple(name for name in tree.variables() if name in used)
        values = tree.site_values(one.name for one in units)
    _require_publishable(found, files)
    record = RecordPush(
        publisher=state.sites.name,
        serial=state.applied,
        revision=state.files.revision,
        tickets=tuple(pushed),
        changes=tuple(FileChange(name=name, content=content) for name, content in sorted(files.items())),
    )
    return Push(receiver=site, record=record, units=tuple(units), variables=variables), values


def _require_publishable(found: Proposal, files: Mapping[str, bytes]) -> None:
    if change_problem(files):
        raise UsageError(f"a push has at most {CHANGE_BYTES_MAX >> 10} KiB; select a ticket with --ticket")
    for name, node in modified(found.state, found.here, files).items():
        raise RefusedError(f"'{name}' was changed on {node} only; first use: synodctl apply --all-nodes")
    for name, data in files.items():
        require_public(path := path_of(Paths.from_environment(), name))
        require_no_password(data, str(path))


def _send(session: Session, push: Push, values: Mapping[str, str]) -> bool:
    authority = load_authority(Paths.from_environment().keys)
    if authority is None:
        raise RefusedError("this node lacks the key of the cluster's CA, and cannot sign; use another node")
    if not push.is_dry:
        # Before the sending, because the reply may be lost. The entry also raises the next serial number.
        commit(session, replace(push.record, changes=()))
    params = PushSendParams(site=push.receiver, data=b64encode(encode_push(push, authority)).decode())
    with session.output.waiting(f"the site '{push.receiver}'"):
        reply = session.long_change(methods.PUSH_SEND, params).data
    changes, warnings, theirs = reply["changes"], reply["warnings"], reply["values"]
    kept = [f"keep {key} as {there} (here: {here})" for key, here, there in differences(values, theirs)]
    output = session.output
    for warning in (*warnings, *(f"{key} is not set" for key in values if key not in theirs)):
        output.note(f"{push.receiver}: {warning}")
    if output.is_json:
        output.data({"changed": bool(changes), "changes": changes, "kept": kept if push.is_dry else []})
    else:
        for line in (*changes, *kept) if push.is_dry else changes:
            output.line(line)
    if not changes:
        output.note(f"Nothing to do: {push.receiver} already has the files.")
    return bool(changes)
