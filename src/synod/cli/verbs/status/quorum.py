# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl quorum``: the counterpart of corosync-quorumtool -s (synod-quorum(7))."""

from collections.abc import Iterator

import click

from synod.api import methods
from synod.api.problems import NO_QUORUM
from synod.api.replies import Quorum
from synod.base.errors import NotQuorateError
from synod.cli.common.options import Session, data_options, pass_session, request_options


@click.command()
@request_options
@data_options
@pass_session
def quorum(session: Session) -> None:
    """Show the votes, the quorum, and how many more nodes may be lost.

    The exit status is 0 if this node has a quorum, and 8 if it has none.
    """
    data = session.query(methods.QUORUM)
    if session.output.is_json:
        session.output.data(data)
    else:
        session.output.fields(_fields(data))
    if not data["quorate"]:
        raise NotQuorateError(NO_QUORUM)


def _fields(data: Quorum) -> Iterator[tuple[str, object]]:
    yield "Node", data["node"]
    yield "Quorate", data["quorate"]
    if not data["voters"]:
        in_etcd = "the members of etcd; see: etcdctl endpoint status --cluster"
        yield "Voters", in_etcd if data["log"] == "etcd" else "unknown"
        return
    yield "Voters", data["voters"]
    if data["missing"]:
        yield "Missing", data["missing"]
    yield "Votes", f"{data['votes']} of {data['expected_votes']}"
    yield "Quorum", data["quorum"]
    at_once, in_turn = data["losses_at_once"], data["losses_one_at_a_time"]
    if at_once is not None:
        interval = f" (more than {data['voter_replace']} apart)" if in_turn != at_once else ""
        yield "May lose", f"{at_once} at once, {in_turn} one at a time{interval}"
