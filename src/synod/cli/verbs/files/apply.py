# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl apply``: checks unit files, and installs them on this node or on all nodes.

PID 1 rereads unit files only at a daemon-reload, so a single reload makes all new files take effect
together. If an earlier step fails, the old files are restored.
"""

import time
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import click

from synod.api import methods
from synod.api.reasons import first_names
from synod.base.errors import RefusedError, StalePlanError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.ids import UnitName
from synod.cli.common.options import Session, json_option, pass_session, request_options
from synod.cli.verbs.files import checks, distribution
from synod.cli.verbs.files.plan import Proposal, propose, show
from synod.config.edits import Edit
from synod.engine.context.rights import Right, denial
from synod.engine.fencing.data_proof import awaits_disk_reports, manual_takeover
from synod.host import unit_files
from synod.host.paths import Paths
from synod.model import adoption
from synod.model.commands import NodeState
from synod.model.files.store import change_problem
from synod.model.rows import Row, file_errors

REPORTS_SEC: Final = 5.0
"""How long to wait for the nodes' reports on the disks of a new mount."""


@click.command()
@click.argument("given", nargs=-1, required=True, metavar="FILE...", type=click.Path(path_type=Path))
@click.option("--all-nodes", is_flag=True, help="Install the files on every node that runs units.")
@click.option("--dry-run", is_flag=True, help="Change nothing; exit with 10 if something would change.")
@click.option(
    "--force", is_flag=True, help="Replace foreign files; ignore that absent nodes may start a unit."
)
@click.option("--plan-id", metavar="ID", default=None, help="Refuse if the plan with this ID is stale.")
@request_options
@json_option
@pass_session
def apply(
    session: Session,
    given: tuple[Path, ...],
    plan_id: str | None,
    *,
    all_nodes: bool,
    dry_run: bool,
    force: bool,
) -> int:
    """Install unit files on this node or on all nodes, and reload systemd."""
    files = checks.expand(given)
    for path in files:
        checks.require_public(path)
    install = partial(apply_everywhere, ignores_absent_nodes=force) if all_nodes else _apply_here
    is_change = install(session, files, plan_id, is_dry=dry_run, may_replace=force)
    return ExitStatus.CHANGES_PENDING if dry_run and is_change else ExitStatus.SUCCESS


def apply_everywhere(
    session: Session,
    files: Sequence[Path],
    plan_id: str | None = None,
    *,
    is_dry: bool = False,
    may_replace: bool = False,
    ignores_absent_nodes: bool = False,
) -> bool:
    """Check, plan and distribute files. Return whether that changes, or would change, anything.

    Raises ConfigError if a check fails, and then changes nothing. See distribute() for later errors.
    """
    contents = checks.read(files)
    if problem := change_problem(contents):
        raise UsageError(problem)
    with checks.unit_files(files) as units:
        warnings = [*_lint(session, units), *checks.load(units)]
        found = propose(session, contents, units)
        found.require_within_limits()
        warnings += checks.unknown_nodes(units, found.state.nodes)
    require_administrator(found)
    require_gates_kept(found)
    changed = _to_distribute(found)
    is_new = any(found.state.files.contents.get(name) != data for name, data in contents.items())
    conflicts = list(found.extra_instances())
    if changed:
        gated = [one.unit for one in found.edits if _is_first_gate(one)]
        if gated and not ignores_absent_nodes:
            states = {row["name"]: row["state"] for row in session.query(methods.LIST_NODES)}
            for unit in gated:
                require_present(found, unit, [name for name, state in states.items() if state == "suspect"])
        # After that check, because the --force that this refusal suggests would also skip it.
        warnings += consent(found.foreign_files(), may_replace=may_replace)
        if is_new and (silent := [node for node, one in found.surveys.items() if one is None]):
            nodes = first_names(silent, ", ")
            warnings.append(
                f"No answer from {nodes}: a foreign file there is replaced, and kept as NAME.~1~."
            )
        _require_current(found, plan_id)
        for warning in warnings:
            session.output.note(warning)
        if not session.output.is_json and (is_dry or not session.output.is_quiet):
            show(session, found, has_id=is_dry)
    if is_dry:
        progress = () if is_new else distribution.query(session, names=contents).nodes
        distribution.report(session, contents, changed, progress, is_dry=True)
    else:
        distribution.distribute(session, contents, changed)
        _note_obstacles(session, found)
    for conflict in conflicts:
        session.output.warning(conflict)
    return bool(changed)


def _lint(session: Session, units: Sequence[Path]) -> list[str]:
    return checks.lint(units, cluster=lambda: propose(session, {}, ()).graph)


def consent(foreign: Sequence[str], *, may_replace: bool) -> list[str]:
    """Return notes on the result of Proposal.foreign_files(). Raises RefusedError unless ``may_replace``."""
    if foreign and not may_replace:
        more = f" (and {len(foreign) - 1} more)" if foreign[1:] else ""
        raise RefusedError(
            f"{foreign[0]}{more} was not installed by Synod, and differs; nothing was changed; use a "
            "drop-in with another name, or replace the file and keep a copy with --force"
        )
    return [f"{one} is replaced, and kept as NAME.~1~ or under the next free number." for one in foreign]


def require_administrator(found: Proposal) -> None:
    """Raise RefusedError if this node may not distribute files. The leader checks that too."""
    row = found.state.nodes.get(found.here)
    if row is not None and (reason := denial(Right.ADMINISTRATOR, row.name, row.role)):
        raise RefusedError(reason)


def _is_first_gate(edit: Edit) -> bool:
    """Whether the files restrict where an existing unit may run, which so far starts on any node."""
    is_restricted = edit.spec is not None and (edit.spec.is_exclusive or bool(edit.spec.tickets))
    return is_restricted and edit.may_run_plain


def require_present(found: Proposal, unit: UnitName, suspects: Sequence[str] = ()) -> None:
    """Raise RefusedError if the first annotation of an existing unit would miss a node.

    That node may run the unit, or start it at boot before its agent can install the annotation.
    """
    row = found.state.rows.get(unit, Row(unit=unit))
    nodes = [
        one for name, one in sorted(found.state.nodes.items()) if one.is_worker and name not in row.reports
    ]
    absent = ", ".join(
        one.name for one in nodes if one.state is not NodeState.ONLINE or one.name in suspects
    )
    if absent and not (row.reports and row.grants):  # for a running unit, the files can only help
        raise RefusedError(
            f"'{unit}' could run a second time on {absent} (not online, and without its annotation); "
            "nothing was changed; wait until all nodes are online, or if the unit neither runs nor starts "
            "at boot there, run: synodctl apply --all-nodes --force FILE..."
        )


def require_gates_kept(found: Proposal) -> None:
    """Raise RefusedError if the proposed files remove the annotation of a running exclusive unit."""
    for edit in found.edits:
        if edit.spec is None:
            require_stopped(found, edit.unit, is_certain=edit.was_annotated)


def require_stopped(found: Proposal, unit: UnitName, *, is_certain: bool = True) -> None:
    """Raise RefusedError if an exclusive unit, which is about to lose its annotation, has a grant.

    Pass ``is_certain=False`` if the outcome depends on files that only other nodes have.
    """
    if unit not in found.state.rows or not found.state.rows[unit].grants:
        return
    if not is_certain:
        raise RefusedError(
            f"'{unit}' is running, and this node lacks the files to check that it keeps its annotation; "
            "nothing was changed; run the command on a node that has the unit"
        )
    raise RefusedError(
        f"'{unit}' is running and would lose its annotation, so that a node could start a second "
        f"instance; nothing was changed; stop it first with: synodctl stop --wait {unit}"
    )


def _to_distribute(found: Proposal) -> list[str]:
    """List the files that the cluster lacks, or that a node has modified or failed to install."""
    store, paths = found.state.files, Paths.from_environment()
    names = {name for name, data in found.files.items() if store.contents.get(name) != data}
    for node, row in found.state.nodes.items():
        known = store.on(node)
        if not row.is_worker or known.report.is_refusing:
            continue
        differing: Sequence[str] = known.report.differing
        if node == found.here:
            differing = unit_files.differing(paths, found.files)
            unit_files.require_replaceable(paths, differing)
            differing += known.report.differing  # a file may have been restored without a reload
        names |= set(differing) - set(known.pending)
        if (known.report.error or known.masked) and row.state is NodeState.ONLINE:
            names |= set(known.pending)
    return [name for name in found.files if name in names]


def _note_obstacles(session: Session, found: Proposal) -> None:
    """Say what keeps the new annotations from working on an online node, or from failing over."""
    deadline = time.monotonic() + REPORTS_SEC
    while True:
        state = propose(session, {}, ()).state
        rows = [state.rows[one.unit] for one in found.edits if one.unit in state.rows]
        is_early = any(awaits_disk_reports(state, row, row.reports) for row in rows)
        if not is_early or time.monotonic() >= deadline:
            break
        time.sleep(distribution.POLL_SEC)
    for row in rows:
        online = [node for node in row.reports if state.nodes[node].state is NodeState.ONLINE]
        for node, error in file_errors(row, state.nodes).items():
            if node in online:
                session.output.note(f"{row.unit} will not start on {node}: {error}")
        if not row.is_per_node and online[1:] and (text := manual_takeover(state, row, online)):
            session.output.note(f"{row.unit} will not fail over by itself: {text}.")
        if any(node in online for node in adoption.differing(row, state.nodes, state.specs)):
            session.output.note(
                f"The annotation of {row.unit} still differs between the nodes, because some have other "
                f"files or defaults; compare the output of: systemctl cat {row.unit}"
            )


def _require_current(found: Proposal, plan_id: str | None) -> None:
    if plan_id not in (None, found.plan_id):
        raise StalePlanError(
            "the plan is stale: the cluster or the files have changed since it was made; "
            "nothing was installed; make a new plan with: synodctl plan"
        )


def _apply_here(
    session: Session, files: Sequence[Path], plan_id: str | None, *, is_dry: bool, may_replace: bool
) -> bool:
    contents, paths = checks.read(files), Paths.from_environment()
    with checks.unit_files(files) as units:
        warnings = _lint(session, units)
        found = propose(session, contents, units)
        found.require_within_limits()
        warnings += checks.unknown_nodes(units, found.state.nodes)
    new = [str(unit_files.path_of(paths, name)) for name in unit_files.differing(paths, contents)]
    if new:
        require_gates_kept(found)
        warnings += consent(found.foreign_files([found.here]), may_replace=may_replace)
        _require_current(found, plan_id)
        for warning in warnings:
            session.output.note(warning)
    if new and not is_dry:
        old = unit_files.replace(paths, contents)
        try:
            session.change(methods.DAEMON_RELOAD)
        except SynodError as error:
            if error.is_definite:
                unit_files.replace(paths, old)
            raise
    differing = _differing(found)
    if session.output.is_json:
        session.output.data({"changed": bool(new), "files": new, "differing": differing})
        return bool(new)
    for path in new:
        session.output.line(f"{'Would install' if is_dry else 'Installed'} {path}.")
    if not new:
        session.output.line("Nothing to do: the files are already installed.")
    for unit, nodes in differing.items():
        session.output.line(
            f"{unit} has a different annotation on {', '.join(nodes)}; repeat this with --all-nodes, "
            f"or adopt this node's annotation with: synodctl adopt {unit} --from {found.here}"
        )
    return bool(new)


def _differing(found: Proposal) -> Mapping[str, Sequence[str]]:
    """Return, for each unit, the other nodes whose annotation differs from that in the files."""
    state = found.state
    nodes = {
        one.unit: [
            name
            for name, text in sorted(state.rows[one.unit].reports.items())
            if name != found.here and state.nodes[name].is_worker and not state.specs.is_same(text, one.spec)
        ]
        for one in found.edits
        if one.spec is not None and one.unit in state.rows
    }
    return {unit: names for unit, names in nodes.items() if names}
