# SPDX-License-Identifier: LGPL-2.1-or-later
"""Formats and prints the output of synodctl: tables, properties, JSON and colours.

Data goes to standard output, and messages go to standard error. Control characters are escaped, because much
of the text comes from other programs.
"""

import contextlib
import json
import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, TextIO

import click

from synod.cli.common.progress import Progress

JSON_MODES: Final = ("short", "pretty", "off")
NOTHING: Final = "-"
"""Printed for an empty cell, so that scripts can split a table into columns."""

_COLOURS: Final = {
    **dict.fromkeys(("active", "online", "started", "ok"), "green"),
    **dict.fromkeys(("failed", "lost", "fenced", "error", "surplus", "critical"), "red"),
    **dict.fromkeys(
        (
            "suspect",
            "leaving",
            "unattended",
            "unresponsive",
            "drained",
            "activating",
            "deactivating",
            "auto-restart",
            "warning",
            "unknown",
            "unreachable",
        ),
        "yellow",
    ),
}
_SWITCHED_OFF: Final = ("0", "no", "n", "false", "f", "off")


@dataclass(slots=True, kw_only=True)
class Output:
    """The output options of this invocation, and the methods that print according to them."""

    json_mode: str = "off"
    has_legend: bool = True
    is_quiet: bool = False
    is_verbose: bool = False
    _progress: Progress = field(default_factory=Progress)

    @property
    def is_json(self) -> bool:
        """Whether data is printed as JSON."""
        return self.json_mode != "off"

    def data(self, value: object) -> None:
        """Print a value as JSON: on one line, or indented."""
        _write(json.dumps(value, indent="\t" if self.json_mode == "pretty" else None))

    def line(self, text: str, *, like: str = "") -> None:
        """Print one line of data, in the colour of the state ``like``."""
        _write(_styled(clean(text), like) if like and wants_colours(sys.stdout) else clean(text))

    def table(self, header: Sequence[str], rows: Iterable[Sequence[object]], noun: str) -> None:
        """Print aligned columns. The legend is a header, and a row count unless ``noun`` is empty."""
        from tabulate import simple_separated_format, tabulate  # most verbs print no table

        lines = [[cell(value) for value in row] for row in rows]
        if wants_colours(sys.stdout):
            header = [click.style(title, bold=True) for title in header]
            lines = [[_coloured(value) for value in line] for line in lines]
        # Pass the header as a row: tabulate would widen each column of a real header by two spaces.
        shown = [list(header), *lines] if self.has_legend else lines
        if shown:
            _write(tabulate(shown, tablefmt=simple_separated_format(" "), disable_numparse=True))
        if self.has_legend and noun:
            plural = noun if len(lines) == 1 else f"{noun}s"
            _write(f"\n{len(lines)} {plural} listed.")

    def fields(self, pairs: Iterable[tuple[str, object]]) -> None:
        """Print labels and values, labels right-aligned as in systemctl status."""
        shown = [(label, cell(value)) for label, value in pairs]
        width = max((len(label) for label, _ in shown), default=0)
        has_colours = wants_colours(sys.stdout)
        for label, value in shown:
            _write(f"{label:>{width}}: {_coloured(value) if has_colours else value}")

    def properties(self, value: Mapping[str, object]) -> None:
        """Print ``Key=value`` lines as systemctl show does; nested values as JSON."""
        for key, item in value.items():
            is_nested = isinstance(item, dict) or (
                isinstance(item, list) and any(isinstance(part, dict | list) for part in item)
            )
            text = json.dumps(item) if is_nested else cell(item) if item not in (None, [], "") else ""
            _write(f"{clean(key)}={text}")

    def note(self, text: str) -> None:
        """Print a message for the user on standard error, unless --quiet was given."""
        if text and not self.is_quiet:
            _write(clean(text), sys.stderr)

    def warning(self, text: str) -> None:
        """Print a message on standard error, even with --quiet."""
        _write(clean(text), sys.stderr)

    def waiting(self, subject: str) -> contextlib.AbstractContextManager[None]:
        """Return a context that prints "Still waiting for SUBJECT" and the last progress at intervals."""
        return self._progress.waiting(subject, self.note)

    def explain_wait(self, text: str) -> None:
        """Set the reason in the next "Still waiting", without printing it now."""
        self._progress.reason = text

    def progress(self, text: str) -> None:
        """Print a progress message, if standard error is a terminal or verbose output is on."""
        self._progress.reason = text
        if self.is_verbose or sys.stderr.isatty():
            self.note(text)


def error(text: str, program: str = "synodctl") -> None:
    """Print an error message as a single line on standard error."""
    _write(f"{program}: {clean(text)}", sys.stderr)


def finish() -> bool:
    """Flush standard output, and return whether that succeeded.

    After a failure the buffered data is discarded. Otherwise the interpreter would report the error again
    when it exits.
    """
    try:
        sys.stdout.flush()
    except OSError:
        with open(os.devnull, "wb") as nowhere:  # noqa: PTH123  a device, not a path of ours
            os.dup2(nowhere.fileno(), sys.stdout.fileno())
        return False
    return True


def cell(value: object) -> str:
    """Format a value from the agent's reply as a table cell."""
    if value is None or value == "" or value == []:
        return NOTHING
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return " ".join(cell(item) for item in value)
    return clean(value if isinstance(value, str) else str(value))


def clean(text: str) -> str:
    """Return the text on one line, with unprintable characters escaped so that a terminal ignores them."""
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() else " " if character in "\n\t" else f"\\x{ord(character):02x}"
        for character in text
    )


def wants_colours(stream: TextIO) -> bool:
    """Return whether to use colours. As in systemd, SYSTEMD_COLORS overrides NO_COLOR and the terminal."""
    setting = os.environ.get("SYSTEMD_COLORS")
    if setting is not None:
        return setting.lower() not in _SWITCHED_OFF
    return not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb" and stream.isatty()


def _write(line: str, stream: TextIO | None = None) -> None:
    if stream is not None:  # keep the order of the lines if both streams go to the same pipe
        with contextlib.suppress(OSError):  # finish() reports the failure
            sys.stdout.flush()
    (stream or sys.stdout).write(f"{line}\n")


def _coloured(text: str) -> str:
    """Colour a cell that is a state, or a list such as ``node1:failed,node2:active``."""
    return ",".join(_styled(item, item.rpartition(":")[2]) for item in text.split(","))


def _styled(text: str, state: str) -> str:
    colour = _COLOURS.get(state)
    return click.style(text, fg=colour, bold=True if colour == "red" else None) if colour else text
