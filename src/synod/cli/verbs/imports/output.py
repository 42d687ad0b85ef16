# SPDX-License-Identifier: LGPL-2.1-or-later
"""The output of ``synodctl import``: files, commands on standard output, and a report on standard error."""

import contextlib
import os
import tempfile
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError
from synod.cli.common.output import Output

_WITHHELD: Final = "# Not shown, because it may contain passwords. Use --to.\n"


def remark(file: Path | str, line: int, word: str, what: str, hint: str) -> str:
    """Format a line of the report. ``word`` is its kind, such as "dropped" or "changed"."""
    return f"{file}:{line}: {word}: {what}{f'; {hint}' if hint else ''}"


def deliver(
    output: Output,
    target: Path | None,
    *,
    files: Mapping[str, str],
    commands: Sequence[str],
    report: Sequence[str],
    data: Mapping[str, object],
    private: Collection[str] = (),
) -> None:
    """Write the files below ``target``, or print them if it is None; then print the commands and the report.

    ``files`` maps relative paths to texts. The paths in ``private`` get the mode 0600, and their texts are
    never printed. ``commands`` are already quoted for a shell. In JSON, ``data`` replaces the report.
    Raises SynodError or OSError if a file cannot be written; nothing has then been changed or printed.
    """
    if target is not None:
        _write_all(target, files, private)
    shown = {path: _WITHHELD if path in private else text for path, text in files.items()}
    if output.is_json:
        output.data({"files": shown, "commands": commands, **data})
        return
    for path, text in shown.items():
        if target is not None:
            output.note(f"Wrote {target / path}.")
            continue
        for line in (f"# /{path}", *text.splitlines()):
            output.line(line)
    for line in commands:
        output.line(line)
    for line in report:
        output.warning(line)


def _write_all(target: Path, files: Mapping[str, str], private: Collection[str]) -> None:
    """Write all files or none. No file is replaced, so removing the new files undoes everything."""
    with contextlib.ExitStack() as undo:
        drafts: dict[Path, Path] = {}
        for name, text in files.items():
            path, mode = target / name, 0o600 if name in private else 0o644
            if not os.path.lexists(path):
                drafts[path] = _write_draft(path, text, mode, undo)
            elif not path.is_file() or path.read_bytes() != text.encode():
                raise SynodError(f"{path} exists and differs; remove it, or give --to an empty directory")
            elif name in private and path.stat().st_mode & 0o077:
                raise SynodError(f"{path} may contain passwords, but other users have access; run chmod 600")
        for path, draft in drafts.items():
            undo.callback(path.unlink, missing_ok=True)
            draft.rename(path)
        undo.pop_all()


def _write_draft(path: Path, text: str, mode: int, undo: contextlib.ExitStack) -> Path:
    """Write a hidden file beside ``path``, which systemd ignores, and return its path."""
    try:
        for directory in reversed(path.parents):
            if not directory.exists():
                directory.mkdir(0o755)
                undo.callback(directory.rmdir)
        descriptor, name = tempfile.mkstemp(prefix=".import-", dir=path.parent)
        undo.callback(Path(name).unlink, missing_ok=True)
        with os.fdopen(descriptor, "wb") as file:
            os.fchmod(descriptor, mode)
            file.write(text.encode())
    except OSError as error:
        raise SynodError(f"{path}: {error.strerror}; no file was written") from None
    return Path(name)
