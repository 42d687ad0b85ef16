# SPDX-License-Identifier: LGPL-2.1-or-later
"""``--watch``: repeats a query, and prints its output whenever that changes."""

import contextlib
import io
import sys
import time
from collections.abc import Callable
from typing import Final, NoReturn

import click

from synod.api.dates import format_date
from synod.api.problems import Problem, as_data
from synod.base.errors import NoAgentError, TimedOutError
from synod.base.health import Health
from synod.cli.common.output import Output

INTERVAL_SEC: Final = 1.0
"""Short enough to follow a failover. Each query makes the agent check every unit."""


class _Frame(io.StringIO):
    """Collects output with the colours that standard output would get."""

    def __init__(self) -> None:
        super().__init__()
        self._is_terminal = sys.stdout.isatty()

    def isatty(self) -> bool:
        return self._is_terminal


def watch(output: Output, show: Callable[[], object]) -> NoReturn:
    """Call ``show`` until an interrupt or an error. An unreachable agent does not end the loop."""
    last = ""
    is_screen = sys.stdout.isatty() and not output.is_json
    while True:
        text = _fitted(_capture(output, show)) if is_screen else _capture(output, show)
        if text != last:
            if is_screen:
                click.clear()
            if not output.is_json:
                output.line(f"-- {format_date(time.time_ns() // 1000)} --")
            sys.stdout.write(text)
            sys.stdout.flush()
            last = text
        time.sleep(INTERVAL_SEC)


def _capture(output: Output, show: Callable[[], object]) -> str:
    with contextlib.redirect_stdout(_Frame()) as frame:
        try:
            show()
        except (NoAgentError, TimedOutError) as error:
            problem = Problem(Health.CRITICAL, str(error))
            if output.is_json:
                output.data(as_data([problem]))
            else:
                output.line(problem.line, like=problem.health.word)
    return frame.getvalue()


def _fitted(text: str) -> str:
    """Drop the lines that would scroll the problems off the top of the terminal."""
    import shutil  # it loads three libraries for compression, which a plain status would wait for

    columns, rows = shutil.get_terminal_size()
    rows -= 3  # for the time, the ellipsis and the cursor
    lines = text.splitlines(keepends=True)
    for count, line in enumerate(lines):
        rows -= len(click.unstyle(line)) // (columns + 1) + 1
        if rows < 0:
            return "".join([*lines[:count], "...\n"])
    return text
