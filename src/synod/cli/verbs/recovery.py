# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl backup``, ``restore`` and ``recover``. The agent makes the checks; see agent/recovery/."""

import contextlib
import shutil
import sys
import tempfile
import time
from base64 import b64decode
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import click

from synod.api import methods
from synod.api.client import BAD_REPLY, BadReplyError, bad_reply
from synod.api.parameters import ConfirmationParams, RestoreParams
from synod.api.problems import require_member
from synod.api.replies import Consequences, NewGeneration, RestoreReply
from synod.base.errors import ConfigError, IndefiniteError, RefusedError, SynodError, UsageError
from synod.cli.common.options import Session, pass_session, request_options
from synod.cli.verbs.files import checks
from synod.cli.verbs.files.apply import require_gates_kept
from synod.cli.verbs.files.plan import propose
from synod.host.paths import Paths
from synod.net.files import write_file

RESTART_SEC: Final = 60.0
"""How long to wait until the agent works in the new generation."""
POLL_SEC: Final = 0.25

_yes_option = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")


@click.command()
@click.argument("file", type=click.Path(dir_okay=False, readable=False, path_type=Path))
@request_options
@pass_session
def backup(session: Session, file: Path) -> None:
    """Write the cluster's state to a file."""
    if not file.parent.is_dir() or file.is_symlink() or (file.exists() and not file.is_file()):
        raise UsageError(f"cannot write '{file}'; name a regular file in a directory that exists")
    data = session.query(methods.BACKUP)
    write_file(file, b64decode(data["backup"]))
    if not data["current"]:
        session.output.note("This node has no quorum, so the backup may lack the latest changes.")


@click.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@_yes_option
@request_options
@pass_session
def restore(session: Session, file: Path, yes: bool) -> None:
    """Return to the state of a backup, also after the loss of all nodes."""
    if not file.is_file():
        raise UsageError(f"'{file}' is not a regular file; name a file that 'synodctl backup' wrote")
    session.inquire(methods.STATUS)  # fails with the usual advice without an agent or without root
    # A backup is too large for a request, and the agent's sandbox hides /tmp and /home.
    with tempfile.NamedTemporaryFile(dir=Paths.from_environment().state, prefix="restore.") as copy:
        shutil.copyfile(file, copy.name)
        params = RestoreParams(path=copy.name, name=str(file))
        plan = _describe(session, session.check(methods.RESTORE, params))
        _confirm(yes=yes)
        # Check after the prompt, because a unit may start before the user answers.
        if "files" in plan and (files := plan["files"]):
            contents = {name: b64decode(text) for name, text in files.items()}
            _check_files(session, contents, is_limited=plan.get("is_within_limits", False))
        params["confirmed"] = True
        data = session.change(methods.RESTORE, params).data
    if "generation" in data:
        _wait_for_generation(session, data)
    elif "changes" not in data:
        raise bad_reply(methods.RESTORE.name, is_query=False)
    elif data["changes"]:
        session.output.note("The backup was restored.")


@click.command()
@click.option("--force", is_flag=True, help="Required, to give up all other nodes.")
@_yes_option
@request_options
@pass_session
def recover(session: Session, force: bool, yes: bool) -> None:
    """Continue with this node alone, after the majority of the voters is lost for good."""
    session.output.is_verbose = True
    _describe(session, session.check(methods.RECOVER, ConfirmationParams()))
    if not force:
        raise RefusedError("nothing was changed; when those machines are off, run: synodctl recover --force")
    _confirm(yes=yes)
    data = session.change(methods.RECOVER, ConfirmationParams(confirmed=True)).data
    if "generation" not in data:
        raise bad_reply(methods.RECOVER.name, is_query=False)
    _wait_for_generation(session, data)


def _describe(session: Session, reply: RestoreReply) -> Consequences:
    """Print what a request would do, given the reply to it without a confirmation."""
    if "lines" not in reply:
        raise BadReplyError(BAD_REPLY)
    for line in reply["lines"]:
        session.output.line(line)
    return reply


def _check_files(session: Session, contents: Mapping[str, bytes], *, is_limited: bool) -> None:
    """Raise RefusedError if the files of a backup would remove a running unit's gate, or ConfigError.

    The limits do not apply to the backup of a cluster that was above one, or it could never be restored.
    """
    with checks.copies(contents) as directory:
        try:
            with checks.unit_files([directory / name for name in contents]) as units:
                found = propose(session, contents, units)
                require_gates_kept(found)
                if is_limited:
                    found.require_within_limits()
        except ConfigError as error:
            raise ConfigError(str(error).replace(f"{directory}/", "the backup's ")) from None


def _confirm(*, yes: bool) -> None:
    if not (yes or (sys.stdin.isatty() and click.confirm("Continue?", err=True))):
        raise RefusedError("nothing was changed; to confirm the above, repeat this command with --yes")


def _wait_for_generation(session: Session, reply: NewGeneration) -> None:
    session.output.progress("Waiting for the agent to restart.")
    deadline = time.monotonic() + RESTART_SEC
    with session.output.waiting("the agent to restart"):
        while time.monotonic() < deadline:
            with contextlib.suppress(SynodError):
                data = require_member(session.inquire(methods.STATUS).data)
                if data["generation"] == reply["generation"] and data["quorate"]:
                    session.output.note(
                        "The cluster has a quorum again, with only this node. To add a former member, run "
                        "'synodctl leave --force' and 'synodctl join' on it."
                    )
                    for step in reply["steps"]:
                        session.output.note(step)
                    return
            time.sleep(POLL_SEC)
    raise IndefiniteError("the recovery is saved, but this node has no quorum yet; see: synodctl status")
