# SPDX-License-Identifier: LGPL-2.1-or-later
"""The view of the process groups: which group daemons exchange messages (synod-groups(7)).

A single view serves all groups. Neither groups, processes nor messages are in the replicated state.

A daemon registers as a *candidate*, so that the others accept its certificate. A *view change* begins with
the first report, or when a daemon of the view is removed. It ends when all remaining daemons of the view
have reported. The next view consists of them, and of the candidates that have reported.

The log has the whole certificate, because Python's ssl accepts no client by a fingerprint.

Source: Birman, Malkhi and van Renesse, "Virtually Synchronous Methodology for Dynamic Service Replication"
(2010).
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Final

from synod.base.codec import Codec
from synod.base.ids import NodeName
from synod.model.node_events import NodeEvent, Nodes

DAEMONS_MAX: Final = 32
"""The most nodes with members of groups. Each pair of daemons has a stream, and all get every message."""
CERTIFICATE_BYTES_MAX: Final = 512
"""A daemon's certificate has about 300 bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AddGroupDaemon:
    """Registers a node's daemon as a candidate, and removes the node's previous daemon."""

    TAG = 85
    LEVEL = 1

    node: NodeName
    certificate: bytes
    """Self-signed, in DER."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveGroupDaemon:
    """Removes a daemon that has ended, or has no members left."""

    TAG = 86
    LEVEL = 1

    node: NodeName
    daemon: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportGroupView:
    """A daemon accepts no more batches in a view. From a candidate, it asks for admission to the next."""

    TAG = 87
    LEVEL = 1

    node: NodeName
    daemon: int
    view: int
    received: int
    """The number of the daemon's last batch."""
    suspects: tuple[int, ...] = ()
    """The daemons of the view with which this daemon cannot work."""


@dataclass(frozen=True, slots=True, kw_only=True)
class EndGroupView:
    """Ends a view change without the daemons that have not reported in time."""

    TAG = 88
    LEVEL = 1

    node: NodeName
    daemon: int
    view: int


GroupCommand = AddGroupDaemon | RemoveGroupDaemon | ReportGroupView | EndGroupView


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupDaemon:
    """A registered daemon. A daemon that was removed never returns with the same id."""

    id: int
    node: NodeName
    certificate: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupView:
    """The current view, and the progress of its change."""

    number: int = 0
    members: tuple[int, ...] = ()
    """The ids of the view's daemons, in the order of their admission. The first is the sequencer."""
    previous_end: int = 0
    """The number of the last batch that is delivered in the previous view."""
    daemons: tuple[GroupDaemon, ...] = ()
    """The candidates, and those daemons of the view that have not been removed."""
    reports: tuple[ReportGroupView, ...] = ()
    last_id: int = 0
    is_changing: bool = False

    def daemon_on(self, node: NodeName) -> GroupDaemon | None:
        """Return the registered daemon of a node."""
        return next((one for one in self.daemons if one.node == node), None)

    def has_report_of(self, daemon: int) -> bool:
        """Whether a daemon has reported in the current view change."""
        return any(report.daemon == daemon for report in self.reports)


@dataclass(slots=True)
class Groups:
    """The part of the replicated state that holds the view."""

    view: GroupView = GroupView()

    def apply(self, command: GroupCommand, nodes: Nodes) -> str:
        """Apply a command of a member, or return why it is refused."""
        if (state := nodes[command.node].state) in (NodeEvent.LOST, NodeEvent.FENCED, NodeEvent.LEFT):
            return f"'{command.node}' is {state}; try again when it is online"
        result = apply_group_command(self.view, command)
        if isinstance(result, str):
            return result
        self.view = result
        return ""

    def node_changed(self, node: NodeName, event: NodeEvent) -> None:
        """Remove the daemon of a node that is lost, or whose incarnation has ended."""
        daemon = self.view.daemon_on(node)
        if daemon is not None and (event is NodeEvent.LOST or event.ends_incarnation):
            self.view = remove_daemons(self.view, [daemon.id])


@dataclass(frozen=True, slots=True, kw_only=True)
class ViewUpdate:
    """What an agent with a quorum tells the daemon of its node. The ports are those of the agents."""

    node: NodeName
    port: int
    view: GroupView
    addresses: tuple[str, ...]
    """The address list of the node of each of ``view.daemons``."""
    ports: tuple[int, ...]


UPDATES: Final = Codec({1: ViewUpdate})
UPDATE_SEC: Final = 0.5
"""The agent sends a line at least this often, so that the daemon notices a hung agent."""


def apply_group_command(view: GroupView, command: GroupCommand) -> GroupView | str:
    """Return the view after a command, or the reason for its refusal."""
    if isinstance(command, AddGroupDaemon):
        return _add(view, command)
    own = view.daemon_on(command.node)
    if own is None or own.id != command.daemon:
        return f"the group daemon of '{command.node}' has been removed"
    if isinstance(command, RemoveGroupDaemon):
        return remove_daemons(view, [own.id])
    if command.view != view.number:
        return f"view {command.view} has ended"
    if isinstance(command, EndGroupView):
        if not view.has_report_of(own.id):
            return f"'{command.node}' has not reported"
        return remove_daemons(view, [one for one in view.members if not view.has_report_of(one)])
    if view.has_report_of(own.id):
        return view
    suspects = tuple(one for one in view.members if one in command.suspects and one != own.id)
    view = replace(view, reports=(*view.reports, replace(command, suspects=suspects)), is_changing=True)
    return remove_daemons(view, _suspected_by_majority(view))


def remove_daemons(view: GroupView, ids: Collection[int]) -> GroupView:
    """Remove daemons, and end the view change if no report is missing any more."""
    view = replace(
        view,
        daemons=tuple(one for one in view.daemons if one.id not in ids),
        reports=tuple(report for report in view.reports if report.daemon not in ids),
        is_changing=view.is_changing or any(one in ids for one in view.members),
    )
    return _next_view(view) if view.is_changing and all(map(view.has_report_of, _survivors(view))) else view


def _add(view: GroupView, command: AddGroupDaemon) -> GroupView | str:
    previous = view.daemon_on(command.node)
    if len(command.certificate) > CERTIFICATE_BYTES_MAX:
        return "the certificate is too long"
    if any(one.certificate == command.certificate for one in view.daemons):
        return view
    if previous is not None:
        view = remove_daemons(view, [previous.id])
    if len(view.daemons) >= DAEMONS_MAX:
        return f"{DAEMONS_MAX} nodes have members of groups already"
    added = GroupDaemon(id=view.last_id + 1, node=command.node, certificate=command.certificate)
    return replace(view, daemons=(*view.daemons, added), last_id=added.id)


def _survivors(view: GroupView) -> list[int]:
    registered = {one.id for one in view.daemons}
    return [one for one in view.members if one in registered]


def _suspected_by_majority(view: GroupView) -> list[int]:
    """List the daemons for whose reports nobody needs to wait. A single report is never enough for that."""
    survivors = _survivors(view)
    votes = Counter(one for report in view.reports if report.daemon in survivors for one in report.suspects)
    return [one for one in survivors if 2 * votes[one] > len(survivors)]


def _without_conflicts(daemons: list[int], reports: dict[int, ReportGroupView]) -> list[int]:
    """Drop the daemon with the most conflicts, and of equals the newest, until none suspects another.

    A suspicion counts against both daemons, because either may be the broken one.
    """
    kept = list(daemons)
    while kept:
        conflicts = {
            one: sum(other in reports[one].suspects or one in reports[other].suspects for other in kept)
            for one in reversed(kept)
        }
        worst = max(conflicts, key=conflicts.__getitem__)
        if not conflicts[worst]:
            break
        kept.remove(worst)
    return kept


def _next_view(view: GroupView) -> GroupView:
    reports = {report.daemon: report for report in view.reports}
    kept = _without_conflicts(_survivors(view), reports)
    candidates = [one for one in reports if one not in view.members]
    members = kept + [one for one in candidates if set(kept).isdisjoint(reports[one].suspects)]
    return GroupView(
        number=view.number + 1,
        members=tuple(members),
        previous_end=min((reports[one].received for one in kept), default=0),
        daemons=tuple(one for one in view.daemons if one.id in members or one.id not in reports),
        last_id=view.last_id,
    )
