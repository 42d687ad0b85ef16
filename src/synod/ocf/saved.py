# SPDX-License-Identifier: LGPL-2.1-or-later
"""Everything that the actions of a started resource need, and the file that keeps it until the stop.

The file exists while the resource may be running. It is the unit's in-use record
(docs/safety.md, 2.2). A later release must be able to read the file, to stop the resource.
"""

import json
import os
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from synod.base.errors import ConfigError
from synod.config.drbd import PARAMETERS, is_drbd
from synod.config.dropins import UnitIndex, scan
from synod.config.ocf import Setting, Timing, parse_instances, parse_resource, role_of
from synod.config.secrets import has_password
from synod.early import unit_syntax
from synod.early.unit_names import split_name
from synod.host.paths import Paths
from synod.ocf.clone import clone_max, clone_meta

NOT_INSTALLED_TEXT: Final = "is not installed on this node; install its package, or correct the name"
_FEATURE_SET: Final = "3.19.6"
"""Resource agents choose between old and current behaviour by this version of Pacemaker's interface."""
_RUNNER_ONLY: Final = ("NOTIFY_SOCKET", "JOURNAL_STREAM", "SYSTEMD_EXEC_PID", "SHELL")
"""With these, a daemon would act as the main process. With SHELL=/bin/sh, the redis agent misreads roles."""


@dataclass(frozen=True, kw_only=True)
class Saved:
    """A resource as it was configured at its start."""

    agent: Setting
    program: str
    environment: Mapping[str, str]
    secrets: list[str]
    timing: Timing
    node: str = ""
    is_promotable: bool = False
    notifies: bool = False
    clone_max: int = 0
    """The number of instances at the start, or 0 if the resource is no clone."""
    wrapper: str = ""
    """A program that runs start, monitor and promote for ``program``, with checks of its own; or ""."""
    is_confined: bool = False
    """Whether the runner has other namespaces than PID 1, so that only its own unit can run the actions."""


def program_of(agent: Setting, paths: Paths) -> Path:
    """Return the path of a resource agent, which need not exist."""
    return paths.ocf_root.joinpath("resource.d", *agent.value.split(":")[1:])


def is_installed(agent: Setting, paths: Paths) -> bool:
    """Return whether the file of a resource agent exists."""
    return program_of(agent, paths).is_file()


def api_environment(agent: Setting, instance: str, paths: Paths) -> dict[str, str]:
    """Return the variables that each action gets, including meta-data."""
    _, provider, kind = agent.value.split(":")
    return {
        "OCF_ROOT": str(paths.ocf_root),
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESOURCE_INSTANCE": instance,
        "OCF_RESOURCE_PROVIDER": provider,
        "OCF_RESOURCE_TYPE": kind,
        "OCF_RESKEY_crm_feature_set": _FEATURE_SET,
    }


def configure(unit: str, paths: Paths, inherited: Mapping[str, str]) -> Saved:
    """Read a unit's files and credentials. Raises ConfigError with file and line, or OSError."""
    index, instance = scan(paths.root), split_name(unit).instance or ""
    resource, errors = parse_resource(unit, _read_files(unit, index))
    if resource is None:
        raise ConfigError(str(errors[0]))
    secrets = {name: _read_credential(name, one, inherited) for name, one in resource.credentials.items()}
    values = {name: one.value for name, one in resource.parameters.items()} | secrets
    if is_drbd(resource.agent.value):
        values = PARAMETERS | values
    passwords = [value for name, value in values.items() if has_password(f"{name}={value}")]
    node, count = node_name(paths), clone_max(instance, resource, paths)
    meta = {"on_node": node}
    if count:
        meta |= clone_meta(resource, parse_instances(_read_files(role_of(unit), index)) or count)
    meta |= {name: one.value for name, one in resource.meta.items()}
    values |= {f"CRM_meta_{name}": value for name, value in meta.items()}
    environment = {name: value for name, value in inherited.items() if name not in _RUNNER_ONLY}
    # su(1) still uses PAM, so that daemons have the same limits as under Pacemaker.
    environment["XDG_SESSION_CLASS"] = "none"  # else pam_systemd moves what su starts out of the unit
    environment.setdefault("HA_debug", "0")  # pgsqlms logs debug messages if it is unset
    environment["HA_SBIN_DIR"] = str(paths.crm_programs)
    environment["PATH"] = f"{paths.crm_programs}:{inherited.get('PATH', os.defpath)}"
    environment |= api_environment(resource.agent, instance, paths)
    environment |= {f"OCF_RESKEY_{name}": value for name, value in values.items()}
    return Saved(
        agent=resource.agent,
        program=str(program_of(resource.agent, paths)),
        environment=environment,
        secrets=[*secrets.values(), *passwords],
        timing=resource.timing,
        node=node,
        is_promotable=resource.is_promotable,
        notifies=resource.notifies,
        clone_max=count,
        wrapper=str(paths.drbd_program) if is_drbd(resource.agent.value) else "",
        is_confined=_is_confined(paths),
    )


def _is_confined(paths: Paths) -> bool:
    try:
        own, init = (paths.root / "proc" / pid / "ns" for pid in ("self", "1"))
        return any(one.readlink() != (init / one.name).readlink() for one in own.glob("*"))
    except OSError:
        return True


def node_name(paths: Paths) -> str:
    """Return the name of this node in its cluster, or else the host name."""
    try:
        return paths.member.read_text(encoding="utf-8").split()[1]
    except (FileNotFoundError, IndexError):
        return os.uname().nodename


def _read_files(unit: str, index: UnitIndex) -> list[unit_syntax.IniFile]:
    # config.load would import the cluster's model into each runner.
    found = index.find(unit)
    files = [path for path in (found.fragment, *found.dropins) if path is not None and path.is_file()]
    return [unit_syntax.parse(path.read_bytes(), str(path)) for path in files]


def _read_credential(name: str, setting: Setting, inherited: Mapping[str, str]) -> str:
    # Do not quote the credential's name: somebody may have written the password in its place.
    place = f"{setting.file}:{setting.line}: the credential for '{name}'"
    directory = inherited.get("CREDENTIALS_DIRECTORY")
    if not directory or not Path(directory, setting.value).is_file():
        raise ConfigError(f"{place} is missing; pass it with LoadCredential= or LoadCredentialEncrypted=")
    data = Path(directory, setting.value).read_bytes()
    if b"\0" in data:
        raise ConfigError(f"{place} must not contain a NUL character")
    return os.fsdecode(data.rstrip(b"\n"))


def write(path: Path, saved: Saved) -> None:
    """Create the file atomically, in a directory that only its owner can enter. Raises OSError."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = path.with_suffix(".new")
    draft.write_text(json.dumps(asdict(saved)), encoding="ascii")
    draft.replace(path)


def read(path: Path) -> Saved | None:
    """Return the file's contents, or None if it does not exist. Raises ConfigError or OSError."""
    try:
        return parse(path.read_bytes(), path)
    except FileNotFoundError:
        return None


def parse(text: str | bytes, path: Path | str) -> Saved:
    """Parse what was read from the file. Raises ConfigError."""
    try:
        fields = json.loads(text)
        return Saved(**fields | {"agent": Setting(**fields["agent"]), "timing": Timing(**fields["timing"])})
    except (ValueError, TypeError, KeyError):
        raise ConfigError(f"{path} is damaged; stop the resource by hand, then remove the file") from None
