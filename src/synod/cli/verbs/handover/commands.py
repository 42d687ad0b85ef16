# SPDX-License-Identifier: LGPL-2.1-or-later
"""The verbs of ``synodctl handover``. Each acts on this node, and can be repeated after any failure."""

import os
import re
from collections.abc import Mapping
from contextlib import suppress

import click

from synod.api import methods
from synod.api.parameters import AttributeParams, JobParams, NoParams
from synod.api.problems import require_member
from synod.api.replies import MemberStatus
from synod.base.errors import RefusedError, UsageError
from synod.cli.common.names import VerbGroup
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.verbs.handover import programs
from synod.cli.verbs.handover.programs import PACEMAKER
from synod.cli.verbs.handover.steps import Step, Survey
from synod.host.paths import Paths
from synod.importers.cib.handover import ATTRIBUTE, Entry, Handover, dropin_of, read
from synod.ocf.handover import write_record

_daemon_option = click.option(
    "--daemon",
    "daemons",
    metavar="RESOURCE=PID",
    multiple=True,
    help="Name a daemon of a resource; PID may be 'none'.",
)


@click.group(cls=VerbGroup)
def handover() -> None:
    """Adopt the resources that Pacemaker runs, without a restart."""


@handover.command()
@_daemon_option
@request_options
@data_options
@pass_session
def plan(session: Session, daemons: tuple[str, ...]) -> None:
    """Show which resources of this node keep running, and which will be restarted."""
    paths, named = Paths.from_environment(), _parse_daemons(daemons)
    _survey(session, _read(paths), named, paths)


@handover.command()
@_daemon_option
@request_options
@data_options
@pass_session
def prepare(session: Session, daemons: tuple[str, ...]) -> None:
    """Show the plan, and allow the units to adopt the resources of this node."""
    paths, named = Paths.from_environment(), _parse_daemons(daemons)
    imported, status = _read(paths), require_member(session.query(methods.STATUS))

    def set_attribute(name: str, value: str) -> None:
        params = AttributeParams(node=status["node"], name=name, value=value, runtime=True)
        session.long_change(methods.SET_ATTRIBUTE, params)

    if not status["paused"]:
        raise RefusedError("Synod could stop or fence what Pacemaker runs; first run: synodctl pause")
    set_attribute(ATTRIBUTE, "")  # an earlier success must not outlast a failed check
    survey, steps = _survey(session, imported, named, paths)
    if survey.node != status["node"] or survey.node not in imported.nodes:
        raise RefusedError(
            f"this node is {status['node']} in Synod and {survey.node} in Pacemaker, and the import has "
            f"{', '.join(imported.nodes)}; the names must agree"
        )
    for step in steps:
        if step.record is not None:
            write_record(step.unit, paths, step.record)
    for name, value in survey.attributes(steps):
        set_attribute(name, value)
    set_attribute(ATTRIBUTE, imported.id)
    session.output.note(f"{survey.node} is prepared. When all nodes are, run the commands of the import.")


@handover.command()
@click.option("--force", is_flag=True, help="Finish although resources have not been adopted.")
@request_options
@pass_session
def finish(session: Session, force: bool) -> None:
    """Carry out the planned restarts, and allow the units to run on other nodes."""
    paths = Paths.from_environment()
    if not paths.handover.exists():
        session.output.note("Nothing to do: no handover is in progress on this node.")
        return
    imported, status = _read(paths), require_member(session.query(methods.STATUS))
    if not force:
        _require_adopted(imported, status)
    if not programs.is_down(PACEMAKER) or programs.unit_property(PACEMAKER, "UnitFileState") == "enabled":
        raise RefusedError(f"Pacemaker could start resources; run: systemctl disable --now {PACEMAKER}")
    for entry in imported.entries:
        if paths.adoption_restart(entry.unit).exists():
            _restart(session, entry)
    for unit in (entry.unit for entry in imported.entries):
        # Pacemaker's drop-in disables Restart=, and Pacemaker removes it only when it stops the unit.
        for name in dropin_of(unit), f"run/systemd/system/{unit}.d/50-pacemaker.conf":
            (paths.root / name).unlink(missing_ok=True)
            with suppress(OSError):
                (paths.root / name).parent.rmdir()
    session.long_change(methods.DAEMON_RELOAD, NoParams())
    paths.handover.unlink()
    session.output.note(f"{status['node']} has finished. When all nodes have, run: synodctl resume")


def _restart(session: Session, entry: Entry) -> None:
    """Restart the local instance, and wait for the units that restart with it."""
    running = {unit for unit, _ in _active(require_member(session.query(methods.STATUS)))}
    session.output.note(f"Restarting {entry.unit}, because its daemon is outside of the unit.")
    with session.output.waiting(f"the restart of {entry.unit}"):
        programs.run("systemctl", "try-restart", "--", entry.unit)
    for unit in (unit for unit in entry.dependents if unit in running):
        session.long_change(methods.START, JobParams(unit=unit, wait=True))


def _active(status: MemberStatus) -> set[tuple[str, str]]:
    """Return the unit and the node of each active instance."""
    return {
        (row["unit"], one["node"])
        for row in status["units"]
        for one in row["instances"]
        if one["state"] == "active"
    }


def _read(paths: Paths) -> Handover:
    imported = read(paths.handover)
    if os.geteuid():
        raise RefusedError("a handover inspects the processes of all users; run the command as root")
    return imported


def _parse_daemons(texts: tuple[str, ...]) -> dict[str, list[int]]:
    named: dict[str, list[int]] = {}
    for text in texts:
        if (found := re.fullmatch(r"(.+)=(?:none|([0-9]{1,10}))", text)) is None:
            raise UsageError(f"--daemon {text}: write RESOURCE=PID or RESOURCE=none")
        named.setdefault(found[1], []).extend([int(found[2])] if found[2] else [])
    return named


def _survey(
    session: Session, imported: Handover, named: Mapping[str, list[int]], paths: Paths
) -> tuple[Survey, list[Step]]:
    """Check this node against the import, and print the plan."""
    output = session.output
    with output.waiting("Pacemaker's probes"):
        survey = Survey(*programs.probe(), paths)
    steps = survey.steps(imported, named)
    rows = [(step.unit, step.action, step.detail) for step in steps]
    if output.is_json:
        output.data([dict(zip(("unit", "action", "detail"), row, strict=True)) for row in rows])
    else:
        output.table(("UNIT", "ACTION", "DETAIL"), rows, "unit")
    for one in survey.unassigned(steps):
        output.warning(f"The resource of {one.name} is unknown; name it with: --daemon RESOURCE={one.pid}")
    return survey, steps


def _require_adopted(imported: Handover, status: MemberStatus) -> None:
    """Raise RefusedError unless Synod knows of every running resource, on all nodes."""
    attributes = {row["name"]: row["attributes"] for row in status["nodes"]}
    for node in imported.nodes:
        if attributes.get(node, {}).get(ATTRIBUTE) != imported.id:
            raise RefusedError(
                f"{node} is not prepared; run 'synodctl handover prepare' there, or use --force if it has "
                "rebooted without Pacemaker"
            )
    active = _active(status)
    for unit, node in ((entry.unit, node) for entry in imported.entries for node in entry.nodes):
        if (unit, node) not in active:
            raise RefusedError(
                f"{unit} is not active on {node}, where its resource may be running; "
                f"run: synodctl start --wait '{unit}'"
            )
