# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl cat``, ``edit`` and ``revert``: the verbs of systemctl(1), for the files of all nodes."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import click

from synod.api.client import AgentError
from synod.base.errors import (
    NoAgentError,
    NoSuchObjectError,
    NotPermittedError,
    RefusedError,
    SynodError,
    UsageError,
)
from synod.cli.common.names import Unit
from synod.cli.common.options import Session, no_pager_option, pass_session, request_options
from synod.cli.verbs.files import checks, distribution
from synod.cli.verbs.files.apply import apply_everywhere, consent, require_administrator, require_stopped
from synod.cli.verbs.files.plan import Proposal, propose
from synod.config.dropins import UnitIndex, follow, scan
from synod.config.load import load_unit, parse_unit
from synod.config.secrets import private_part
from synod.config.specifiers import Host
from synod.early.unit_names import dropin_stems, split_name
from synod.host.paths import Paths
from synod.host.unit_files import path_of
from synod.model.files.names import is_quadlet, name_problem, stem_of

EDITOR_VARIABLES: Final = ("SYSTEMD_EDITOR", "EDITOR", "VISUAL")
EDITORS: Final = ("editor", "nano", "vim", "vi")
MARKER: Final = b"### This line and everything below it is dropped. The unit's other files are:"


class UnitOrQuadlet(Unit):
    """A unit name, or the name of a Quadlet file such as ``web.container``."""

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the full name."""
        return value if is_quadlet(value) and "/" not in value else super().convert(value, param, ctx)


@click.command()
@click.argument("units", nargs=-1, required=True, metavar="UNIT...", type=UnitOrQuadlet())
@request_options
@no_pager_option
@pass_session
def cat(session: Session, units: tuple[str, ...]) -> None:
    """Print the unit files and drop-ins of units."""
    session.open_pager()
    index, texts = scan(Paths.from_environment().root), []
    for unit in units:
        try:
            stored = distribution.query(session, stems=_stems(index, unit))
        except (NoAgentError, NotPermittedError, AgentError) as error:
            session.output.note(f"Showing only this node's files: {error}")
            stored = distribution.Stored(contents={}, nodes=())
        files = _files(index, unit, stored.contents)
        if not files:
            raise NoSuchObjectError(f"no files found for '{unit}'")
        texts.append(_listing(files))
        for one in stored.nodes:
            if one["files"] != "new":
                session.output.note(f"{one['node']} may have other files for {unit}: {one['reason']}")
    sys.stdout.buffer.write(b"\n".join(texts))


def _stems(index: UnitIndex, unit: str) -> list[str]:
    return [stem for name in index.find(unit).names for stem in dropin_stems(name)]


def _files(index: UnitIndex, unit: str, stored: Mapping[str, bytes]) -> dict[Path, bytes]:
    """Return a unit's files in systemd's order: those of this node, overridden by those of the cluster."""
    paths, local = Paths.from_environment(), index.find(unit)
    fragment, dropins = local.fragment, {path.name: path for path in local.dropins}
    if is_quadlet(unit):
        fragment = paths.quadlets / unit
        dropins = {path.name: path for path in (paths.quadlets / f"{unit}.d").glob("*.conf")}
    stems, known = _stems(index, unit), {}
    names = [name for name in stored if stem_of(name) in stems]
    for name in sorted(names, key=lambda name: -stems.index(stem_of(name))):  # the most specific is last
        path = path_of(paths, name)
        known[path] = stored[name]
        if "/" in name:
            dropins[path.name] = path
        elif name == unit or unit not in index.fragments:
            fragment = path
    ordered = [*filter(None, [fragment]), *(dropins[name] for name in sorted(dropins))]
    return {
        path: known[path] if path in known else follow(index.root, path).read_bytes()
        for path in ordered
        if path in known or follow(index.root, path).is_file()
    }


def _listing(files: Mapping[Path, bytes]) -> bytes:
    return b"\n".join(b"# %s\n%s\n" % (bytes(path), one.removesuffix(b"\n")) for path, one in files.items())


@click.command()
@click.argument("units", nargs=-1, required=True, metavar="UNIT...", type=UnitOrQuadlet(is_local=True))
@click.option("--full", is_flag=True, help="Edit a copy of the unit file instead of a drop-in.")
@click.option("--force", is_flag=True, help="Also edit a new unit, or a file that Synod has not installed.")
@click.option("--drop-in", metavar="NAME", default=None, help="Edit this drop-in instead of cluster.conf.")
@click.option("--stdin", is_flag=True, help="Read the new content from standard input.")
@request_options
@pass_session
def edit(
    session: Session, units: tuple[str, ...], drop_in: str | None, *, full: bool, force: bool, stdin: bool
) -> None:
    """Edit a drop-in or a unit file, and install it on all nodes."""
    if full and drop_in is not None:
        raise UsageError("--full and --drop-in cannot be combined")
    found, paths = propose(session, {}, ()), Paths.from_environment()
    require_administrator(found)
    index, stored, drafts = scan(paths.root), found.state.files.contents, {}
    for unit in units:
        name = unit if full else _drop_in_name(unit, drop_in, stored)
        target, files = path_of(paths, name), _files(index, unit, stored)
        fragment = next((path for path in files if path.suffix != ".conf"), None)
        if index.find(unit).is_masked:
            raise RefusedError(f"'{unit}' is masked on this node; run: systemctl unmask {unit}")
        if fragment is None and not force:
            raise NoSuchObjectError(f"no files found for '{unit}'; to create it, add --force --full")
        source = fragment if full and fragment else target
        checks.require_public(source)
        text = files.pop(source, b"")
        # Without the marker, which the user may delete, these comments would be installed.
        files = {path: b"(private)" if private_part(path) else one for path, one in files.items()}
        others = b"".join(b"# %s\n" % line for line in _listing(files).splitlines())
        drafts[name] = text if full else b"%s\n\n%s\n%s" % (text, MARKER, others)
    if stdin:
        drafts = dict.fromkeys(drafts, sys.stdin.buffer.read())
    else:  # refuse before the user has done the work
        consent(propose(session, dict.fromkeys(drafts, b""), ()).foreign_files(), may_replace=force)
    directory = Path(tempfile.mkdtemp(prefix="synodctl-edit-"))
    try:
        edited = _edit(directory, drafts, has_editor=not stdin)
        now = distribution.query(session, names=drafts).contents
        if any(now.get(name) != stored.get(name) for name in drafts):
            raise RefusedError("another command has changed the file meanwhile; nothing was installed")
        if edited:
            apply_everywhere(session, edited, may_replace=force)
        else:
            session.output.note("The file is empty, so nothing was changed; see also: synodctl revert")
    except SynodError:
        session.output.note(f"The edited files are kept in {directory}.")
        raise
    shutil.rmtree(directory)


def _drop_in_name(unit: str, given: str | None, stored: Mapping[str, bytes]) -> str:
    """Leave override.conf to systemctl edit, unless the cluster has one, as version 0.1 has written it."""
    default = "override" if f"{unit}.d/override.conf" in stored else "cluster"
    return f"{unit}.d/{(given or default).removesuffix('.conf')}.conf"


def _edit(directory: Path, drafts: Mapping[str, bytes], *, has_editor: bool) -> list[Path]:
    """Write the drafts, let the user edit them, and return the files that are not empty."""
    files = [directory / name for name in drafts]
    for path, text in zip(files, drafts.values(), strict=True):
        if path.parent != directory:
            path.parent.mkdir(exist_ok=True)
            path.parent.chmod(0o755)
        path.write_bytes(text)
        path.chmod(
            0o644
        )  # as it will be installed, so that the linter's warnings do not depend on the umask
    if has_editor:
        chosen = (*map(os.environ.get, EDITOR_VARIABLES), *map(shutil.which, EDITORS))
        editor = next(filter(None, chosen), None)
        if editor is None or not (sys.stdin.isatty() or any(map(os.environ.get, EDITOR_VARIABLES))):
            raise UsageError("there is no editor or no terminal; set $EDITOR, or use --stdin")
        if subprocess.call(["/bin/sh", "-c", f"{editor} {shlex.join(map(str, files))}"]):
            raise SynodError(f"the editor '{editor}' has failed; nothing was installed")
    for path, draft in zip(files, drafts.values(), strict=True):
        text, marker, rest = path.read_bytes().partition(MARKER)
        if marker and any(line.strip()[:1] not in b"#;" for line in rest.splitlines()):
            raise UsageError(f"{path}: write the settings above the line with '###'; nothing was installed")
        if MARKER in draft:
            path.write_bytes(text.strip() + b"\n")
    return [path for path in files if path.read_bytes().strip()]


@click.command()
@click.argument("units", nargs=-1, required=True, metavar="UNIT...", type=UnitOrQuadlet(is_local=True))
@click.option("--full", is_flag=True, help="Also remove a unit file that has no vendor version.")
@request_options
@pass_session
def revert(session: Session, units: tuple[str, ...], *, full: bool) -> None:
    """Revert units to their vendor versions on all nodes."""
    found, paths = propose(session, {}, ()), Paths.from_environment()
    require_administrator(found)
    index, store, names = scan(paths.root), found.state.files, list[str]()
    # With the pending names, a repeated command reports on the nodes that have not removed them yet.
    known = [
        *store.contents,
        *(name for node in found.state.nodes if node in store.nodes for name in store.on(node).pending),
    ]
    for unit in units:
        own, stems = path_of(paths, unit), index.find(unit).names
        local = [f"{stem}.d/{one.name}" for stem in stems for one in own.parent.glob(f"{stem}.d/*.conf")]
        present = [name for name in (*known, *sorted(local)) if stem_of(name) in stems]
        present += [unit] if own.is_file() and not own.is_symlink() else []
        if not present and not _files(index, unit, store.contents) and not full:
            raise NoSuchObjectError(f"no files found for '{unit}'")
        may_go = full or _vendor_file(index, unit) is not None
        names += [name for name in present if not name_problem(name) and ("/" in name or may_go)]
    files = dict.fromkeys(names)
    if not files:
        session.output.line("Nothing to do: there are no files to remove.")
        return
    _check_annotations(found, index, {path_of(paths, name) for name in files})
    distribution.distribute(session, files, list(files))


def _vendor_file(index: UnitIndex, name: str) -> Path | None:
    """Return the unit file that applies without the administrator's file of that name."""
    parts, local = split_name(name), Paths.from_environment().local_units / name
    names = [name, f"{parts.prefix}@.{parts.suffix}"] if parts.instance else [name]
    places = (directory / one for one in names for directory in index.directories)
    return next((path for path in places if path != local and path.is_file()), None)


def _check_annotations(found: Proposal, index: UnitIndex, removed: set[Path]) -> None:
    """Raise RefusedError if a running exclusive unit would lose its annotation, and with it its gate."""
    stored = {path_of(Paths.from_environment(), name): name for name in found.state.files.contents}
    absent = {stem_of(name) for path, name in stored.items() if path in removed and not path.exists()}
    for unit in (unit for unit, row in found.state.rows.items() if row.grants):
        # The name of a Quadlet file need not match that of its service.
        if any(is_quadlet(stem) or stem in dropin_stems(unit) for stem in absent):
            require_stopped(found, unit, is_certain=False)
        files = index.find(unit)
        fragment = files.fragment
        source = Path(load_unit(index, unit, Host()).value("Unit", "SourcePath"))
        if any(path == source or str(path.parent) == f"{source}.d" for path in removed):
            fragment = None  # the annotation may be in any of the Quadlet files
        elif fragment is not None and fragment in removed:
            fragment = _vendor_file(index, fragment.name)
        elif removed.isdisjoint(files.dropins):
            continue
        dropins = [path for path in files.dropins if path not in removed]
        if fragment is None or parse_unit(fragment, dropins, unit=unit).annotation is None:
            require_stopped(found, unit)
