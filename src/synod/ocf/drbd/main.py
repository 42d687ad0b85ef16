# SPDX-License-Identifier: LGPL-2.1-or-later
"""The program synod-drbd(8).

Usage:
    synod-drbd fence-peer|unfence-peer|split-brain   DRBD's handlers; DRBD_RESOURCE names the resource
    synod-drbd start|monitor|promote PROGRAM         run that action of the resource agent PROGRAM

The handlers react at once. Each monitor compares the kernel's state with the marks again, so that nothing
stays wrong or frozen after a handler has failed, or where DRBD calls none.
"""

import fcntl
import os
import subprocess
import sys
import syslog
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict
from typing import Any, Final

from synod.base.errors import RefusedError, SynodError
from synod.base.exits import ExitStatus
from synod.base.ocf import Mark, Volume
from synod.config.drbd import HANDLERS, is_drbd
from synod.early.agent_call import call
from synod.early.standard_streams import ensure_standard_streams
from synod.host.paths import Paths
from synod.ocf import saved
from synod.ocf.drbd.state import State
from synod.ocf.drbd.tools import Drbd, obstacle
from synod.ocf.protocol import FAILED_PROMOTED, GENERIC_ERROR, PROMOTED, SUCCESS

USAGE: Final = f"usage: synod-drbd {'|'.join(HANDLERS)}; see synod-drbd(8)"
PEER_EXCLUDED: Final = 4
"""The exit status with which fence-peer lets DRBD continue. DRBD also acts on 3, 5, 6 and 7."""
REPLY_SEC: Final = 4.0
"""How long a request waits for the agent. A monitor makes three at most, and has 20 seconds by default."""
RETRY_SEC: Final = 0.5
_NEWS: Final = {
    Mark.CURRENT: "Both copies of '{}' are current.",
    Mark.STALE: "The peer's copy of '{}' is stale.",
    Mark.SPLIT_BRAIN: "The copies of '{}' are in split brain; see synod-drbd(8).",
}
_PARAMETER: Final = "OCF_RESKEY_"


def main() -> int:
    """Run the command line, and return the exit status of the man page."""
    ensure_standard_streams()
    syslog.openlog("synod-drbd")
    paths = Paths.from_environment()
    try:
        match sys.argv[1:]:
            case ["start" | "monitor" | "promote" as action, program]:
                copy = Copy(
                    os.environ.get("OCF_RESOURCE_INSTANCE", ""), Drbd.of(os.environ, _PARAMETER), paths
                )
                return copy.run_action(program, action)
            case [handler] if handler in HANDLERS and (name := os.environ.get("DRBD_RESOURCE")):
                return _handle(handler, _find(name, paths))
            case _:
                print(USAGE, file=sys.stderr)  # noqa: T201
                return ExitStatus.USAGE
    except (SynodError, OSError) as error:
        syslog.syslog(syslog.LOG_ERR, f"{sys.argv[1]}: {error}")
        return ExitStatus.FAILURE


def _find(name: str, paths: Paths) -> "Copy":
    for file in sorted(paths.root.glob(str(paths.resource_saved("synod-ocf@*").relative_to(paths.root)))):
        with suppress(SynodError):
            one = saved.read(file)
            if (
                one
                and is_drbd(one.agent.value)
                and (drbd := Drbd.of(one.environment, _PARAMETER)).name == name
            ):
                return Copy(one.environment["OCF_RESOURCE_INSTANCE"], drbd, paths)
    raise SynodError(f"no synod-ocf@ unit runs the DRBD resource '{name}' on this node; see synod-drbd(8)")


def _handle(handler: str, copy: "Copy") -> int:
    if handler == "fence-peer":
        copy.exclude_peer()
        return PEER_EXCLUDED
    if handler == "split-brain":
        copy.note_split_brain()
    if not os.fork():  # DRBD's own threads wait for these two handlers
        copy.reconcile(copy.drbd.volumes())
    return SUCCESS


class Copy:
    """This node's copy of a resource. SynodError means that a mark may or may not have been committed."""

    def __init__(self, resource: str, drbd: Drbd, paths: Paths) -> None:
        """``resource`` is the NAME of synod-ocf@NAME.service."""
        self._resource = resource
        self.drbd: Final = drbd
        self._paths = paths
        self._split_brain = paths.drbd_directory / f"{resource}.split-brain"

    def exclude_peer(self) -> None:
        """Mark the peer as stale. A primary tries until the log has answered, or the peer is back.

        A promotion gets a single attempt, because DRBD can be neither stopped nor demoted meanwhile.
        """
        was_logged = False
        while True:
            try:
                self._continue_alone()
            except RefusedError:
                raise
            except SynodError as error:
                if not self.drbd.state().is_frozen:
                    raise
                if not was_logged:
                    syslog.syslog(syslog.LOG_WARNING, f"Writes to '{self.drbd.name}' are waiting: {error}")
                was_logged = True
                time.sleep(RETRY_SEC)
            else:
                return

    def _continue_alone(self) -> None:
        """The log cannot know of a disk that has failed since the last monitor, so ask the kernel first."""
        if not self.drbd.state().is_complete:
            raise RefusedError(f"this node's copy of '{self.drbd.name}' may lack acknowledged writes")
        self._mark(Mark.STALE)

    def note_split_brain(self) -> None:
        """Remember a split brain until the log has it."""
        self._paths.drbd_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._split_brain.touch()

    def run_action(self, program: str, action: str) -> int:
        """Run an action of the resource agent, with the checks around it, and return its exit code."""
        if action == "promote":  # the last report, which keeps such a copy from being ready, may be old
            is_protected = self.drbd.is_protected()
            return _run(program, action) if is_protected else _failed(GENERIC_ERROR, self._unprotected())
        try:
            volumes = self.drbd.volumes()
        except SynodError:
            volumes = ()  # the resource agent reports that
        if action == "start" and (trouble := self._device_trouble(volumes)):
            with suppress(SynodError):
                self._report(volumes, trouble)
            return _failed(GENERIC_ERROR, trouble)
        code = _run(program, action)
        if code in (SUCCESS, PROMOTED):
            try:
                self.reconcile(volumes)
            except _FrozenError as error:
                return _failed(FAILED_PROMOTED, str(error))
            except (SynodError, OSError):
                pass  # the instance itself is healthy, and the next monitor tries again
        return code

    def _device_trouble(self, volumes: tuple[Volume, ...]) -> str:
        node = saved.node_name(self._paths)
        for one in volumes:
            if one.backing.startswith("/") and (why := obstacle(one.backing)):
                return f"the backing device {one.backing} of {one.device} on '{node}' is {why}"
        return ""

    def reconcile(self, volumes: tuple[Volume, ...]) -> None:
        """Make the marks agree with the kernel, and let frozen I/O continue if that is safe."""
        with self._locked():
            state = self.drbd.state()
            is_protected = self.drbd.is_protected()
            # Without the handlers, the peer may write alone at any time. A running primary keeps its role.
            is_unconfirmed = state.is_unconfirmed or not (is_protected or state.is_primary)
            trouble = self._trouble(volumes, state) or ("" if is_protected else self._unprotected())
            known = self._report(volumes, trouble, is_unconfirmed=is_unconfirmed)
            # The order matters: a fence-peer handler that begins after this look changes the serial number.
            state = self.drbd.state()
            is_first = state.is_primary and not known["serial"]
            is_mirrored = known["is_current"] and known["is_peer_current"]
            # If the only current copy has lost its disk after a resynchronization, it passes its mark on.
            may_vouch = state.is_complete or known["is_current"]
            if state.is_frozen:
                self._thaw(state)
            elif self._split_brain.exists():
                if not state.is_connected:
                    self._mark(Mark.SPLIT_BRAIN)
                self._split_brain.unlink()
            elif state.proof is Mark.CURRENT and not is_mirrored and may_vouch:
                self._mark(Mark.CURRENT, known["serial"])
            elif state.proof is Mark.STALE and (is_mirrored or is_first):
                self._mark(Mark.STALE)

    def _thaw(self, state: State) -> None:
        try:
            self._continue_alone()
        except RefusedError as error:
            raise _FrozenError(f"writes to '{self.drbd.name}' cannot continue: {error}") from None
        if state.may_resume:
            self.drbd.resume()

    def _trouble(self, volumes: tuple[Volume, ...], state: State) -> str:
        node, name = saved.node_name(self._paths), self.drbd.name
        for one, disk in zip(volumes, state.disks, strict=False):
            if disk == "Diskless":
                return f"{one.device} on '{node}' has lost its backing device {one.backing}"
        if state.connection == "StandAlone":
            return (
                f"the DRBD resource '{name}' on '{node}' does not try to connect; see 'journalctl -k' "
                f"there, remove the cause, and run: drbdadm connect {name}"
            )
        return ""

    def _unprotected(self) -> str:
        node, name = saved.node_name(self._paths), self.drbd.name
        return (
            f"the DRBD resource '{name}' on '{node}' lacks the settings that prevent lost writes, and is "
            f"not promoted; run 'synodctl verify' there, add the lines, and run: drbdadm adjust {name}"
        )

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Keep other processes from marking the peer as current between a STALE mark and resume-io."""
        self._paths.drbd_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        with (self._paths.drbd_directory / f"{self._resource}.lock").open("w") as file:
            deadline = time.monotonic() + REPLY_SEC
            while True:
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                except BlockingIOError:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(RETRY_SEC)
            yield

    def _report(self, volumes: tuple[Volume, ...], trouble: str, *, is_unconfirmed: bool = False) -> Any:
        listed = list(map(asdict, volumes))
        return self._ask("ocf-report-copy", volumes=listed, trouble=trouble, is_unconfirmed=is_unconfirmed)

    def _mark(self, mark: Mark, serial: int = 0) -> None:
        """Return only when the log has the mark. Raises RefusedError if it has refused the mark."""
        if refusal := self._ask("ocf-mark-copies", mark=mark.value, serial=serial)["refusal"]:
            raise RefusedError(refusal)
        priority = syslog.LOG_INFO if mark is Mark.CURRENT else syslog.LOG_WARNING
        syslog.syslog(priority, _NEWS[mark].format(self.drbd.name))

    def _ask(self, method: str, **params: object) -> Any:
        request = {"resource": self._resource, **params}
        is_done, data = call(method, request, REPLY_SEC, str(self._paths.agent_socket))
        if not is_done or not isinstance(data, dict):
            raise SynodError("this node has no quorum, or its agent does not answer; see: synodctl status")
        return data


class _FrozenError(SynodError):
    """The primary's I/O is frozen, and the log does not let it continue."""


def _run(program: str, action: str) -> int:
    code = subprocess.run([program, action], check=False).returncode
    return code if code >= 0 else GENERIC_ERROR


def _failed(code: int, reason: str) -> int:
    print(f"ocf-exit-reason:{reason}", file=sys.stderr)  # noqa: T201
    return code
