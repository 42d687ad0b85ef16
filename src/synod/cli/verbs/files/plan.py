# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl plan``: predicts the effect of changed unit files, on a copy of the replicated state."""

from base64 import b64decode
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import click

from synod.api import methods
from synod.api.client import BAD_REPLY, BadReplyError
from synod.api.parameters import StateParams, UnitsParams
from synod.api.reasons import first_names
from synod.api.replies import Duration, NodeSurvey
from synod.base.codec import MalformedError
from synod.base.errors import ConfigError
from synod.base.exits import ExitStatus
from synod.base.ids import NodeName, UnitName
from synod.base.usec import USEC_PER_MSEC, Usec, format_span
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.verbs.files import checks
from synod.config.edits import Edit, edits, subject
from synod.config.finding import Severity
from synod.config.settings import load_host
from synod.config.verify import limits
from synod.host.paths import Paths
from synod.host.unit_files import digest
from synod.model.adoption import exceeded_limit
from synod.model.snapshot import decode_state
from synod.model.state import ClusterState
from synod.planner.whatif.downtime import Span, Times, downtimes
from synod.planner.whatif.rollout import Action, Annotations, Outcome, roll_out

COLUMNS: Final = ("UNIT", "ACTION", "FROM", "TO", "DOWN", "REASON")
GRAIN_USEC: Final = 10 * USEC_PER_MSEC
KEYS_MAX: Final = 2
"""More changed settings, as in any new file, are only counted. --json names them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Proposal:
    """Proposed unit files, and the state of the cluster against which they are planned."""

    state: ClusterState
    here: NodeName
    active: Sequence[UnitName]
    """The units of these files that are running on this node, whether annotated or not."""
    files: Mapping[str, bytes]
    """The contents of the files, by the name under which they are installed."""
    edits: Sequence[Edit]
    surveys: Mapping[str, NodeSurvey | None]
    """What each node has answered about the files and their units; empty without files."""

    def foreign_files(self, nodes: Collection[str] | None = None) -> list[str]:
        """Describe each file that would replace a foreign one on any of these nodes, by default of all.

        A distributed file that was changed later does not count: to apply it again is the way to repair it.
        """
        found: dict[str, list[str]] = {}
        for node, one in self.surveys.items():
            for name in one["foreign"] if one is not None and (nodes is None or node in nodes) else ():
                if name not in self.state.files.contents:
                    found.setdefault(name, []).append(node)
        return [f"{name} on {first_names(on, ', ')}" for name, on in found.items()]

    def extra_instances(self) -> Iterator[str]:
        """Yield advice on each unit that runs on more nodes than its first annotation allows."""
        for edit in self.edits:
            row = self.state.rows.get(edit.unit)
            on = [node for node, one in self.surveys.items() if one and edit.unit in one["active"]]
            if (row is None or row.spec is None) and (most := exceeded_limit(edit.spec, len(on))):
                yield (
                    f"{edit.unit} already runs on {first_names(on, ', ')}, which is more than "
                    f"Instances={most} allows. Choose the copies that end, and on their nodes "
                    f"run: systemctl stop {edit.unit}"
                )

    @property
    def graph(self) -> limits.Graph:
        """The annotations that any node has, without the proposed files."""
        return limits.graph_of_state(self.state)

    @property
    def annotations(self) -> Annotations:
        """The annotations that the files would change or remove."""
        return {one.unit: one.spec for one in self.edits if one.spec is not None or one.was_annotated}

    def require_within_limits(self) -> None:
        """Raise ConfigError if the files would make the cluster larger than it may be."""
        require_within_limits(self.state, self.annotations)

    @property
    def plan_id(self) -> str:
        """A hash of the files and of the state's revision. It changes when either of them changes."""
        found = sha256(f"{self.state.cluster_id} {self.state.revision}\n".encode())
        for path, data in sorted(self.files.items()):
            found.update(f"{path} {sha256(data).hexdigest()}\n".encode())
        return found.hexdigest()[:16]


def require_within_limits(state: ClusterState, changed: Annotations) -> None:
    """Raise ConfigError if these annotations would make the cluster larger than it may be."""
    before = limits.graph_of_state(state)
    kept = {unit: named for unit, named in before.items() if unit not in changed}
    if found := limits.growth(before, {**kept, **limits.graph_of(changed.values())}):
        raise ConfigError(f"{replace(found, severity=Severity.ERROR)}; nothing was installed")


def propose(
    session: Session, contents: Mapping[str, bytes], files: Sequence[Path], units: Sequence[str] = ()
) -> Proposal:
    """Query the agent for the replicated state. ``files`` is the result of checks.unit_files().

    ``Proposal.active`` covers the units of these files, and ``units``.
    """
    params = StateParams(units=[*dict.fromkeys(map(subject, files)), *units])
    if contents:
        params["files"] = {name: digest(data) for name, data in contents.items()}
    answer = session.query(methods.STATE, params)
    try:
        state = decode_state(b64decode(answer["image"], validate=True))
    except (MalformedError, ValueError):
        raise BadReplyError(BAD_REPLY) from None
    root = Paths.from_environment().root
    return Proposal(
        state=state,
        here=NodeName(answer["node"]),
        active=[UnitName(name) for name in answer["active"]],
        files=contents,
        edits=edits(root, files, list(state.rows), load_host(root)),
        surveys=answer.get("surveys", {}),
    )


@click.command()
@click.argument("given", nargs=-1, metavar="[FILE]...", type=click.Path(path_type=Path))
@request_options
@data_options
@pass_session
def plan(session: Session, given: tuple[Path, ...]) -> int:
    """Show which units would start, stop or move if the unit files were installed."""
    files = checks.expand(given)
    contents = checks.read(files)
    with checks.unit_files(files) as units:
        found = propose(session, contents, units)
    found.require_within_limits()
    warnings = [f"{one} was not installed by Synod; apply needs --force." for one in found.foreign_files()]
    warnings += found.extra_instances()
    is_idle = all(one.action is Action.NOTHING for one in show(session, found))
    for warning in warnings:
        session.output.warning(warning)
    return ExitStatus.SUCCESS if is_idle else ExitStatus.CHANGES_PENDING


def show(session: Session, found: Proposal, *, has_id: bool = True) -> list[Outcome]:
    """Print the plan for a proposal, and return its outcomes. This modifies ``found.state``."""
    plan_id = found.plan_id if found.files and has_id else None
    outcomes = roll_out(found.state, found.annotations, found.here, found.active)
    interrupted = [one.unit for one in outcomes if one.action in (Action.RESTART, Action.MOVE)]
    downs = downtimes(found.state, outcomes, query_times(session, interrupted))
    _print(session, outcomes, downs, found.edits, plan_id)
    return outcomes


def query_times(session: Session, units: Sequence[UnitName]) -> Mapping[UnitName, Times]:
    """Query the stop and start durations of those of the units that this node has."""
    answer = session.query(methods.TIMES, UnitsParams(units=units)) if units else {}
    return {
        UnitName(unit): Times(stop=_span(one["stop"]), start=_span(one["start"]))
        for unit, one in answer.items()
    }


def _span(data: Duration | None) -> Span | None:
    return None if data is None else Span(usec=Usec(data["usec"]), is_measured=data["is_measured"])


def _plain_reason(unit: UnitName) -> str:
    """Return the REASON column for a unit without an [X-Synod] section."""
    if unit.endswith(".timer"):
        return "the cluster manages this timer only if it starts an exclusive unit"
    return "it is not annotated"


def _print(
    session: Session,
    outcomes: Sequence[Outcome],
    downs: Mapping[UnitName, Span | None],
    found: Sequence[Edit],
    plan_id: str | None,
) -> None:
    """Print the outcome for each unit, including edited units that are not annotated."""
    known = {one.unit: one for one in outcomes}
    alone = [one.unit for one in found if one.unit not in known]
    left = [
        Outcome(unit=unit, action=Action.NOTHING, before=(), after=(), reason=_plain_reason(unit))
        for unit in alone
    ]
    keys = {one.unit: list(one.keys) for one in found}
    rows: list[dict[str, Any]] = [
        asdict(one) | {"changed": keys.get(one.unit, []), "down": _data(downs.get(one.unit))}
        for one in (*outcomes, *left)
    ]
    if session.output.is_json:
        session.output.data({"plan_id": plan_id, "units": rows})
        return
    cells = [
        (
            row["unit"],
            row["action"],
            list(row["before"]),
            list(row["after"]),
            _words(downs[row["unit"]]) if row["unit"] in downs else "",
            _reason(row["reason"], row["changed"]),
        )
        for row in rows
    ]
    session.output.table(COLUMNS, cells, "unit")
    if plan_id is not None:
        session.output.line(f"Plan: {plan_id}")


def _data(down: Span | None) -> Mapping[str, object] | None:
    return {"usec": down.usec, "measured": down.is_measured} if down is not None else None


def _words(down: Span | None) -> str:
    """Format a unit's downtime, rounded up to GRAIN_USEC."""
    if down is None:
        return "unknown"
    span = format_span(Usec(-(-down.usec // GRAIN_USEC) * GRAIN_USEC))
    return f"{'about' if down.is_measured else 'at most'} {span}"


def _reason(text: str, changed: Sequence[str]) -> str:
    """Append the changed systemd settings to the reason. Such a change never causes a restart."""
    keys = ", ".join(changed) if len(changed) <= KEYS_MAX else f"{len(changed)} changed settings"
    return f"{text}; {keys}: in effect from the next start at the latest" if changed else text
