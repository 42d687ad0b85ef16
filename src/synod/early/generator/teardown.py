# SPDX-License-Identifier: LGPL-2.1-or-later
"""The commands with which PID 1 keeps the in-use record of a oneshot service (docs/safety.md, 2.2).

The state of such a unit does not show whether its stop commands have succeeded: a failed start looks like a
failed stop, and ``systemctl reset-failed`` erases both. libexec/synod-teardown describes the commands.
"""

from synod.early.paths import TEARDOWN
from synod.early.unit_syntax import Assignment, boolean_setting, words

# With these, the unit's commands may not see or execute our files, even with the prefix "+".
CONFINING = (
    "RootDirectory",
    "RootImage",
    "TemporaryFileSystem",
    "NoExecPaths",
    "AppArmorProfile",
    "SELinuxContext",
)
# Its record is that of the OCF runner, which a monitor clears.
ROLE = "synod-ocf-promoted@"
_PREFIXES = "-:+!"


def teardown_lines(name: str, assignments: list[Assignment]) -> list[str]:
    """Return the lines for the [Service] section of a unit that runs under a grant; none if it needs none.

    ``name`` may contain specifiers, and ``assignments`` are those of all the unit's files.
    """
    service = [one for one in assignments if one.section == "Service"]
    if not _has_teardown(name, service) or _is_confined(service):
        return []
    stops = _values(service, "ExecStop")
    unit = name.replace("\\", "\\\\")
    # The ExecStop= of a batch unit may mean "after success", and it declares no state that needs undoing.
    has_state = boolean_setting(service, "Service", "RemainAfterExit", default=False)
    undos = [_undo(unit, command) for command in stops] if has_state else []
    # The dash keeps the unit's result as it would be without these commands.
    lines = [f"ExecCondition=-+{TEARDOWN} begin {unit} {'starting' if all(undos) else 'started'}"]
    if stops:
        lines += [
            f"ExecStartPost=-+{TEARDOWN} set {unit} started",
            f"ExecStop=-+{TEARDOWN} set {unit} stopped",
        ]
    return [*lines, *(undos if all(undos) else ()), f"ExecStopPost=-+{TEARDOWN} end {unit}"]


def proof_lines(name: str, assignments: list[Assignment], *, is_visible: bool) -> list[str]:
    """Return the lines for the [Unit] section of a service that may need teardown_lines() but gets none.

    ``is_visible`` is false if another generator may write the unit, whose type is then unknown.
    """
    service = [one for one in assignments if one.section == "Service"]
    if is_visible and not (_has_teardown(name, service) and _is_confined(service)):
        return []
    # Upholds= is for a unit that already runs when it is annotated.
    return [f"{key}=synod-proof@{name}.service" for key in ("Wants", "Upholds")]


def _has_teardown(name: str, service: list[Assignment]) -> bool:
    kinds = [one.value for one in service if one.key == "Type"]
    # systemd.service(5): a service without Type= and ExecStart= is a oneshot.
    is_oneshot = kinds[-1] == "oneshot" if kinds else not _values(service, "ExecStart")
    has_stop = any(_values(service, key) for key in ("ExecStop", "ExecStopPost"))
    return is_oneshot and has_stop and not name.startswith(ROLE)


def _is_confined(service: list[Assignment]) -> bool:
    return any(_values(service, key) for key in CONFINING)


def _values(service: list[Assignment], key: str) -> list[str]:
    """List the values of a key since the last empty assignment, which resets it."""
    found: list[str] = []
    for one in service:
        if one.key == key:
            found = [*found, one.value] if one.value else []
    return found


def _undo(unit: str, line: str) -> str:
    """Return the line that runs an ExecStop= command after a failed start, or "" if there is none.

    The prefixes "@" and "|", and several commands in a line, cannot be passed on as arguments.
    """
    command = line.lstrip(_PREFIXES)
    if command.lstrip("\"'").startswith((*_PREFIXES, "@", "|")) or ";" in words(command):
        return ""
    return f"ExecStopPost={line.removesuffix(command)}{TEARDOWN} undo {unit} {command}"
