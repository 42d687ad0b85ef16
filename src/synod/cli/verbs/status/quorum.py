# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl quorum``: the counterpart of corosync-quorumtool -s (synod-quorum(7))."""

from collections.abc import Iterator

import click

from synod.api import methods
from synod.api.problems import NO_QUORUM, Data
from synod.base.errors import NotQuorateError
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.verbs.unit import an_object


@click.command()
@request_options
@data_options
@pass_session
def quorum(session: Session) -> None:
    """Show the votes, the quorum, and how many more nodes may be lost.

    The exit status is 0 if this node has a quorum, and 8 if it has none.
    """
    data = an_object(session.query(methods.QUORUM))
    if session.output.is_json:
        session.output.data(data)
    else:
        session.output.fields(_fields(data))
    if data.get("quorate") is not True:
        raise NotQuorateError(NO_QUORUM)


def _fields(data: Data) -> Iterator[tuple[str, object]]:
    yield "Node", data.get("node")
    yield "Quorate", data.get("quorate")
    if not data.get("voters"):
        in_etcd = "the members of etcd; see: etcdctl endpoint status --cluster"
        yield "Voters", in_etcd if data.get("log") == "etcd" else "unknown"
        return
    yield "Voters", data.get("voters")
    if data.get("missing"):
        yield "Missing", data.get("missing")
    yield "Votes", f"{data.get('votes')} of {data.get('expected_votes')}"
    yield "Quorum", data.get("quorum")
    at_once, in_turn = data.get("losses_at_once"), data.get("losses_one_at_a_time")
    if at_once is not None:
        interval = f" (more than {data.get('voter_replace')} apart)" if in_turn != at_once else ""
        yield "May lose", f"{at_once} at once, {in_turn} one at a time{interval}"
