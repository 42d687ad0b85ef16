# SPDX-License-Identifier: LGPL-2.1-or-later
"""The types of the agent's replies. Most are also the public format of synod-json(7).

A client checks a reply once, with ``shapes.checked()``, and then reads its fields by subscript, which mypy
verifies. mypy accepts any key in ``.get()`` and ``in``, so tests/api/test_replies.py checks those.

Spans are in microseconds, and times in microseconds since 1970. States and kinds are plain strings, because
a later agent may know more of them. A field that a later release adds must be ``NotRequired``: during an
upgrade, the new synodctl asks the old agent.
"""

from typing import Literal, NotRequired, TypedDict, TypeGuard, final

from synod.base.health import HealthWord

# Nodes


class Link(TypedDict):
    """An address of a node, and the state of the link to it."""

    address: str
    state: str


class Tier(TypedDict):
    """A node's place among parents and children."""

    child: bool
    parent: str
    """Empty unless the node is a child that has a parent."""
    preferred_parent: str
    avoided: bool
    """Whether children keep off this parent."""


class NodeInfo(Tier):
    """An item of ``list-nodes``."""

    name: str
    address: str
    """That of the first link."""
    links: list[Link]
    port: int
    role: str
    """The present role: voter, learner, satellite or witness."""
    joined_as: str
    assigned_role: str
    state: str
    """A value of NodeState; or drained, suspect, unresponsive, off or unknown."""
    drained: bool
    proved_off: bool | None
    """None if the answering node cannot know."""
    leader: bool
    number: int
    feature_level: int
    hardware_watchdog_usec: int | None
    """The timeout; None if the node has no such watchdog."""
    attributes: dict[str, str]
    suspected_by: list[str]
    version: str
    """This and the following fields come from gossip, and are empty while they are unknown."""
    os: str
    kernel: str
    key_generation: str


class Quorum(TypedDict):
    """The reply to ``quorum``. The numbers are None if the node knows no voters, as with etcd."""

    node: str
    log: str
    """Either embedded or etcd."""
    quorate: bool
    voters: list[str]
    missing: list[str]
    """The voters that are unreachable or have failed."""
    votes: int | None
    expected_votes: int | None
    quorum: int | None
    losses_at_once: int | None
    """How many nodes may be lost. This and the next field are also None without a quorum."""
    losses_one_at_a_time: int | None
    voter_replace: str
    """The property that says how far apart such losses must be, as a time span with its unit."""


# Units


class Instance(TypedDict):
    """The state of a unit on one node."""

    node: str
    state: str
    """An active state of systemd; or auto-restart or unknown."""
    role: str


class UnitInfo(TypedDict):
    """An item of ``list-units``."""

    unit: str
    desired: str
    instances: list[Instance]
    placed_on: list[str]
    conflict: bool
    reason: str
    """A sentence that says where the unit runs, or why it does not."""
    failed: bool
    health: Literal[HealthWord, "unknown"]
    """Unknown without a quorum."""


class UnitDependencies(UnitInfo):
    """An item of ``list-dependencies``."""

    dependencies: dict[str, list[str]]
    """The units that each key of the annotation, such as BindsTo, names."""


class GrantInfo(TypedDict):
    """The right of a node to run an instance of a unit."""

    node: str
    instance: int
    epoch: int
    revoked: bool


class FailureInfo(TypedDict):
    """How a unit has last ended without a request."""

    node: str
    ending: str
    reason: str


class AlarmInfo(TypedDict):
    """An alarm of the cluster."""

    index: int
    """The log entry that raised it, which is its ID."""
    node: str
    unit: str | None
    text: str
    kind: str
    time: int | None
    acknowledged: bool


class LocalRunState(TypedDict):
    """The run state of a unit on the answering node. Run states are not replicated."""

    node: str
    state: str


class UnitDetails(UnitInfo):
    """The reply to ``show``."""

    spec: dict[str, object] | None
    """The annotation in effect, by the field names of UnitSpec. It is for display only."""
    masked: bool
    revision: int
    grants: list[GrantInfo]
    reports: dict[str, str]
    """The digest of each node's annotation."""
    differing: list[str]
    """The nodes whose annotation is not the one in effect."""
    found: list[str]
    """The nodes on which the unit was found running without a grant."""
    failure: FailureInfo | None
    alarms: list[AlarmInfo]
    failures: dict[str, int]
    """The fail count on each node."""
    local_run_state: LocalRunState | None


class ScoreReason(TypedDict):
    """A contribution to a node's score."""

    points: int
    text: str


class NodeScore(TypedDict):
    """The score of a node for another instance of a unit."""

    score: int
    reasons: list[ScoreReason]
    blocked: str
    """Why the node is ruled out; empty if it is not."""
    placed: bool


class Explanation(TypedDict):
    """The reply to ``why``."""

    unit: str
    entry: NotRequired[int]
    """The log entry. Only ``synodctl why --at`` sets it."""
    text: str
    nodes: dict[str, NodeScore]
    quorate: NotRequired[Literal[False]]
    """Present only without a quorum. ``nodes`` is then empty."""
    state: NotRequired[str]
    """The replicated state as in PublicState. synodctl removes it before it prints the reply."""


def is_explained(reply: Explanation) -> bool:
    """Return whether the node had the quorum that it needs to explain a placement."""
    return "quorate" not in reply or reply["quorate"]


class UnitBounds(TypedDict):
    """An item of ``bounds``: how long an exclusive unit may be down, and which faults it outlasts."""

    unit: str
    movable: bool
    lease_usec: int | None
    """From the power loss of the unit's node to the start job elsewhere; None means never."""
    lease_of_leader_usec: int | None
    """The same if that node was the leader."""
    slowest: str | None
    """The node whose loss takes ``lease_usec``."""
    why_never: str
    pause_usec: int | None
    """The longest pause or isolation of its node that leaves the unit running; None means any."""
    outage_usec: int | None
    """The same for an outage of the whole network."""
    inhibit_usec: int
    """The part of the bound that waits for recovery inhibitors."""
    hardware_wait_usec: int
    """The part of the bound that waits for a hardware watchdog."""
    device_usec: int | None
    """The bound if a fence device comes before the lease, without the device's own time; else None."""
    data: NotRequired[str]
    """What protects the unit's shared data from a node that continues late, if it has such data."""


class HealthCheck(TypedDict):
    """The reply to ``health-check``, which is None for a unit without HealthCheck=."""

    argv: list[str]
    interval_usec: int
    timeout_usec: int
    threshold: int
    rise: NotRequired[int]
    """Only for a NodeCheck=, whose results go to ``node-checked``."""
    start_usec: NotRequired[int]
    """Only while the agent waits for the first success: how long that may take."""


class WatchedMount(TypedDict):
    """A mount that synod-disks.service watches. config/mounts.py describes the first fields."""

    unit: str
    owner: str
    """The annotated unit under whose grant it is mounted: the mount itself, unless that is a part."""
    where: str
    device: str
    is_read_only: bool
    interval_usec: int
    """0 if the I/O check is switched off."""
    timeout_usec: int
    threshold: int


class StorageOrder(TypedDict):
    """An order for synod-disks.service. ``DiskOrder`` of the engine describes the fields."""

    id: str
    """Differs between two orders that differ."""
    unit: str
    known: list[str]
    file_systems: dict[str, str]
    epoch: int
    key: int
    held: list[str]
    take: list[str]
    release: list[str]


class DiskOrders(TypedDict):
    """The reply to ``report-disks``."""

    mounts: list[WatchedMount]
    orders: list[StorageOrder]
    is_in_contact: bool
    """Whether the node has a quorum and reaches another node, so that its units could move."""


class DataOrder(TypedDict):
    """A look at a service. config/data.py describes the paths and the user."""

    unit: str
    look: int
    state: list[str]
    writable: list[str]
    named: list[str]
    mounted: list[str]
    user: str
    is_batch: bool
    since_usec: int
    """The time of day from which a change of a file may be the unit's."""


class DataOrders(TypedDict):
    """The reply to ``report-data``."""

    orders: list[DataOrder]
    guarded: list[str]
    """The mount points that are mounted only under a grant."""


# Sites and tickets


class SiteInfo(TypedDict):
    """An item of ``list-sites``."""

    site: str
    role: str
    """Either site or arbitrator."""
    state: str
    local: bool
    reachable: bool | None
    """None for another site while this cluster has no quorum."""
    tickets: list[str]
    """Those that the site holds."""
    outages: NotRequired[list[str]]
    """A sentence for each unit of those tickets that is not known to be up; absent if there is none."""


class LocalTicket(TypedDict):
    """A ticket as this cluster's units see it."""

    ticket: str
    state: str
    since: int | None
    units: list[str]
    """Those that need the ticket."""


class TicketBounds(TypedDict):
    """The spans from the holder's last renewal of a ticket to each consequence."""

    stop_usec: int
    kill_usec: int
    reset_usec: int
    takeover_usec: int


class SharedTicket(LocalTicket):
    """A ticket of the registry of the sites, with its tenure and its settings."""

    holder: str | None
    tenure: int | None
    releasing: bool
    target: str | None
    """The site to which the ticket is moving."""
    current: bool
    """False if the tenure may be outdated, for lack of a quorum here or of a majority of the sites."""
    standby: bool
    manual: bool
    expiry: int | None
    """A span. Like ``bounds``, it is None for a manual ticket."""
    acquire_after: int
    """A span."""
    preferred: list[str]
    conditions: list[str]
    bounds: TicketBounds | None


TicketInfo = LocalTicket | SharedTicket
"""An item of ``list-tickets``."""


def active_state(unit: UnitInfo) -> str:
    """Return a unit's ActiveState in the cluster: the first of a fixed order that some instance has."""
    order = ("active", "reloading", "unknown", "activating", "auto-restart", "deactivating", "failed")
    states = {one["state"] for one in unit["instances"]} | ({"unknown"} & {unit["health"]})
    return next((state for state in order if state in states), "inactive")


def is_shared(ticket: TicketInfo) -> TypeGuard[SharedTicket]:
    """Return whether the sites share a ticket."""
    return ticket.keys() >= SharedTicket.__required_keys__


class PushResult(TypedDict):
    """The reply to ``push-send``, which ``synodctl site receive`` has printed at the other site."""

    changes: list[str]
    warnings: list[str]
    values: dict[str, str]
    """The settings that the receiver keeps as its own."""


# The cluster


class InhibitorInfo(TypedDict):
    """A recovery inhibitor (synod-events(7))."""

    node: str
    uid: int
    who: str
    why: str
    delay_usec: int
    delaying: list[str]
    """The nodes whose recovery waits for it now."""


class ClusterStatus(TypedDict):
    """The cluster as a member's engine sees it."""

    cluster: str
    cluster_id: str
    node: str
    """The answering node."""
    member: Literal[True]
    paused: bool
    properties: dict[str, str]
    leader: str
    """Empty if none is known."""
    is_leading: bool
    term: int
    quorate: bool
    voters: list[str]
    is_current: bool
    """Whether the node follows the log of a quorum, so that it knows the present state."""
    lease: str
    """One of valid, not-needed and not-renewed."""
    nodes: list[NodeInfo]
    sites: list[SiteInfo]
    units: list[UnitInfo]
    alarms: list[AlarmInfo]
    inhibitors: list[InhibitorInfo]
    warnings: list[str]
    feature_level: int
    applied_index: int
    log_obstacle: NotRequired[str]
    """What keeps the log from taking writes, other than absent voters. It is also among the warnings."""
    outages: NotRequired[list[str]]
    """The critical problems that belong to no unit."""


class MemberStatus(ClusterStatus):
    """A member's reply to ``status``."""

    version: str
    certificate_expires: int
    gossip: dict[str, int | dict[str, int]]
    """Diagnostic figures, for display only."""
    refused: dict[str, int]
    """The numbers of refusals since the agent started, by what was refused."""
    watchdog: str
    """One of armed, disarmed and missing."""
    hardware_watchdog: str
    log: str
    """Either embedded or etcd."""
    log_moves: int
    """The number of migrations of the log."""
    generation: int
    changed_properties: list[str]
    """The names of the properties that do not have their default."""


class NonMemberStatus(TypedDict):
    """The reply to ``status`` of an agent that is no member, or is in degraded mode."""

    member: Literal[False]
    trouble: NotRequired[str]
    """The reason for degraded mode."""
    changed_settings: NotRequired[list[str]]
    """The keys of synod.conf that have changed since the agent started, if there are any."""
    version: str


Status = MemberStatus | NonMemberStatus
"""The reply to ``status``. mypy tells the two apart by ``status["member"] is True``."""

ChangeMark = list[bool | int | str | None]
"""An opaque value for ``wait-change``, which returns when it is outdated."""


class Snapshot(ClusterStatus):
    """The reply to ``snapshot``."""

    tickets: list[TicketInfo]
    registered: bool
    """Whether the agent has replayed the log up to its own registration."""
    mark: ChangeMark


class CommitLatency(TypedDict):
    """A histogram of the time that this node's commits took."""

    bounds_usec: list[int]
    counts: list[int]
    sum_usec: int


class FencingCount(TypedDict):
    """How often a node was fenced with one kind of proof."""

    node: str
    proof: str
    count: int


class FailCountInfo(TypedDict):
    """The fail count of a unit on a node."""

    unit: str
    node: str
    count: int


class SuccessInfo(TypedDict):
    """When a job has last succeeded, in microseconds since 1970."""

    unit: str
    at_usec: int


class Measurements(TypedDict):
    """What synod-exporter(8) needs beside the status."""

    quorum: Quorum
    tickets: list[TicketInfo]
    lease_age_usec: int | None
    lease_stop_age_usec: int
    """The age of the lease at which the node stops its exclusive units."""
    commits: CommitLatency
    fencings: list[FencingCount]
    fail_counts: list[FailCountInfo]
    successes: NotRequired[list[SuccessInfo]]


class Metrics(MemberStatus, Measurements):
    """The reply to ``metrics``."""


# Membership


class NewToken(TypedDict):
    """The reply to ``token`` and ``site-token``."""

    token: str
    """The whole token, with its secret."""


class Founded(NewToken):
    """The reply to ``init``."""

    join: str
    """The command for the next node."""
    already: bool
    """Whether the cluster existed before."""
    note: str


class Joined(TypedDict):
    """The reply to ``join``."""

    cluster: str
    already: bool
    note: NotRequired[str]
    """Absent if the node was a member already."""
    row: NotRequired[list[str]]
    """The lines that describe the cluster's row in synod-quorum(7); empty if the table has none for it."""


class TokenInfo(TypedDict):
    """An item of ``list-tokens``."""

    id: str
    role: str
    """The role that it admits; or any, or site."""
    expires: int
    node: str
    """The node on which it was created."""


# Plans and files


class NodeSurvey(TypedDict):
    """What a node has that the log does not know."""

    foreign: list[str]
    """Those of the given files that would replace one that Synod has not installed."""
    active: list[str]
    """Those of the given units that are up."""


class PlanState(TypedDict):
    """The reply to ``state``."""

    node: str
    image: str
    """The replicated state without the join tokens, in base64."""
    active: list[str]
    """Those of the given units that are up on this node."""
    surveys: NotRequired[dict[str, NodeSurvey | None]]
    """For each node that runs units, if files were given; None for one that does not tell."""


class PublicState(TypedDict):
    """The reply to ``public-state``."""

    node: str
    state: str
    """The replicated state without the join tokens, the files and the applications, in base64."""
    reachable: list[str]
    is_current: bool


class Duration(TypedDict):
    """How long a job took, or its timeout if it is not measured."""

    usec: int
    is_measured: bool


class UnitTimes(TypedDict):
    """A value in the reply to ``times``, whose keys are units. None means that nothing limits the job."""

    stop: Duration | None
    start: Duration | None


class FileProgress(TypedDict):
    """How far a node has installed some files (synodctl(1), apply)."""

    node: str
    files: str
    """The version that it has: new, old, other or unknown."""
    state: str
    reason: str


class Files(TypedDict):
    """The reply to ``files``."""

    contents: dict[str, str]
    """In base64, by name."""
    nodes: list[FileProgress]


# Backup and recovery


class KnownCopies(TypedDict):
    """The marks of a replicated device, as the asking node knows them (model/copies.py)."""

    serial: int
    is_current: bool
    is_peer_current: bool


class MarkOutcome(TypedDict):
    """The log's answer to a mark: why it has refused it, or "". An unknown outcome is an error."""

    refusal: str


class BackupFile(TypedDict):
    """The reply to ``backup``."""

    backup: str
    """The file in base64."""
    current: bool
    """Whether it is known to include every committed entry."""


@final
class Consequences(TypedDict):
    """The reply to ``recover`` and ``restore`` without a confirmation."""

    lines: list[str]
    """What the administrator must confirm."""
    files: NotRequired[dict[str, str]]
    """The files that a member's ``restore`` would install, in base64, by name."""
    is_within_limits: NotRequired[bool]
    """Whether the cluster that has written the backup was within the limits on its size."""


@final
class NewGeneration(TypedDict):
    """The reply to a confirmed ``recover``, and to a confirmed ``restore`` on a non-member."""

    generation: int
    steps: list[str]
    """What remains for the administrator to do."""


@final
class Restored(TypedDict):
    """A member's reply to a confirmed ``restore``."""

    changes: int
    """The number of committed commands."""


RecoverReply = Consequences | NewGeneration
RestoreReply = Consequences | NewGeneration | Restored


# Events and the history


class _Occurrence(TypedDict):
    kind: str
    text: str
    node: str
    unit: str
    ticket: str
    source: str
    reason: str
    index: int
    time: int


class EventInfo(_Occurrence):
    """An event with the fields of synod-events(7). One that does not apply to its kind is empty or 0."""

    cursor: str


class EventBatch(TypedDict):
    """A line of the stream ``events``. ``inhibit`` and ``acknowledge-fencing`` reply with a bare cursor."""

    events: list[EventInfo]
    cursor: str
    node: str


class HistoryEvent(_Occurrence):
    """An event with the fields of synod-history(7)."""

    clock: str
    """The node whose clock gave the time."""
    cause: str
    requester: str
    is_time_exact: bool
    """If it is false, the time is only an upper bound."""
    lost_since: NotRequired[int]
    """For a unit that has ended with its node: when the node was lost, in microseconds since 1970."""


class HistoryExcerpt(TypedDict):
    """Events, the oldest first, as ``synodctl history`` prints them."""

    events: list[HistoryEvent]
    kept_since: int
    """The time before which events are not kept; 0 if the beginning is kept."""
    warnings: list[str]
    is_current: bool


class History(HistoryExcerpt):
    """The reply to ``history``: one page."""

    before: list[int] | None
    """The parameter that selects the previous page; None if there is none."""


class LimitExceeded(TypedDict):
    """The data of a refused ``inhibit``, if the user, the node or the cluster has too many inhibitors."""

    is_limit_exceeded: bool


class Collected(TypedDict):
    """The reply to ``journal``, ``unit-log`` and ``report``."""

    data: str
    """Compressed, in base64."""
    offset_usec: int
    """How far the clock of the data's node is ahead of the answering node's."""
    error_usec: int
    """The uncertainty of that offset."""


# Applications


class LockClaim(TypedDict):
    """An item of ``list-locks``; and the reply to ``lock-holder``, or None without an exclusive holder."""

    name: str
    node: str
    shared: bool
    advisory: bool
    token: int
    """The fencing token; 0 while the claim waits."""
    uid: int
    pid: int
    value: str
    node_state: str
    path: NotRequired[str]
    """Only for a bound lock."""


class LockHolders(TypedDict):
    """The reply to ``lock-holders``."""

    fingerprint: str
    """It differs between different lists of holders."""
    holders: list[LockClaim]


class GroupUpdate(TypedDict):
    """A line of the stream ``group-view``. An empty line is a heartbeat."""

    update: NotRequired[str | None]
    """A ViewUpdate in base64; None without a quorum."""
