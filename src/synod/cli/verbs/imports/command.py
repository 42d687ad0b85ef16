# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import``: translates the configuration of another cluster manager. It needs no agent."""

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from synod.base.errors import ConfigError
from synod.base.ids import is_node_name, node_name
from synod.cli.common.names import VerbGroup
from synod.cli.common.options import Session, json_option, no_pager_option, pass_session, quiet_option
from synod.cli.verbs.imports.output import deliver, remark
from synod.importers.cib.load import Loaded, load_file
from synod.importers.result import Result

if TYPE_CHECKING:  # --plan and the translation each import only the modules that they need
    from synod.importers.cib.answer import Answer
    from synod.importers.cib.translate.translation import Translation
    from synod.importers.comparison import Source

_target_option = click.option(
    "--to",
    "target",
    metavar="DIR",
    type=click.Path(path_type=Path),
    help="Write the files below this directory.",
)
_simulation_option = click.option(
    "--no-simulation", "skips_check", is_flag=True, help="Do not compare the result with the source's rules."
)
_COROSYNC_FILE: Final = "etc/corosync/corosync.conf"
_BOOTH_FILE: Final = "etc/booth/booth.conf"


@click.group("import", cls=VerbGroup)
def take_over() -> None:
    """Import the configuration of another cluster manager."""


@take_over.command()
@click.argument("file", metavar="FILE", type=click.Path(path_type=Path))
@click.option("--plan", "plans", is_flag=True, help="Only print what Pacemaker would do; do not translate.")
@click.option("--handover", "adopts", is_flag=True, help="Add the files for adopting the running resources.")
@click.option("--now", metavar="TIME", default="", help="Use this as the current time.")
@click.option("--corosync", metavar="FILE", type=click.Path(path_type=Path), help="Read this corosync.conf.")
@click.option("--booth", metavar="FILE", type=click.Path(path_type=Path), help="Read this booth.conf.")
@_simulation_option
@_target_option
@quiet_option
@json_option
@no_pager_option
@pass_session
def cib(
    session: Session,
    *,
    file: Path,
    plans: bool,
    adopts: bool,
    now: str,
    corosync: Path | None,
    booth: Path | None,
    skips_check: bool,
    target: Path | None,
) -> None:
    """Translate a Pacemaker CIB into units, fence files and commands, and list the differences."""
    loaded = load_file(file, now)
    if plans:
        from synod.importers.cib.answer import answer
        from synod.importers.cib.scheduler.schedule import plan

        found = answer(loaded, plan(loaded.cluster))
        if session.output.is_json:
            session.output.data(found)
        else:
            _show(session, found)
        return
    from synod.importers.cib import handover
    from synod.importers.cib.forecast import source_of

    result = _translate(loaded, corosync, booth)
    # The drop-ins of a handover last only until its end, so the check must not see them.
    held = handover.files(file, loaded, result) if adopts else {}
    summary = "" if skips_check else _check(session, result, source_of(loaded, result))
    result.files |= held
    _deliver_result(session, result, target, summary)


def _show(session: Session, found: "Answer") -> None:
    """Print Pacemaker's plan as a table."""
    rows = [
        (name, node, role.lower())
        for name, places in found["resources"].items()
        for node, role in places or [["", "stopped"]]
    ]
    session.output.table(("RESOURCE", "NODE", "ROLE"), sorted(rows), "resource")
    for node in found["fenced"]:
        session.output.line(f"{node} would be fenced.")


def _translate(loaded: Loaded, corosync: Path | None, booth: Path | None) -> "Translation":
    """Translate a CIB. By default, the other files are this machine's, if it is a node of that cluster."""
    from synod.host.paths import Paths
    from synod.importers.cib.parse.companions import read_booth, read_corosync
    from synod.importers.cib.translate.annotate import translate
    from synod.importers.cib.translate.corosync import is_of_cluster
    from synod.importers.cib.translate.machine import Machine

    if not loaded.configuration.line:
        raise ConfigError(f"{loaded.file}:1: the CIB has no <configuration>; run: cibadmin --query >cib.xml")
    machine = Machine(Paths.from_environment().root)
    membership = read_corosync(corosync) if corosync else None
    if corosync is None and (own := machine.existing(_COROSYNC_FILE)):
        membership = read_corosync(own)
        if is_of_cluster(membership, loaded):
            booth = booth or machine.existing(_BOOTH_FILE)
        else:
            membership = None
    return translate(loaded, machine, membership, read_booth(booth) if booth else None)


def _check(session: Session, result: Result, source: "Source") -> str:
    """Add the differences to the report. If there are none, return a sentence that says so."""
    from synod.cli.verbs.imports.check import check

    if not source.origins:
        return ""
    with session.output.waiting("the simulation"):
        check(result, source, session.output.explain_wait)
    situations = "a start, and the loss and return of each node"
    return "" if result.differs else f"In a simulation of {situations}, the units run as with {source.name}."


@take_over.command()
@click.argument("directory", metavar="DIR", type=click.Path(path_type=Path))
@_target_option
@quiet_option
@json_option
@no_pager_option
@pass_session
def fleet(session: Session, directory: Path, target: Path | None) -> None:
    """Translate units with [X-Fleet] sections into annotated units, and list the differences."""
    from synod.importers.fleet.annotate import translate
    from synod.importers.fleet.directory import read_directory

    _deliver_result(session, translate(read_directory(directory)), target)


@take_over.command()
@click.argument("sources", metavar="[NODE=]FILE...", nargs=-1, required=True, type=click.Path())
@_simulation_option
@_target_option
@quiet_option
@json_option
@no_pager_option
@pass_session
def keepalived(session: Session, sources: tuple[str, ...], skips_check: bool, target: Path | None) -> None:
    """Translate the keepalived.conf of each node into annotated units, and list the differences."""
    from synod.importers.keepalived.annotate import translate
    from synod.importers.keepalived.forecast import source_of

    files: dict[str, Path] = {}
    for source in sources:
        node, _, file = source.partition("=")
        if not file or "/" in node:
            node, file = "", source
        if (node or len(sources) > 1) and (
            not is_node_name(node) or node_name(node) in map(node_name, files)
        ):
            raise click.UsageError(f"{source}: write NODE=FILE once for each node, with its short host name")
        files[node] = Path(file)
    result = translate(files)
    _deliver_result(
        session, result, target, "" if skips_check else _check(session, result, source_of(result))
    )


def _deliver_result(session: Session, found: Result, target: Path | None, summary: str = "") -> None:
    remarks = found.report()
    data = {word: list(map(asdict, ones)) for word, ones in remarks.items()}
    told = [(word, one) for word, ones in remarks.items() for one in ones]
    lines = [remark(one.file, one.line, word, one.what, one.hint) for word, one in told]
    deliver(
        session.output,
        target,
        files=found.files,
        commands=found.commands,
        report=lines,
        data=data,
        private=found.private,
    )
    if not session.output.is_json:
        session.output.note(summary)
