# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shows output that does not fit the terminal in a pager. Source: systemctl(1), ENVIRONMENT.

click's pager does not serve here: it also pages short output, and lets a user of sudo start a shell as root.
"""

import contextlib
import io
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from typing import Final, TextIO

import click

LESS_OPTIONS: Final = "FRXK"
"""Those of systemd without S, which would cut off the last column with the reason, and without M."""
_ELEVATED: Final = ("SUDO_UID", "PKEXEC_UID", "DOAS_USER")
"""The variables which show that the user may be allowed to run only this command as root."""


class _Page(io.TextIOWrapper):
    """Collects output with the encoding and the colours that the terminal would get."""

    def __init__(self) -> None:
        self.data: Final = io.BytesIO()
        super().__init__(self.data, sys.stdout.encoding, "backslashreplace", write_through=True)

    def isatty(self) -> bool:
        return True


class _Messages(io.StringIO):
    """Stands for standard error. A message keeps its place in the output, and is not delayed before it."""

    def __init__(self, page: _Page, terminal: TextIO) -> None:
        super().__init__()
        self._page, self._terminal = page, terminal

    def isatty(self) -> bool:
        return True

    def write(self, text: str) -> int:
        return (self._page if self._page.data.tell() else self._terminal).write(text)


@contextlib.contextmanager
def paged() -> Iterator[None]:
    """Hold back what this block prints to standard output, which must be a terminal, and then show it."""
    page = _Page()
    messages = _Messages(page, sys.stderr) if sys.stderr.isatty() else sys.stderr
    try:
        with contextlib.redirect_stdout(page), contextlib.redirect_stderr(messages):
            yield
    finally:
        data = page.data.getvalue()
        if _fits(data) or not _run_pager(data):
            sys.stdout.buffer.write(data)
            sys.stdout.flush()


def _fits(data: bytes) -> bool:
    columns, rows = shutil.get_terminal_size()
    lines = click.unstyle(data.decode(errors="replace")).splitlines()
    return sum(max(len(line) - 1, 0) // columns + 1 for line in lines) < rows


def _run_pager(data: bytes) -> bool:
    """Return whether a pager has shown the data."""
    environment = os.environ | {"LESS": os.environ.get("SYSTEMD_LESS", LESS_OPTIONS)}
    command = os.environ.get("SYSTEMD_PAGER", os.environ.get("PAGER", "less"))
    if command in ("", "cat") or os.environ.get("TERM", "dumb") == "dumb":
        return False
    if any(name in os.environ for name in _ELEVATED):
        command, environment = "less", environment | {"LESS": LESS_OPTIONS, "LESSSECURE": "1"}
    if command == "less" and shutil.which(command) is None:
        return False
    # A file, because the write to a pipe would end this process if the user quits the pager early.
    with tempfile.TemporaryFile() as file:
        file.write(data)
        file.seek(0)
        handler = signal.signal(signal.SIGINT, lambda *_: None)  # Ctrl-C is meant for the pager
        try:
            status = subprocess.call(["/bin/sh", "-c", command], stdin=file, env=environment)
        finally:
            signal.signal(signal.SIGINT, handler)
    return status not in (126, 127)  # the shell could not run the command
