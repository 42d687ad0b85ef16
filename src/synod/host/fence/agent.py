# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fences a node through a fence_* agent, a program that controls a certain kind of power switch.

A node is proved to be off if the agent reports that it switched the node off, and the device then reports
the node as off (unless Verify=no). There is no proof if the agent fails, times out or cannot determine the
state, or if the device contradicts it. An agent that only cuts off storage or the network, such as
fence_scsi, is not accepted, because the node's units keep running. The engine decides when to fence.

Calling convention (fence-agents, FenceAgentAPI): the options are passed on standard input, one key=value per
line. Exit status 0 means success. For the action "status", 0 means on and 2 means off.
"""

import asyncio
import re
import shutil
import time
from dataclasses import dataclass
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, format_span
from synod.config.fence import FenceAction, FenceDevice
from synod.host.fence.process import Ended, Killed, run

PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
REASON_LENGTH_MAX: Final = 200

_STATUS_OFF: Final = 2
_CUTS_OFF_ONLY: Final = re.compile(r'<action\s+name="on"[^>]*\sautomatic="1"')
"""Matches the metadata of agents that leave the node running, and therefore unfence it when it boots."""

# The agents' common library (fencing.py) logs to standard error, and ends with this advice.
_PREFIX: Final = re.compile(r"\d{4}-\d\d-\d\d [\d:,]+ [A-Z]+: |(?:ERROR|WARNING):root:")
_NO_REASON: Final = "Please use '-h' for usage"


@dataclass(frozen=True, slots=True, kw_only=True)
class Confirmed:
    """The node was off at some time after the request, so every earlier incarnation has ended."""

    node: NodeName
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Failed:
    """No proof: the fence agent failed or could not be run, or the device contradicts it."""

    node: NodeName
    reason: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Unknown:
    """No proof: the fence agent timed out. The node may be off, or may be switched off later."""

    node: NodeName
    reason: str


FenceResult = Confirmed | Failed | Unknown


class FenceCommand:
    """A fence device and its agent.

    Requests are serialized, even for different nodes, because few devices accept two sessions.
    """

    def __init__(self, device: FenceDevice, *, path: str = PATH) -> None:
        self.device = device
        self._path = path
        self._lock = asyncio.Lock()
        self._is_switch: bool | None = None
        """Whether the agent powers a node off rather than isolating it; None until its metadata was read."""

    async def fence(self, node: NodeName) -> FenceResult:
        """Switch a node off. This takes at most ``TimeoutSec=``, plus a second for killing the agent.

        With Action=reboot, call ``restore`` after the result was handled. Cancelling kills the agent.
        """
        async with self._lock:
            return await self._fence(node)

    async def restore(self, node: NodeName) -> str:
        """Switch a fenced node on again if Action=reboot; return an error message, or an empty string.

        A failure does not affect the proof.
        """
        # With Verify=no, the agent's "reboot" action has already switched the node on.
        if self.device.action is not FenceAction.REBOOT or not self.device.is_verified:
            return ""
        async with self._lock:
            return await self._attempt("on", node)

    async def problem(self, node: NodeName) -> str:
        """Query the state of a running node; return why fencing it would fail, or an empty string.

        A device that reports a running node as off would confirm a fencing without switching anything.
        """
        async with self._lock:
            if not await self._ask_whether_switch(node):
                return (
                    f"{self._who()} isolates '{node}' but leaves it running, so it cannot fence the node;"
                    f" configure a device that powers it off in {self.device.path}"
                )
            outcome = await self._run("status", node, self._deadline())
        if isinstance(outcome, Ended) and outcome.status == 0:
            return ""
        if isinstance(outcome, Ended) and outcome.status == _STATUS_OFF:
            cure = f"set PortMap= in {self.device.path}"
            return f"{self._who()} reports '{node}' as off although it is running; {cure}"
        return self._describe("status", node, outcome)

    async def _ask_whether_switch(self, node: NodeName) -> bool:
        """Return whether the agent powers nodes off, from its metadata. Without metadata, assume so."""
        if self._is_switch is None:
            outcome = await self._run("metadata", node, self._deadline())
            if isinstance(outcome, Ended):
                self._is_switch = _CUTS_OFF_ONLY.search(outcome.stdout) is None
        return self._is_switch is not False

    async def _fence(self, node: NodeName) -> FenceResult:
        device, deadline = self.device, self._deadline()
        reboots = device.action is FenceAction.REBOOT and not device.is_verified
        action = "reboot" if reboots else "off"
        outcome = await self._run(action, node, deadline)
        if not isinstance(outcome, Ended) or outcome.status != 0:
            return self._no_proof(action, node, outcome)
        if not device.is_verified:
            return Confirmed(node=node, reason=f"{self._who()} switched '{node}' off (Verify=no)")
        check = await self._run("status", node, deadline)
        if isinstance(check, Ended) and check.status == _STATUS_OFF:
            return Confirmed(node=node, reason=f"{self._who()} reports '{node}' as off")
        if isinstance(check, Ended) and check.status == 0:
            return Failed(
                node=node,
                reason=f"{self._who()} claims to have switched '{node}' off but reports it as on;"
                f" power it off by hand and check PortMap= in {device.path}",
            )
        return self._no_proof("status", node, check)

    async def _attempt(self, action: str, node: NodeName) -> str:
        outcome = await self._run(action, node, self._deadline())
        if isinstance(outcome, Ended) and outcome.status == 0:
            return ""
        return self._describe(action, node, outcome)

    async def _run(self, action: str, node: NodeName, deadline: float) -> Ended | Killed | str:
        """Run the agent. A string result is the reason why it could not be started."""
        device = self.device
        program = shutil.which(device.agent, path=self._path)
        if program is None:
            hint = "is it executable?" if "/" in device.agent else "try: apt install fence-agents"
            return f"cannot find the program '{device.agent}'; {hint}"
        options = (("action", action), ("port", device.port(node)), ("nodename", node), *device.options)
        try:
            return await run(
                (program,), stdin="".join(f"{key}={value}\n" for key, value in options),
                environment={"PATH": self._path, "LANG": "C.UTF-8", "HOME": "/root"},
                seconds=max(deadline - time.monotonic(), 0),
            )  # fmt: skip
        except OSError as error:
            return f"'{program}' cannot be started: {error.strerror}"

    def _no_proof(self, action: str, node: NodeName, outcome: Ended | Killed | str) -> Failed | Unknown:
        reason = self._describe(action, node, outcome)
        if isinstance(outcome, Killed):
            return Unknown(node=node, reason=reason)
        return Failed(node=node, reason=reason)

    def _describe(self, action: str, node: NodeName, outcome: Ended | Killed | str) -> str:
        if isinstance(outcome, str):
            return f"{self._who()}: {outcome}"
        what = f"{self._who()}: '{action}' of '{node}'"
        if isinstance(outcome, Killed):
            limit = format_span(self.device.timeout_usec)
            rest = "killed" if outcome.is_gone else "killed, but is stuck in the kernel"
            return f"{what} did not end within {limit} and was {rest}; check that the device is reachable"
        how = f"exited with {outcome.status}" if outcome.status >= 0 else f"died of signal {-outcome.status}"
        said = _last_line(outcome.stderr) or _last_line(outcome.stdout)
        return f"{what} {how}: {said}" if said else f"{what} {how}"

    def _who(self) -> str:
        return f"fence device '{self.device.name}' ({self.device.agent})"

    def _deadline(self) -> float:
        return time.monotonic() + self.device.timeout_usec / USEC_PER_SEC


def _last_line(text: str) -> str:
    """Return the last informative line of the output, made printable and shortened for the journal."""
    lines = [_PREFIX.sub("", line.strip()) for line in text.splitlines()]
    told = [line for line in lines if line and not line.endswith(_NO_REASON)]
    shown = "".join(character if character.isprintable() else "?" for character in (told or [""])[-1])
    return shown if len(shown) <= REASON_LENGTH_MAX else shown[: REASON_LENGTH_MAX - 1] + "…"
