# SPDX-License-Identifier: LGPL-2.1-or-later
"""The receiver of pushes. Its agent runs receive() in a process of its own (agent/sites/pushes.py)."""

import contextlib
import sys
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import replace

from synod.api import methods
from synod.api.parameters import PushCommitParams
from synod.api.replies import PushResult
from synod.base.codec import TooLargeError
from synod.base.errors import IndefiniteError, NoSuchObjectError, RefusedError, SynodError, UsageError
from synod.cli.common.options import Session
from synod.cli.verbs.files import distribution
from synod.cli.verbs.files.plan import propose
from synod.cli.verbs.sites.push_message import Push, decode_push
from synod.cli.verbs.sites.push_review import Review, review
from synod.cli.verbs.sites.push_tree import needs
from synod.model.commands import RestoreDesired
from synod.model.encoding import encode_command
from synod.model.files.pushes import ALL_TICKETS, PushCommand, Subscribe, push_refusal
from synod.model.files.store import FileChange, change_problem
from synod.model.state import ClusterState
from synod.model.tickets import holders
from synod.net.authority import fingerprint


def commit(session: Session, command: PushCommand | RestoreDesired) -> None:
    """Commit a command to this site's log. Raises the errors of Session.change(), or UsageError."""
    try:
        session.change(
            methods.PUSH_COMMIT, PushCommitParams(data=b64encode(encode_command(command)).decode())
        )
    except TooLargeError:
        raise UsageError("the push is too large; push each ticket on its own, with --ticket") from None


def certificate_of(state: ClusterState, name: str) -> bytes:
    """Return the certificate of another site's CA. Raises SynodError unless that site can hold tickets."""
    site = state.sites.registry.site(name)
    if site is None:
        raise NoSuchObjectError(f"'{name}' is not a site; see: synodctl list-sites")
    if name == state.sites.name or site.is_arbitrator:
        raise UsageError(f"'{name}' is this site or an arbitrator; name another site")
    return site.ca


def subscribe(session: Session, site: str, tickets: Sequence[str]) -> None:
    """Agree to take a site's pushes for these tickets, or for all if none is given."""
    authority = fingerprint(certificate_of(propose(session, {}, ()).state, site))
    commit(session, Subscribe(site=site, authority=authority, tickets=tuple(tickets) or (ALL_TICKETS,)))


def unsubscribe(session: Session, site: str) -> None:
    """End the subscription to a site, which may have been removed."""
    state = propose(session, {}, ()).state
    if site not in state.files.subscriptions:
        certificate_of(state, site)  # a misspelled name must not look like a success
    commit(session, Subscribe(site=site, authority="", tickets=()))


def list_subscriptions(session: Session) -> None:
    """Print the sites whose pushes this site takes."""
    known = sorted(propose(session, {}, ()).state.files.subscriptions.items())
    if session.output.is_json:
        session.output.data([{"site": site, "tickets": tickets} for site, (_, tickets) in known])
    else:
        session.output.table(("SITE", "TICKETS"), [(site, [*one[1]]) for site, one in known], "subscription")


def receive(session: Session, publisher: str, data: bytes) -> PushResult:
    """Check a push, and install it unless it is a dry run.

    Raises SynodError. If the error is definite, nothing was changed.
    """
    state = propose(session, {}, ()).state
    certificate, me = certificate_of(state, publisher), state.sites.name
    if state.files.subscriptions.get(publisher, ("", ()))[0] != fingerprint(certificate):
        raise RefusedError(f"it has no subscription; run there: synodctl site subscribe {publisher}")
    push = decode_push(data, publisher, certificate, me)
    record = replace(push.record, revision=state.files.revision)
    refusal = change_problem(push.files) or push_refusal(state.files, record, me, holders(state.tickets))
    if refusal:
        raise RefusedError(refusal)
    result = review(push, propose(session, {}, (), [one.name for one in push.units]))
    if not push.is_dry:
        changes = tuple(FileChange(name=name, content=one) for name, one in result.changes.items())
        commit(session, replace(record, changes=changes))
        try:
            _complete(session, push, result)
        except SynodError as error:
            raise IndefiniteError(f"it has stored the push, but {error}") from None
    return {"changes": [*result.lines], "warnings": [*result.warnings], "values": {**result.site_values}}


def _complete(session: Session, push: Push, result: Review) -> None:
    """Wait for the nodes, and let the units wait for the ticket. The next push repeats both steps."""
    try:
        with contextlib.redirect_stdout(sys.stderr):  # standard output is for the reply
            distribution.distribute(session, {**result.changes, **push.files}, ())
    finally:
        if result.started:
            _start(session, result)  # a single failed node must not prevent a failover


def _start(session: Session, result: Review) -> None:
    rows = propose(session, {}, ()).state.rows
    for unit, spec in result.annotations.items():
        # An older annotation may lack the ticket, and the unit would start at once.
        if not needs(spec) <= needs(rows[unit].spec if unit in rows else None):
            raise RefusedError(f"the annotation of '{unit}' is not in effect; see there: synodctl status")
    commit(session, RestoreDesired(started=result.started, stopped=()))
