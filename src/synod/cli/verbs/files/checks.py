# SPDX-License-Identifier: LGPL-2.1-or-later
"""Reads and checks the files that ``synodctl plan`` and ``apply`` are given, before anything is installed.

Only Quadlet knows the service that a Quadlet file becomes, and only systemd knows whether it can load a
unit. Both run on copies of the files in a temporary directory.
"""

import os
import re
import shlex
import subprocess
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from synod.api import methods
from synod.api.parameters import NoParams
from synod.base.errors import ConfigError, RefusedError, SynodError, UsageError
from synod.base.ids import is_unit_name
from synod.cli.common.client import query
from synod.config.edits import subject
from synod.config.finding import Severity
from synod.config.secrets import SAFE_WAY, private_part, require_no_password
from synod.config.settings import is_settings_file
from synod.config.verify import limits, linter
from synod.config.verify.view import SAMPLE_INSTANCE
from synod.early import unit_syntax
from synod.early.unit_names import is_prefix_name
from synod.early.unit_search import SEARCH_PATH
from synod.host.paths import Paths
from synod.model.files.names import SITE_VARIABLES, is_quadlet, name_problem, stem_of
from synod.ocf.metadata import MetadataCheck

QUADLET: Final = "usr/lib/systemd/system-generators/podman-system-generator"
PROGRAM_SEC: Final = 90
"""How long Quadlet or systemd-analyze may take: as long as systemd allows its generators."""


def name_of(path: Path) -> str:
    """Return the name under which a file is installed: ``UNIT`` or ``UNIT.d/NAME.conf``."""
    return f"{path.absolute().parent.name}/{path.name}" if path.suffix == ".conf" else path.name


def expand(given: Sequence[Path]) -> list[Path]:
    """Replace each directory by the unit files and drop-ins in it. Raises UsageError if it has none."""
    files = []
    for path in given:
        if not path.is_dir():
            files.append(path)
            continue
        inside = sorted(one for one in (*path.iterdir(), *path.glob("*.d/*.conf")) if one.is_file())
        # A file of Synod's own units is kept, so that read() refuses it with the reason.
        stems = {one: stem_of(name_of(one)) for one in inside}
        found = [one for one, stem in stems.items() if is_unit_name(stem) or not name_problem(name_of(one))]
        if not found:
            raise UsageError(f"'{path}' has neither a unit file nor a drop-in UNIT.d/NAME.conf")
        files += found
    return files


def read(files: Sequence[Path]) -> dict[str, bytes]:
    """Return the contents by name.

    Raises UsageError for a missing file, or a bad or ambiguous name, and RefusedError for a password.
    """
    contents: dict[str, bytes] = {}
    for path in files:
        if not path.is_file():
            raise UsageError(f"'{path}' is not a file")
        if is_settings_file(path):
            raise UsageError(
                f"'{path}' has settings of the agent, which are not distributed; on one node at a time, "
                "copy it to /etc/synod as described in synod.conf(5), and restart synod.service"
            )
        if problem := name_problem(name := name_of(path)):
            raise UsageError(problem)
        with path.open("rb") as file:
            data = file.read(unit_syntax.FILE_BYTES_MAX + 1)
        require_no_password(data, str(path))
        if contents.setdefault(name, data) != data:
            raise UsageError(f"two different files would be installed as '{name}'; give only one")
    return contents


def require_public(path: Path) -> None:
    """Raise RefusedError for a private file, because all users can read an installed copy.

    To keep the mode would not do: systemd and the cluster show many settings to all users, and the log of
    every member has the distributed files.
    """
    if (part := private_part(path)) is not None:
        raise RefusedError(
            f"'{part}' is private, but all users could read the installed file; nothing was installed; "
            f"{SAFE_WAY}; if there is none, run: chmod o+rX {shlex.quote(str(part))}"
        )


@contextmanager
def unit_files(files: Sequence[Path], paths: Paths | None = None) -> Iterator[list[Path]]:
    """Yield the units' files, with the service in place of each Quadlet file. Raises ConfigError."""
    paths = paths or Paths.from_environment()
    files = [path for path in files if path.name != SITE_VARIABLES]
    quadlets = [path for path in files if is_quadlet(name_of(path))]
    if not quadlets:
        yield list(files)
        return
    if not (paths.root / QUADLET).exists():
        raise ConfigError(f"{quadlets[0]}: cannot check a Quadlet file here; install Podman 4.4 or later")
    with copies(read(quadlets)) as sources, copies({}) as output:
        places = (sources, paths.quadlets, paths.root / "usr/share/containers/systemd")
        said = _run([str(paths.root / QUADLET), "-no-kmsg-log", str(output)], "QUADLET_UNIT_DIRS", places)
        services = {_source_of(one): one for one in sorted(output.glob("*.service")) if one.is_file()}
        given = {stem_of(name_of(path)): path for path in quadlets}
        for stem, path in given.items():
            errors = [line.partition(": ")[2] for line in said if "error" in line and stem in line]
            if errors or stem not in services:
                reasons = errors or [line.partition(": ")[2] for line in said if stem in line]
                raise ConfigError(f"{path}: {reasons[-1] if reasons else f'Quadlet finds no {stem}'}")
        try:
            yield [*(services[stem] for stem in given), *(path for path in files if path not in quadlets)]
        except ConfigError as error:
            text = str(error)
            for stem, path in given.items():  # the lines of the generated file mean nothing to the user
                text = str(path).join(re.split(rf"{re.escape(str(services[stem]))}(?::\d+)?", text))
            raise ConfigError(text) from None


def _source_of(service: Path) -> str:
    lines = unit_syntax.parse(service.read_bytes(), str(service)).assignments
    return next((Path(line.value).name for line in lines if line.key == "SourcePath"), "")


def lint(
    files: Sequence[Path], paths: Paths | None = None, cluster: Callable[[], limits.Graph] = dict
) -> list[str]:
    """Return the warnings of ``synodctl verify`` for unit files. Raises ConfigError with the first error.

    An address that no node could add, and units that would wait for each other, are errors in these files
    too. In an installed file they remain warnings, because the cause may pass. ``cluster`` is for
    linter.verify().
    """
    for path in files:
        if not path.stat().st_size and path.suffix != ".conf":
            raise ConfigError(f"{path}: an empty file would mask the unit; nothing was installed")
        for problem in unit_syntax.parse(path.read_bytes(), str(path)).problems:
            raise ConfigError(f"{path}:{problem.line}: {problem.message}; nothing was installed")
    here = Paths.from_environment()  # ``paths`` may have only a copy of the unit directories
    root, check = (paths or here).root, MetadataCheck(here)
    findings = linter.verify(
        root, files, extra_check=check, programs=here.root, networks=cache(_networks), cluster=cluster
    )
    given = {str(path.absolute()) for path in files}
    for found in findings:
        if found.code in ("unknown-network", "wait-cycle") and found.file in given:
            raise ConfigError(f"{replace(found, severity=Severity.ERROR)}; nothing was installed")
        if found.severity is Severity.ERROR:
            raise ConfigError(f"{found}; nothing was installed")
    return [str(found) for found in findings if found.severity is Severity.WARNING]


def _networks() -> Mapping[str, Sequence[str] | None]:
    """Return the networks of the nodes, or no nodes if the agent cannot tell."""
    try:
        return query(methods.NETWORKS, NoParams()) or {}
    except SynodError:
        return {}


def unknown_nodes(files: Sequence[Path], members: Collection[str]) -> list[str]:
    """Return the warnings about nodes that are no members. lint() needs no agent, so it omits them."""
    return list(map(str, linter.unknown_nodes(Paths.from_environment().root, files, members)))


def load(files: Sequence[Path], paths: Paths | None = None) -> list[str]:
    """Return systemd's warnings about lines of unit files. Raises ConfigError if it cannot load a unit.

    The exit status of systemd-analyze is not used: it also fails for a program that only other nodes have.
    """
    root = (paths or Paths.from_environment()).root
    stems = {subject(path).replace("@.", f"@{SAMPLE_INSTANCE}."): path for path in files}
    units = [name for name in stems if not is_prefix_name(name)]
    with copies(read(files)) as staged:
        argv = ["systemd-analyze", "verify", "--man=no", "--", *units]
        said = _run(argv, "SYSTEMD_UNIT_PATH", [staged, *(root / one for one in SEARCH_PATH)])
    origins = {name_of(path): path for path in files}
    copy = re.compile(rf"{re.escape(str(staged))}/(\S+?)(?=:\d|:\s|:$)")
    said = [copy.sub(lambda found: str(origins.get(found[1], found[0])), line) for line in said]
    lines = set(said)
    for unit in units:
        if f"Unit {unit} has a bad unit file setting." in lines:
            own = dict.fromkeys(line for line in said if line.startswith((f"{stems[unit]}:", f"{unit}:")))
            reason = "; ".join(line.rstrip(".") for line in own)
            raise ConfigError(f"{stems[unit]}: systemd cannot load it ({reason}); nothing was installed")
    given = set(map(str, files))
    return list(dict.fromkeys(line for line in said if re.split(r":\d+: ", line)[0] in given))


@contextmanager
def copies(contents: Mapping[str, bytes]) -> Iterator[Path]:
    """Yield a temporary directory that has these files."""
    with TemporaryDirectory(prefix="synodctl-") as directory:
        for name, data in contents.items():
            Path(directory, name).parent.mkdir(exist_ok=True)
            Path(directory, name).write_bytes(data)
        yield Path(directory)


def _run(argv: Sequence[str], variable: str, search_path: Sequence[Path]) -> list[str]:
    """Run a program with a search path in an environment variable, and return its error output."""
    environment = {"PATH": os.defpath, variable: ":".join(map(str, search_path))}
    try:
        done = subprocess.run(
            argv, env=environment, cwd=search_path[0], capture_output=True, timeout=PROGRAM_SEC, check=False
        )
    except subprocess.TimeoutExpired:
        raise SynodError(f"{argv[0]} has not ended within {PROGRAM_SEC} s; nothing was installed") from None
    return done.stderr.decode(errors="replace").splitlines()
