# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl apply``: installs unit files on this node in one step, unless the given plan is stale.

PID 1 rereads unit files only at a daemon-reload, so a single reload makes all new files take effect
together. If an earlier step fails, the old files are restored.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

import click

from synod.base.errors import RefusedError, StalePlanError, SynodError
from synod.cli.common.options import Session, json_option, pass_session, request_options
from synod.cli.verbs.files.plan import Proposal, propose
from synod.host.paths import Paths

_MODE = 0o644
_DIRECTORY_MODE = 0o755


@click.command()
@click.argument("files", nargs=-1, required=True, metavar="FILE...", type=click.Path(path_type=Path))
@click.option("--plan-id", metavar="ID", default=None, help="Refuse if the plan with this ID is stale.")
@request_options
@json_option
@pass_session
def apply(session: Session, files: tuple[Path, ...], plan_id: str | None) -> None:
    """Install unit files on this node and reload systemd."""
    found = propose(session, files)
    directory = Paths.from_environment().local_units
    new = {directory / path: data for path, data in found.files.items() if _read(directory / path) != data}
    if new and plan_id not in (None, found.plan_id):
        raise StalePlanError(
            "the plan is stale: the cluster or the files have changed since it was made; "
            "nothing was installed; make a new plan with: synodctl plan"
        )
    links = [path for path in new if path.is_symlink()]
    if links:
        raise RefusedError(f"'{links[0]}' is a symbolic link, perhaps of a masked unit; remove it first")
    if new:
        _install(session, new)
    differing = _differing(found)
    if session.output.is_json:
        names = [str(path) for path in new]
        session.output.data({"changed": bool(new), "files": names, "differing": differing})
        return
    for path in new:
        session.output.line(f"Installed {path}.")
    if not new:
        session.output.line("Nothing to do: the files are already installed.")
    for unit, nodes in differing.items():
        session.output.line(
            f"{unit} has a different annotation on {', '.join(nodes)}; install the files there as well, "
            f"or adopt this node's annotation with: synodctl adopt {unit} --from {found.here}"
        )


def _differing(found: Proposal) -> Mapping[str, Sequence[str]]:
    """Return, for each unit, the other nodes whose annotation differs from that in the files."""
    state = found.state
    nodes = {
        one.unit: [name for name, text in sorted(state.rows[one.unit].reports.items())
                   if name != found.here and not state.specs.is_same(text, one.spec)]
        for one in found.edits
        if one.spec is not None and one.unit in state.rows
    }  # fmt: skip
    return {unit: names for unit, names in nodes.items() if names}


def _install(session: Session, files: Mapping[Path, bytes]) -> None:
    """Replace the files and reload PID 1. Restore the old files if the reload definitely did not happen."""
    old = {path: _read(path) for path in files}
    try:
        for path, data in files.items():
            path.parent.mkdir(mode=_DIRECTORY_MODE, parents=True, exist_ok=True)
            _write(_beside(path), data)
        for path in files:
            _beside(path).replace(path)
        session.change("daemon-reload", {})
    except (OSError, SynodError) as error:
        if isinstance(error, OSError) or error.is_definite:
            for path, before in old.items():
                _restore(path, before)
        raise


def _restore(path: Path, data: bytes | None) -> None:
    _beside(path).unlink(missing_ok=True)
    if data is None:
        path.unlink(missing_ok=True)
    elif _read(path) != data:
        _write(_beside(path), data)
        _beside(path).replace(path)


def _beside(path: Path) -> Path:
    """Return a temporary name next to the file, which systemd ignores."""
    return path.with_name(f".{path.name}.new")


def _write(path: Path, data: bytes) -> None:
    with path.open("wb") as file:
        os.fchmod(file.fileno(), _MODE)
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def _read(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None
