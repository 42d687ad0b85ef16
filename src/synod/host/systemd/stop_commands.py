# SPDX-License-Identifier: LGPL-2.1-or-later
"""Decides from a service's D-Bus properties whether a kill ends all of it (docs/safety.md, 3.7).

Source: org.freedesktop.systemd1(5), "Service Unit Objects"; systemd.service(5).
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from synod.host.systemd.shim import plain
from synod.model.unit_state import is_address

CLD_EXITED: Final = 1

_CLIENT: Final = re.compile(
    r"(?<![^\s/;&|('\"])((docker|podman)(-compose)?|nerdctl|ctr|lxc(-start)?|incus|virsh)(?![^\s;&|)'\"])"
)
"""The programs that run a container or a guest outside of their own control group."""
_ENGINES: Final = ("docker.service", "docker.socket", "containerd.service")
_PACKAGED: Final = re.compile(r"(/usr)?/(s?bin|lib|lib64|libexec|share)/.*")
"""Where distributions install programs."""
_LAUNCHER: Final = re.compile(
    r"(ba|da|z|k)?sh|env|flock|nice|ionice|chrt|su|sudo|runuser|ssh|systemd-run|(perl|python)[\d.]*"
)
"""Packaged programs that run what the administrator has written."""
_SHELL: Final = re.compile(r"(.*/)?(ba|da)?sh")

Commands = Sequence[Sequence[Any]]


def may_kill(properties: Mapping[str, Any]) -> bool:
    """Whether a unit is a service of which only processes are left to end.

    PID 1 runs ExecStopPost= after a kill too, so those commands matter only while they run.
    """
    is_service = plain(properties["Id"]).endswith(".service")
    is_over = have_succeeded(_required_stops(properties)) and not _only_client_ends_it(properties)
    return is_service and plain(properties["SubState"]) != "stop-post" and is_over


def may_freeze(properties: Mapping[str, Any]) -> bool:
    """Whether a kill would end a service, and PID 1 will run nothing else that it needs."""
    is_starting = plain(properties["ActiveState"]) == "activating"
    return may_kill(properties) and not (is_starting or _commands(properties, "ExecStopPost"))


def ends_with_processes(properties: Mapping[str, Any]) -> bool:
    """Whether a service needs no stop command, and has none that could do harm after a takeover."""
    stops, posts = _commands(properties, "ExecStop"), _commands(properties, "ExecStopPost")
    if is_address(plain(properties["Id"])):  # its own command only repeats the removal
        return not stops and len(posts) == 1 and "/synod-address stop " in " ".join(posts[0][1])
    if posts or _runs_container(properties):
        return False
    return not stops or (_starts_only_a_daemon(properties) and not _has_state(properties))


def stays_behind_gate(properties: Mapping[str, Any], grant_file: str) -> bool:
    """Whether no start of a service, not even by Restart=, passes while this file is missing."""
    conditions = (tuple(one[:4]) for one in plain(properties["Conditions"]))
    comes_back = plain(properties["Restart"]) != "no" or any(plain(properties["RestartForceExitStatus"]))
    is_tested = any(grant_file in argv for _, argv, *_ in _commands(properties, "ExecCondition"))
    return ("ConditionPathExists", False, False, grant_file) in conditions and (is_tested or not comes_back)


def command_programs(properties: Mapping[str, Any]) -> set[str]:
    """Return the file names of the programs that start a service."""
    programs = (name for path, argv, *_ in _starts(properties) for name in _listed(path, argv) or [path])
    return {name.rpartition("/")[2] for name in programs}


def _listed(path: str, argv: Sequence[str]) -> list[str]:
    """List the programs of "sh -c LINE", if the line is a plain list of commands."""
    if not (_SHELL.fullmatch(path) and len(argv) == 3 and re.fullmatch(r"-[eux]*c[eux]*", argv[1])):
        return []
    # A separator within quotes only adds a word that is no known program.
    commands = [] if re.search(r"[`()<]", argv[2]) else re.split(r"[;|\n]|(?<!>)&", argv[2])
    return [words[0] for words in map(str.split, commands) if words]


def has_stopped(properties: Mapping[str, Any]) -> bool:
    """Whether nothing of a failed unit can be left outside of its control group."""
    if _only_client_ends_it(properties):
        return plain(properties.get("ExecMainCode", 0)) in (0, CLD_EXITED)
    return have_succeeded([*_required_stops(properties), *_commands(properties, "ExecStopPost")])


def have_succeeded(commands: Commands) -> bool:
    """Whether each command has exited since the unit's last start, with status 0 or the prefix "-"."""
    return all(
        code == CLD_EXITED and (status == 0 or may_fail) for _, _, may_fail, *_, code, status in commands
    )


def _commands(properties: Mapping[str, Any], key: str) -> Commands:
    found: Commands = plain(properties[key]) if key in properties else ()
    return found


def _starts(properties: Mapping[str, Any]) -> Commands:
    return [one for key in ("Pre", "", "Post") for one in _commands(properties, f"ExecStart{key}")]


def _required_stops(properties: Mapping[str, Any]) -> Commands:
    """List the ExecStop= commands that may do more than ask the main process to exit."""
    commands = _commands(properties, "ExecStop")
    if not commands or _has_state(properties):
        return commands
    if _runs_container(properties):
        has_other_end = bool(_commands(properties, "ExecStopPost"))
        return [command for command in commands if not (has_other_end and command[2])]
    return () if _starts_only_a_daemon(properties) else [command for command in commands if not command[2]]


def _has_state(properties: Mapping[str, Any]) -> bool:
    return plain(properties.get("Type")) == "oneshot" or bool(plain(properties.get("RemainAfterExit")))


def _starts_only_a_daemon(properties: Mapping[str, Any]) -> bool:
    """Whether the start is a single packaged program, so that ExecStop= has no other command to undo."""
    if len(starts := _starts(properties)) != 1:
        return False
    path = starts[0][0]
    return bool(_PACKAGED.fullmatch(path)) and not _LAUNCHER.fullmatch(path.rpartition("/")[2])


def _runs_container(properties: Mapping[str, Any]) -> bool:
    needed = (name for key in ("Requires", "BindsTo") for name in plain(properties.get(key)) or ())
    lines = (" ".join(one[1]) for key in ("ExecStart", "ExecStop") for one in _commands(properties, key))
    return any(name in _ENGINES for name in needed) or any(map(_CLIENT.search, lines))


def _only_client_ends_it(properties: Mapping[str, Any]) -> bool:
    """Whether a container has no stop command. It outlives its client, unless that exits by itself."""
    has_command = _commands(properties, "ExecStop") or _commands(properties, "ExecStopPost")
    return not has_command and not _has_state(properties) and _runs_container(properties)
