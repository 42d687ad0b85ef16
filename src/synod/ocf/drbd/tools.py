# SPDX-License-Identifier: LGPL-2.1-or-later
"""Runs drbdadm(8) and drbdsetup(8) for one resource. Only drbdadm reads drbd.conf."""

import errno
import os
import re
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Final

from synod.base.errors import SynodError
from synod.base.ocf import Volume
from synod.config.drbd import FENCING, HANDLERS, PROGRAM, required_lines
from synod.ocf.drbd.state import CONSISTENT, State, is_ahead, parse_events

COMMAND_SEC: Final = 5
"""None of the commands waits for a disk or for the peer."""
_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True, slots=True)
class Drbd:
    """A resource of a configuration file. Each method raises SynodError if a program fails."""

    name: str
    file: str

    @classmethod
    def of(cls, parameters: Mapping[str, str], prefix: str = "") -> "Drbd":
        """Return the resource that the resource agent's parameters name, each after ``prefix``."""
        name, file = (parameters.get(prefix + key, "") for key in ("drbd_resource", "drbdconf"))
        return cls(name, file or "/etc/drbd.conf")

    def _admin(self, *words: str) -> str:
        return _output("drbdadm", "-c", self.file, *words)

    def state(self) -> State:
        """Ask the kernel."""
        state = parse_events(_output("drbdsetup", "events2", "--now", self.name))
        alone = [one for one, disk in zip(state.volumes, state.disks, strict=True) if disk == CONSISTENT]
        # The arguments of "drbdsetup get-gi" differ between DRBD 8.4 and 9.
        ahead = (one for one in alone if is_ahead(self._admin("get-gi", f"{self.name}/{one}")))
        return replace(state, ahead=tuple(ahead))

    def resume(self) -> None:
        """Let frozen I/O continue."""
        self._admin("resume-io", self.name)

    def volumes(self) -> tuple[Volume, ...]:
        """List this node's volumes. The size of a backing device that cannot be opened is 0."""
        devices, backing = (self._admin(verb, self.name).split() for verb in ("sh-dev", "sh-ll-dev"))
        return tuple(
            Volume(device=device, backing=path, size_bytes=_size(path))
            for device, path in zip(devices, backing, strict=False)
        )

    def is_protected(self) -> bool:
        """Return whether both drbd.conf and the running resource have the settings of synod-drbd(8)."""
        shown = _output("drbdsetup", "show", self.name)
        is_applied = FENCING in shown and not re.search(r"\bprotocol\s+[AB];", shown)
        return is_applied and not self.missing_settings()

    def missing_settings(self) -> str:
        """Return the lines that the resource lacks, or "". Dry runs show the effective settings."""
        commands = [line.split()[1:] for line in self._admin("-d", "up", self.name).splitlines()]
        attaches = [words for words in commands if words[:1] == ["attach"]]
        words = [word for command in commands for word in command]
        # DRBD 9 has this option in the section "net", and so in another command.
        is_fenced = words.count(f"--fencing={FENCING}") >= max(len(attaches), 1)
        target = f"minor-{attaches[0][1]}" if attaches else self.name
        absent = tuple(
            name
            for name in HANDLERS
            if f"{PROGRAM} {name}"
            not in self._admin("-d", name, target if name == "split-brain" else self.name).replace("\\", "")
        )
        is_synchronous = not {"--protocol=A", "--protocol=B"}.intersection(words)
        lines = required_lines(absent, with_fencing=not is_fenced)
        return lines if is_synchronous else f"net {{ protocol C; }} {lines}".strip()


def obstacle(backing: str) -> str:
    """Return why DRBD could not attach a backing device, to follow "the device is"; "" if it could."""
    try:
        os.close(os.open(backing, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno == errno.EBUSY:
            return f"in use; find its user with: lsblk {backing}"
        return f"missing ({error.strerror}); connect it, or correct drbd.conf"
    return ""


def _size(path: str) -> int:
    try:
        with open(path, "rb", buffering=0) as device:  # noqa: PTH123
            return device.seek(0, os.SEEK_END)
    except OSError:
        return 0


def _output(*argv: str) -> str:
    try:
        done = subprocess.run(
            argv,
            env={"PATH": _PATH, "LC_ALL": "C"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=COMMAND_SEC,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SynodError(f"cannot run {argv[0]}: {error}") from None
    if done.returncode:
        raise SynodError(f"'{' '.join(argv)}' has failed: {' '.join(done.stderr.split()):.200}")
    return done.stdout
