# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl lock``, which is flock(1) for the cluster, and ``list-locks``."""

import asyncio
import ctypes
import os
import select
import signal
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from synod.api import methods
from synod.base.errors import IndefiniteError, SynodError, UsageError
from synod.base.usec import USEC_PER_SEC
from synod.cli.common.names import Span
from synod.cli.common.options import Session, data_options, pass_session, request_options
from synod.cli.common.output import error as print_error
from synod.cli.common.progress import FIRST_SEC, REPEAT_SEC
from synod.cli.common.unprivileged import password_agent
from synod.client import Client, Lock
from synod.client.cluster import MANAGER
from synod.client.errors import LockBusyError
from synod.client.locks import INTERFACE, acquire_for_process
from synod.early.lock_holders import members, signal_members
from synod.early.system_calls import pidfd_open
from synod.host import lock_groups
from synod.loop.tasks import spawn
from synod.model.locks import name_problem

COLUMNS: Final = ("LOCK", "STATE", "MODE", "KIND", "NODE", "UID", "PID", "TOKEN", "VALUE")
_PR_SET_PDEATHSIG: Final = 1


@click.command(context_settings={"allow_interspersed_args": False})
@click.option("-s/-x", "--shared/--exclusive", help="Share the lock with other shared holders, or not.")
@click.option("-n", "--nonblock", is_flag=True, help="Fail if the lock is not free.")
@click.option("-w", "--wait", metavar="SPAN", help="Fail if the lock is not granted within this time.")
@click.option(
    "-E",
    "--conflict-exit-code",
    type=click.IntRange(0, 255),
    default=1,
    metavar="NUMBER",
    help="The exit status for -n and -w, instead of 1.",
)
@click.option("-o", "--close", is_flag=True, help="Do not pass the lock's descriptor to the command.")
@click.option("-F", "--no-fork", is_flag=True, help="Replace synodctl with the command.")
@click.option("--advisory", is_flag=True, help="Never kill the command; rely on $SYNOD_LOCK_TOKEN.")
@click.argument("name")
@click.argument("command", nargs=-1, metavar="COMMAND...")
@request_options
@pass_session
def lock(
    session: Session,
    *,
    name: str,
    command: tuple[str, ...],
    shared: bool,
    nonblock: bool,
    wait: str | None,
    conflict_exit_code: int,
    close: bool,
    no_fork: bool,
    advisory: bool,
) -> int:
    """Run a command while holding a lock of the whole cluster.

    Options come before NAME. COMMAND may follow "--", or be "-c" and a line for the shell.
    """
    argv = _argv(command)
    if problem := name_problem(name):
        raise UsageError(problem)
    if close and no_fork:
        raise click.UsageError(
            "with both --close and --no-fork, no process would hold the lock's descriptor"
        )
    usec = 0 if nonblock or wait == "0" else Span()(wait) or session.timeout_usec
    may_ask = session.may_ask_password and os.isatty(0)

    async def acquire() -> Lock:
        async with Client(is_interactive=may_ask) as client:
            seconds = None if usec is None else usec / USEC_PER_SEC
            explaining = spawn(_explain(client, name, session.output.explain_wait))
            try:
                if advisory:
                    return await client.lock(name, is_shared=shared, is_advisory=True, timeout_sec=seconds)
                return await acquire_for_process(client.call, name, is_shared=shared, timeout_sec=seconds)
            finally:
                explaining.cancel()

    try:
        with password_agent(is_wanted=may_ask), session.output.waiting(f"the lock '{name}'"):
            held = asyncio.run(acquire())
    except LockBusyError as error:
        session.output.progress(str(error))  # cron would send a mail for every conflict
        return conflict_exit_code
    with held:
        os.environ["SYNOD_LOCK_TOKEN"] = str(held.token)
        os.environ["SYNOD_LOCK_FD"] = "" if close else str(held.fileno())
        os.set_inheritable(held.fileno(), not close)
        try:
            if no_fork:
                os.execvp(argv[0], argv)  # noqa: S606 (no shell is wanted)
            child = _spawn(argv, is_advisory=advisory)
        except OSError as error:
            print_error(f"cannot run '{argv[0]}': {error.strerror}")
            return os.EX_UNAVAILABLE
        group = None if advisory else _own_group()
        status = _supervise(child, held, is_advisory=advisory, group=group)
        if group is not None and (left := sorted(members(group) - {os.getpid()})):
            session.output.progress(
                f"The lock '{name}' stays held: the command has left PID {left[0]} behind."
            )
        return status


def _own_group() -> str | None:
    """Return the directory of the lock's control group; None if a sandbox hides it."""
    with suppress(OSError):
        if (group := Path(lock_groups.group_of(os.getpid()))).name.startswith(lock_groups.PREFIX):
            return str(group)
    return None


async def _explain(client: Client, name: str, tell: Callable[[str], None]) -> None:
    """Look up the reason for the wait shortly before each "Still waiting"."""
    await asyncio.sleep(FIRST_SEC - 1)
    while True:
        tell(await wait_reason(client, name))
        await asyncio.sleep(REPEAT_SEC)


async def wait_reason(client: Client, name: str) -> str:
    """Name a holder of a lock, preferably one whose node cannot release it; "" if none is known."""
    try:
        (claims,) = await client.call(INTERFACE, "ListLocks")
        (nodes,) = await client.call(MANAGER, "ListNodes")
    except SynodError:  # the request outlives the agent and the bus service
        return ""
    holders = {node: pid for held, node, _, _, token, _, pid, _ in claims if held == name and token}
    for node, state, *_ in nodes:
        if node in holders and state not in ("online", "drained"):
            return f"it is held on '{node}', whose state is {state}; see: synodctl status"
    return next((f"PID {pid} on '{node}' holds it" for node, pid in holders.items()), "")


def _argv(command: tuple[str, ...]) -> list[str]:
    match command:
        case ("-c" | "--command", line):
            return [os.environ.get("SHELL") or "/bin/sh", "-c", line]
        case ("--", program, *rest) | (program, *rest) if program and not program.startswith("-"):
            return [program, *rest]
    raise click.UsageError("expected a command after NAME; options come before NAME")


def _spawn(argv: list[str], *, is_advisory: bool) -> subprocess.Popen[bytes]:
    """Start the command so that it is killed with synodctl, even if it closes the descriptor."""
    prctl, parent = ctypes.CDLL(None).prctl, os.getpid()

    def end_with_parent() -> None:
        if prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL)) or os.getppid() != parent:
            os._exit(os.EX_OSERR)

    return subprocess.Popen(argv, close_fds=False, preexec_fn=None if is_advisory else end_with_parent)


def _send(child: subprocess.Popen[bytes], number: int) -> None:
    with suppress(PermissionError):  # it has changed its user, and synodctl must keep the lock for it
        child.send_signal(number)


def _supervise(
    child: subprocess.Popen[bytes], held: Lock, *, is_advisory: bool, group: str | None = None
) -> int:
    """Wait for the command, and return its status as a shell does. Raises IndefiniteError after a loss."""
    exited = pidfd_open(child.pid)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: _send(child, received))
    for number in (signal.SIGINT, signal.SIGQUIT):  # the terminal sends these to the command too
        signal.signal(number, signal.SIG_IGN)
    # If both are ready, the loss may have come first.
    is_lost = held.fileno() in select.select([exited, held.fileno()], [], [])[0]
    if is_lost and not is_advisory:
        _send(child, signal.SIGTERM)
    elif is_lost and child.poll() is None:
        with suppress(OSError):  # a closed standard error must not end the wait for the command
            print_error(f"the advisory lock '{held.name}' is lost; the command continues without it")
    status = child.wait()
    if is_lost:
        if group is not None:  # only now, so that the command can end its children in its own way
            signal_members(group, signal.SIGTERM)
        raise IndefiniteError(f"the lock '{held.name}' was lost during the command; see: synodctl status")
    return status if status >= 0 else 128 - status


@click.command("list-locks")
@request_options
@data_options
@pass_session
def list_locks(session: Session) -> None:
    """List the holders of locks, and the requests that wait."""
    data = session.query(methods.LIST_LOCKS)
    if session.output.is_json:
        session.output.data(data)
        return
    session.output.table(
        COLUMNS,
        [
            (
                row["name"],
                "held" if row["token"] else "waiting",
                "shared" if row["shared"] else "exclusive",
                "advisory" if row["advisory"] else "enforced",
                row["node"],
                row["uid"],
                row["pid"],
                row["token"] or None,
                row["value"],
            )
            for row in data
        ],
        "request",
    )
    states = {row["node"]: row["node_state"] for row in data if row["token"]}
    for node, state in states.items():
        if state in ("lost", "unmanaged"):
            session.output.note(f"'{node}' is {state} and cannot release its locks; see: synodctl status")
