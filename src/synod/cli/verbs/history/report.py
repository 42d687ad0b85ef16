# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl report``: writes one archive with the history, and with the files of each node's report."""

import io
import os
import re
import socket
import sys
import tarfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

from synod.api import methods
from synod.api.access import NEEDS_ROOT
from synod.api.parameters import DiagnosticParams
from synod.base.errors import NotPermittedError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.usec import USEC_PER_MSEC, parse_span
from synod.cli.common.journals import fetch
from synod.cli.common.options import Session, pass_session, request_options, use_utc
from synod.cli.common.output import clean
from synod.cli.common.times import format_time, parse_period, parse_time, period_options
from synod.cli.verbs.history.listing import format_event, read_history
from synod.cli.verbs.history.node_report import collect, mask
from synod.host.paths import Paths

DEFAULT_PERIOD_USEC: Final = parse_span("1d")
NODES_AT_ONCE: Final = 8
FOLDER: Final = "synod-report"
_NODE_FILE: Final = re.compile(rf"{FOLDER}/[^/]+/(\w[\w.-]*)", re.ASCII)
"""Another node chooses only the last part of a name, so its files stay in its folder."""


@click.command()
@click.argument("file", metavar="[FILE]", required=False, type=click.Path(dir_okay=False, allow_dash=True))
@period_options
@click.option("--local", is_flag=True, help="Collect only on this node, which needs no agent.")
@request_options
@pass_session
def report(session: Session, file: str | None, since: str | None, until: str | None, local: bool) -> int:
    """Collect the history, journals and settings of all nodes in an archive, without secrets."""
    begin, end = parse_period(since, until)
    begin = begin or max((end or parse_time("now")) - DEFAULT_PERIOD_USEC, 0)
    use_utc()  # the files of nodes in different zones are read side by side
    paths, problems = Paths.from_environment(), list[str]()
    if os.geteuid() != 0 and paths.root == Path("/"):
        raise NotPermittedError(NEEDS_ROOT)
    file = file or time.strftime(f"{FOLDER}-%Y%m%dT%H%M%SZ.tar.gz", time.gmtime())
    with _new_archive(file) as archive:
        try:
            nodes = [] if local else session.query(methods.LIST_NODES)
        except SynodError as error:
            nodes = []
            problems.append(f"The report has only this node: {error}")
        if nodes:
            names = [node["name"] for node in nodes if node["state"] != "left"]
            problems += _add_history(session, archive, begin, end)
            problems += _add_nodes(session, archive, names, begin, end)
        else:
            for name, text in collect(paths, begin, end).items():
                _add(archive, f"{socket.gethostname().partition('.')[0]}/{name}", text)
        period = f"From {format_time(begin)} to {format_time(end or parse_time('now'))}."
        _add(archive, "summary.txt", "".join(f"{line}\n" for line in (period, *problems)))
    for problem in problems:
        session.output.warning(problem)
    if file != "-":
        session.output.note(f"Wrote {file}. Read it before you pass it on: it names hosts, users and units.")
    return ExitStatus.FAILURE if problems else ExitStatus.SUCCESS


def _add_history(session: Session, archive: tarfile.TarFile, since: int, until: int) -> list[str]:
    try:
        data = read_history(session, "", since, until)
    except SynodError as error:
        return [f"The history is missing: {error}"]
    lines = [*map(format_event, data["events"]), *data["warnings"]]
    _add(archive, "history.txt", mask("".join(f"{clean(line)}\n" for line in lines)))
    return []


def _add_nodes(
    session: Session, archive: tarfile.TarFile, nodes: list[str], since: int, until: int
) -> list[str]:
    problems = []
    with ThreadPoolExecutor(NODES_AT_ONCE) as pool:
        for first in range(0, len(nodes), NODES_AT_ONCE):  # in groups, which bounds the memory
            group = nodes[first : first + NODES_AT_ONCE]
            session.output.progress(f"Collecting on {', '.join(group)}.")
            futures = [
                pool.submit(
                    fetch, session, methods.REPORT, DiagnosticParams(node=one, since=since, until=until)
                )
                for one in group
            ]
            for node, future in zip(group, futures, strict=True):
                try:
                    problems += _add_node(archive, node, *future.result())
                except (SynodError, tarfile.ReadError) as error:
                    problems.append(
                        f"{node} is missing: {error}; on that node, try: synodctl report --local"
                    )
    return problems


def _add_node(
    archive: tarfile.TarFile, node: str, data: bytes, offset_usec: int, error_usec: int
) -> list[str]:
    problems = []
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as theirs:
        for member in theirs:
            name = _NODE_FILE.fullmatch(member.name)
            if (
                name
                and member.isfile()
                and not member.issparse()
                and (content := theirs.extractfile(member))
            ):
                _add(archive, f"{node}/{name[1]}", content.read().decode(errors="replace"))
                if name[1] == "errors.txt":
                    problems.append(
                        f"Some files of {node} are missing; see {node}/errors.txt in the archive."
                    )
    offset = f"{offset_usec / USEC_PER_MSEC:+.0f} ms (within {error_usec / USEC_PER_MSEC:.0f} ms)"
    _add(archive, f"{node}/clock.txt", f"Offset from the clock of the collecting node: {offset}\n")
    return problems


@contextmanager
def _new_archive(file: str) -> Iterator[tarfile.TarFile]:
    """Open a new file that only its owner can read, or standard output. An incomplete file is removed."""
    if file == "-":
        if sys.stdout.isatty():
            raise UsageError("standard output is a terminal; redirect it, or name a file")
        with tarfile.open(fileobj=sys.stdout.buffer, mode="w|gz") as archive:
            yield archive
        return
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise UsageError(f"'{file}' exists; remove it, or name another file") from None
    try:
        with os.fdopen(descriptor, "wb") as stream, tarfile.open(fileobj=stream, mode="w|gz") as archive:
            yield archive
    except BaseException:
        Path(file).unlink()
        raise


def _add(archive: tarfile.TarFile, name: str, text: str) -> None:
    data, member = text.encode(errors="replace"), tarfile.TarInfo(f"{FOLDER}/{name}")
    member.size, member.mtime = len(data), int(time.time())
    archive.addfile(member, io.BytesIO(data))
