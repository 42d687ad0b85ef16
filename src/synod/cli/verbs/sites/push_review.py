# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides what a push would change at the receiver, and whether it may. This changes nothing.

The checks run on a copy of the unit directories as they would be afterwards, so they cover the removed files
and the site's own drop-ins.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from synod.base.errors import RefusedError
from synod.base.ids import UnitName
from synod.cli.verbs.files import checks
from synod.cli.verbs.files.apply import require_present, require_stopped
from synod.cli.verbs.files.plan import Proposal, require_within_limits
from synod.cli.verbs.sites.push_message import Push, version
from synod.cli.verbs.sites.push_tree import Tree, differences, is_private, modified, settings, staged
from synod.config.edits import edits
from synod.config.load import LoadedUnit
from synod.config.settings import load_host
from synod.config.verify.view import SAMPLE_INSTANCE
from synod.host.paths import Paths
from synod.host.unit_files import path_of, require_replaceable
from synod.model.commands import Desired, RestoreDesired
from synod.model.files.names import SITE_VARIABLES
from synod.model.files.store import Files
from synod.model.snapshot import decode_state, encode_state
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.whatif.dry_run import say
from synod.planner.whatif.rollout import Action, Annotations, roll_out


@dataclass(frozen=True, slots=True, kw_only=True)
class Review:
    """The effect of an acceptable push."""

    changes: Files
    annotations: Annotations
    started: tuple[UnitName, ...]
    """The units that are to wait for the ticket."""
    lines: Sequence[str]
    """A line for each change."""
    warnings: Sequence[str]
    site_values: Mapping[str, str]


def review(push: Push, found: Proposal) -> Review:
    """Verify and plan a push. Raises RefusedError or ConfigError with the first obstacle."""
    state, files, named = found.state, push.files, sorted({one.name for one in push.units})
    with staged(state, found.here, {}, named) as before:
        before.require_units(state, push.tickets)
        old = before.dependents(*push.tickets)
        in_use = before.files(name for name in before.units if name not in old and not _is_sample(name))
        wanted = {**{name: None for name in before.files(old) if name not in in_use}, **files}
        edited = {name: one for name, one in wanted.items() if before.content(name) != one}
        by_hand = modified(state, found.here, wanted)
        with staged(state, found.here, edited, named) as after:
            warnings = _verify(after, files, state, old)
            _require_unrelated_kept(push, found, before, after, edited)
            _require_tickets_kept(push, found, old, after)
            plain = [name for name, unit in before.units.items() if unit.files and unit.annotation is None]
            for name in [name for name in named if name in plain and _spec(after.units.get(name))]:
                require_present(found, UnitName(name))
            if not push.is_forced:
                _require_seen(push, before, edited, by_hand)
            for name in sorted(set(push.variables) - set(after.variables())):
                raise RefusedError(f"the units use ${name}, which {SITE_VARIABLES} does not set; add it")
            site_values = after.site_values(named)
        lines = [line for name, one in edited.items() for line in _describe(name, before.content(name), one)]
    again = [name for name, one in files.items() if state.files.contents.get(name) != one or name in by_hand]
    changes = {name: wanted[name] for name in (*edited, *again)}
    require_replaceable(Paths.from_environment(), changes)
    lines += [f"install {name} on all nodes" for name in changes if name not in edited]
    specs = {UnitName(name): _spec(after.units.get(name)) for name in (*old, *named) if not _is_sample(name)}
    annotations = {name: spec for name, spec in specs.items() if spec is not None or name in state.rows}
    started = _to_start(push, found, annotations, warnings)
    lines += _plan(found, annotations if edited else {}, started) if edited or started else []
    return Review(
        changes=changes,
        annotations=annotations,
        started=started,
        lines=lines,
        warnings=warnings,
        site_values=site_values,
    )


def _is_sample(unit: str) -> bool:
    return f"@{SAMPLE_INSTANCE}." in unit


def _spec(unit: LoadedUnit | None) -> UnitSpec | None:
    return None if unit is None or unit.annotation is None else unit.annotation.spec


def _verify(after: Tree, files: Files, state: ClusterState, old: Sequence[str]) -> list[str]:
    """Run the checks of ``synodctl apply``, and return their warnings. ``old`` units may be removed."""
    root = after.paths.root
    known = {UnitName(name): _spec(after.units.get(name)) for name in old if not _is_sample(name)}
    with checks.unit_files([path_of(after.paths, name) for name in files], after.paths) as units:
        pushed = {one.unit: one.spec for one in edits(root, units, state.rows, load_host(root)) if one.spec}
        require_within_limits(state, known | pushed)
        warnings = [*checks.lint(units, after.paths), *checks.load(units, after.paths)]
    return [line.replace(str(root), "") for line in warnings]


def _require_unrelated_kept(push: Push, found: Proposal, before: Tree, after: Tree, edited: Files) -> None:
    """Refuse a push that changes a unit which is this site's own, or makes it depend on the tickets."""
    old, new, files = before.dependents(*push.tickets), after.dependents(*push.tickets), push.files
    for name in sorted(set(files) - set(after.files(new))):
        raise RefusedError(f"'{name}' would belong to no unit of the tickets")
    own = [name for name in sorted(set(edited) - set(before.files(old))) if before.content(name) is not None]
    for unit in sorted(set(after.units) - set(old)):
        row = found.state.rows.get(UnitName(unit))
        if unit not in new:
            is_own = not _is_sample(unit) and any(name in edited for name in after.files([unit]))
        elif unit in found.active or (row is not None and (row.grants or row.is_seen_up)):
            raise RefusedError(f"'{unit}' is running without the ticket; stop it first")
        else:
            is_elsewhere = row is not None and bool(row.reports) and _spec(before.units.get(unit)) is None
            is_own = is_elsewhere or any(name not in files for name in after.files([unit]))
        own += [unit] if is_own else []
    if own:
        raise RefusedError(
            f"the push would change '{own[0]}', which does not depend on the ticket at {push.receiver}; "
            "remove or rename it at one of the sites"
        )


def _require_tickets_kept(push: Push, found: Proposal, old: Sequence[str], after: Tree) -> None:
    """Refuse a push after which a unit could run without its ticket, or could not run with it."""
    bound = {ticket: set(after.dependents(ticket, has_site_files=True)) for ticket in push.tickets}
    for one in push.units:
        if one.name not in bound[one.ticket]:
            raise RefusedError(
                f"'{one.name}' would not depend on '{one.ticket}', and could run at two sites; "
                f"compare the output of: synodctl cat {one.name}"
            )
        spec = _spec(after.units[one.name])
        if spec is not None and one.ticket not in spec.tickets:
            raise RefusedError(
                f"'{one.name}' requires a unit of the ticket '{one.ticket}', but could keep running "
                f"when another site takes over; add Ticket={one.ticket} to it"
            )
        if spec is not None and spec.nodes and found.state.nodes.keys().isdisjoint(spec.nodes):
            raise RefusedError(
                f"Nodes= of '{one.name}' names no node of {push.receiver}; set it in {one.name}.d/site.conf"
            )
    for name in sorted(set(old).difference(*bound.values())):
        require_stopped(found, UnitName(name))
        row, unit = found.state.rows.get(UnitName(name)), after.units.get(name)
        if row is not None and row.desired is Desired.STARTED and _spec(unit) is not None:
            raise RefusedError(
                f"'{name}' would keep an annotation, and start without the ticket; "
                f"first run at {push.receiver}: synodctl stop {name}"
            )


def _require_seen(push: Push, before: Tree, edited: Files, by_hand: Mapping[str, str]) -> None:
    """Refuse to discard a version that the publisher never had. It may be newer than the publisher's."""
    seen = {one for ticket in push.record.tickets for one in ticket.versions}
    for name, node in by_hand.items():
        raise RefusedError(f"'{name}' was changed on {node}; move the change to site.conf, or use --force")
    for name in edited:
        if (content := before.content(name)) is not None and version(name, content) not in seen:
            raise RefusedError(
                f"{push.record.publisher} has never had this version of '{name}'; "
                f"to see what --force would discard, run: synodctl site diff --force {push.receiver}"
            )


def _describe(name: str, old: bytes | None, new: bytes | None) -> list[str]:
    if old is None or new is None:
        return [f"{'add' if old is None else 'remove'} {name}"]
    if is_private(name):
        return [f"change {name}, which is private"]
    changed = differences(settings({name: old}), settings({name: new}))
    lines = [f"change {key} from {first} to {second}" for key, first, second in changed]
    return lines or [f"change {name}: comments or layout"]


def _to_start(push: Push, found: Proposal, specs: Annotations, warnings: list[str]) -> tuple[UnitName, ...]:
    """List the publisher's started units that this site has never started or stopped. Warn of the others."""
    started = []
    for name, is_started in {UnitName(one.name): one.is_started for one in push.units}.items():
        desired = found.state.rows[name].desired if name in found.state.rows else None
        if desired is None and is_started and specs.get(name) is not None:
            started.append(name)
        elif desired is not None and is_started != (desired is Desired.STARTED):
            warnings.append(f"{name} stays {desired}, unlike at {push.record.publisher}")
    return tuple(started)


def _plan(found: Proposal, annotations: Annotations, started: tuple[UnitName, ...]) -> Iterator[str]:
    """Describe the starts that follow from the push. Refuse it if it would interrupt a unit."""
    state = decode_state(encode_state(found.state), known=found.state.specs)
    roll_out(state, {}, found.here)  # what is about to happen anyway
    outcomes = roll_out(state, annotations, found.here)
    running = [row for row in state.rows.values() if row.grants or row.is_seen_up]
    running = [row for row in running if row.desired is not Desired.STOPPED]
    say(state, RestoreDesired(started=started, stopped=()))
    outcomes += roll_out(state, {}, found.here)
    stopped = [row.unit for row in running if row.desired is Desired.STOPPED]
    stopped += [one.unit for one in outcomes if one.action not in (Action.NOTHING, Action.START)]
    if stopped:
        raise RefusedError(f"the push would stop '{stopped[0]}'; stop it first, or remove the conflict")
    yield from (f"start {unit} when the ticket arrives" for unit in started)
    yield from (f"start {one.unit} now" for one in outcomes if one.action is Action.START)
