# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl import``: translates the configuration of another cluster manager. It needs no agent."""

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click

from synod.base.errors import ConfigError
from synod.base.ids import is_node_name
from synod.cli.common.options import Session, json_option, no_pager_option, pass_session, quiet_option
from synod.cli.verbs.files.import_output import deliver, remark
from synod.importers.cib.load import Loaded, load_file
from synod.importers.result import Result

if TYPE_CHECKING:  # --plan and the translation each import only the modules that they need
    from synod.importers.cib.answer import Answer

_target_option = click.option(
    "--to",
    "target",
    metavar="DIR",
    type=click.Path(path_type=Path),
    help="Write the files below this directory.",
)


@click.group("import")
def take_over() -> None:
    """Import the configuration of another cluster manager."""


@take_over.command()
@click.argument("file", metavar="FILE", type=click.Path(path_type=Path))
@click.option("--plan", "plans", is_flag=True, help="Only print what Pacemaker would do; do not translate.")
@click.option("--handover", "adopts", is_flag=True, help="Add the files for adopting the running resources.")
@click.option("--now", metavar="TIME", default="", help="Use this as the current time.")
@_target_option
@quiet_option
@json_option
@no_pager_option
@pass_session
def cib(session: Session, file: Path, plans: bool, adopts: bool, now: str, target: Path | None) -> None:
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
    _translate(session, file, loaded, target, adopts=adopts)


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


def _translate(session: Session, file: Path, loaded: Loaded, target: Path | None, *, adopts: bool) -> None:
    """Print or write the translation of a CIB."""
    from synod.host.paths import Paths
    from synod.importers.cib import handover
    from synod.importers.cib.translate.annotate import translate
    from synod.importers.cib.translate.machine import Machine

    if not loaded.configuration.line:
        raise ConfigError(f"{file}:1: the CIB has no <configuration>; run: cibadmin --query >cib.xml")
    found = translate(loaded, Machine(Paths.from_environment().root))
    if adopts:
        found.files |= handover.files(file, loaded, found)
    _deliver_result(session, found, target)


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
@_target_option
@quiet_option
@json_option
@no_pager_option
@pass_session
def keepalived(session: Session, sources: tuple[str, ...], target: Path | None) -> None:
    """Translate the keepalived.conf of each node into annotated units, and list the differences."""
    from synod.importers.keepalived.annotate import translate

    files: dict[str, Path] = {}
    for source in sources:
        node, _, file = source.partition("=")
        if not file or "/" in node:
            node, file = "", source
        if (node or len(sources) > 1) and (not is_node_name(node) or node in files):
            raise click.UsageError(f"{source}: write NODE=FILE once for each node, with its short host name")
        files[node] = Path(file)
    _deliver_result(session, translate(files), target)


def _deliver_result(session: Session, found: Result, target: Path | None) -> None:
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
