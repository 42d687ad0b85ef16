# SPDX-License-Identifier: LGPL-2.1-or-later
"""The files that ``synodctl report`` collects on one node. It works without the agent too.

Secrets stay out because each source is known to have none: no key, no log file and no fence device is read,
and only listed settings of a unit keep their values. In addition, mask() is applied to all text.
"""

import json
import platform
import re
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final

from synod import __version__
from synod.api import methods
from synod.api.methods import Method
from synod.api.parameters import NoParams
from synod.base.errors import SynodError
from synod.cli.common.client import query
from synod.cli.common.output import clean
from synod.cli.common.times import format_time
from synod.config.dropins import scan
from synod.config.settings import settings_files
from synod.early import unit_syntax
from synod.host.journal_reader import ENTRIES_MAX, read_entries, run_at_low_priority
from synod.host.paths import Paths

OMITTED: Final = "(omitted)"
PROGRAM_SEC: Final = 10.0
_QUERIES: Final[tuple[Method[NoParams, Any], ...]] = (
    methods.STATUS,
    methods.LIST_NODES,
    methods.LIST_UNITS,
    methods.LIST_TICKETS,
    methods.LIST_SITES,
    methods.QUORUM,
    methods.BOUNDS,
)
_PROGRAMS: Final = {
    "systemd-version.txt": ("systemctl", "--version"),
    "jobs.txt": ("systemctl", "list-jobs"),
    "boots.txt": ("journalctl", "--quiet", "--list-boots"),
    "addresses.txt": ("ip", "address"),
}
_PUBLIC_SECTIONS: Final = (
    "Unit",
    "Install",
    "Timer",
    "X-Synod",
    "Cluster",
    "Log",
    "Etcd",
    "Agent",
    "Defaults",
)
_PRIVATE_KEYS: Final = re.compile(r"HealthCheck|X-.*|(Condition|Assert)(Environment|KernelCommandLine)")
_PUBLIC_KEYS: Final = re.compile(
    r"\w+Sec|Type|Restart|RemainAfterExit|Kill\w+|Agent|Promotable|Notify|Where"
)
_SECRETS: Final = re.compile(
    r"""(?<=://)[^/\s@"]+(?=@)"""  # the user and password of a URL
    r"|(?<=HealthCheck=).+"  # an error about this key quotes the command
    r"""|(?:(?<=password=)|(?<=passwd=)|(?<=secret=)|(?<=token=))[^\s"\\]+"""
    r"""|(?<=\.)[a-z2-7]{26}(?=\.[0-9a-f]{32})""",  # the secret of a join token
    re.IGNORECASE,
)


def collect(paths: Paths, since: int, until: int) -> dict[str, str]:
    """Return the text of each file by its name. ``errors.txt`` says which files are missing, and why."""
    units = annotated_units(paths.root)
    sources: dict[str, Callable[[], str]] = {
        "journal.txt": lambda: "".join(_journal_lines(read_entries(since, until, list(units)))),
        "versions.txt": _versions,
        "synod.conf.txt": lambda: "".join(public_settings(Path(one)) for one in settings_files(paths.root)),
        "units.txt": lambda: "".join(f"## {name}\n{text}\n" for name, text in units.items()),
        **{f"{method.name}.json": partial(_query, method) for method in _QUERIES},
        **{name: partial(_output, argv) for name, argv in _PROGRAMS.items()},
    }
    files, errors = {}, ""
    with ThreadPoolExecutor(len(sources)) as pool:  # a hung agent or PID 1 then costs a single timeout
        for name, future in [(name, pool.submit(source)) for name, source in sources.items()]:
            try:
                files[name] = future.result() if name.endswith(".json") else mask(future.result())
            except (SynodError, OSError) as error:
                errors += f"{name}: {error}\n"
    return files | ({"errors.txt": mask(errors)} if errors else {})


def mask(text: str) -> str:
    """Replace what looks like a password or a token."""
    return _SECRETS.sub(OMITTED, text)


def public_settings(path: Path) -> str:
    """Return a unit file or synod.conf without comments, and without the values that may be secret."""
    try:
        parsed = unit_syntax.parse(path.read_bytes() if path.is_file() else b"", str(path))
    except OSError as error:
        return f"# {path}: {error.strerror}\n"
    lines = {0: f"# {path}"} | {header.line: f"[{header.name}]" for header in parsed.headers}
    for one in parsed.assignments:
        is_public = one.section in _PUBLIC_SECTIONS and not _PRIVATE_KEYS.fullmatch(one.key)
        value = one.value if is_public or _PUBLIC_KEYS.fullmatch(one.key) or not one.value else OMITTED
        lines[one.line] = f"{one.key}={value}" if one.key.isalnum() else OMITTED
    return "".join(f"{line}\n" for _, line in sorted(lines.items()))


def annotated_units(root: Path) -> dict[str, str]:
    """Return the public_settings() of all files of each unit that has an [X-Synod] section."""
    index, found = scan(root), {}
    for name in index.unit_names():
        files = index.find(name)
        text = "".join(
            public_settings(path) for path in (files.fragment, *files.dropins) if path is not None
        )
        if "\n[X-Synod]\n" in text:
            found[name] = text
    return found


def _journal_lines(entries: bytes) -> Iterator[str]:
    yield f"-- At most the last {ENTRIES_MAX} entries of the period.\n"
    for entry in map(json.loads, entries.splitlines()):
        program = f"{entry.get('SYSLOG_IDENTIFIER', '')}[{entry.get('_PID', '')}]"
        time = format_time(int(entry["__REALTIME_TIMESTAMP"]))
        yield clean(f"{time} {program}: {entry.get('MESSAGE')}") + "\n"


def _versions() -> str:
    system = platform.freedesktop_os_release()["PRETTY_NAME"]
    return f"Synod {__version__}\nPython {platform.python_version()}\nLinux {platform.release()}\n{system}\n"


def _query(method: Method[NoParams, Any]) -> str:
    return json.dumps(_masked(query(method, NoParams())), indent=1) + "\n"


def _masked(value: object) -> object:
    if isinstance(value, dict):
        return {key: _masked(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_masked, value))
    return mask(value) if isinstance(value, str) else value


def _output(argv: tuple[str, ...]) -> str:
    return run_at_low_priority(argv, PROGRAM_SEC).decode(errors="replace")
