# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fences a node through a fence_* agent, a program that controls a certain kind of power switch.

A node is proved to be off if the agent reports that it switched the node off, and the device then reports
the node as off (unless Verify=no). There is no proof if the agent fails, times out or cannot determine the
state, or if the device contradicts it. An auxiliary device may report a live machine as off, so it must also
have reported the node as on just before. The engine decides when to fence.

Calling convention (fence-agents, FenceAgentAPI): the options are passed on standard input, one key=value per
line. Exit status 0 means success. For the action "status", 0 means on and 2 means off.
"""

import asyncio
import html
import json
import re
import shlex
import shutil
import time
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, quote_plus

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.config.fence import DeviceError, FenceAction, FenceDevice
from synod.host.fence.metadata import Metadata, parse_metadata
from synod.host.fence.process import Ended, Killed, run
from synod.host.fence.rules import Usage
from synod.model.commands import FENCE_TIMEOUT_USEC

PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
REASON_LENGTH_MAX: Final = 200
OUTPUT_BYTES_MAX: Final = 128 << 10
"""How much of an agent's output is kept: ten times the longest metadata in fence-agents 4.16."""
BLANK: Final = "***"

_STATUS_OFF: Final = 2

# The agents' common library (fencing.py) logs to standard error, and ends with this advice.
_PREFIX: Final = re.compile(r"\d{4}-\d\d-\d\d [\d:,]+ [A-Z]+: |(?:ERROR|WARNING):root:")
_NO_REASON: Final = "Please use '-h' for usage"
_ALREADY_OFF: Final = "Already OFF"
"""The library prints this if it has not switched anything."""
_QUOTED: Final = re.compile(r"(?:exited with|died of signal) \d+(?=: )")
"""What _how() writes before an agent's output."""

_Outcome = Ended | Killed | str
"""The result of running an agent. A string is the reason why it could not be started."""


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


async def read_metadata(device: FenceDevice, path: str = PATH) -> Metadata:
    """Ask a device's agent for its metadata. Raises DeviceError if it gives none, which may be temporary."""
    deadline = time.monotonic() + FENCE_TIMEOUT_USEC / USEC_PER_SEC
    outcome = await _run(device.agent, path, [("action", "metadata")], deadline)
    if isinstance(outcome, str):
        problem = outcome
    elif isinstance(outcome, Killed) or outcome.status != 0:
        problem = f"'metadata' of {device.agent} {_how(outcome, FENCE_TIMEOUT_USEC, ())}"
    else:
        try:
            return parse_metadata(outcome.stdout)
        except ValueError as error:
            problem = f"{device.agent} gives no metadata: {error}; is it a fence agent?"
    raise DeviceError(device.path, device.lines.get("Device.Agent", 0), f"[Device] Agent=: {problem}")


class FenceCommand:
    """A fence device that the rules accept, and its agent. No result contains the value of a secret option.

    Requests are serialized, even for different nodes, because few devices accept two sessions.
    """

    def __init__(self, usage: Usage, *, path: str = PATH) -> None:
        self.usage = usage
        self._device = usage.device
        self._path = path
        self._lock = asyncio.Lock()

    async def fence(self, node: NodeName) -> FenceResult:
        """Switch a node off. This takes at most ``TimeoutSec=``, plus a second for killing the agent.

        With Action=reboot, call ``restore`` after the result was handled. Cancelling kills the agent.
        """
        # The time includes the wait for other requests, because the leader waits no longer.
        deadline = self._deadline()
        try:
            async with asyncio.timeout(deadline - time.monotonic()):
                await self._lock.acquire()
        except TimeoutError:
            return Failed(node=node, reason=f"{self._who()} was busy with other requests")
        try:
            return await self._fence(node, deadline)
        finally:
            self._lock.release()

    async def restore(self, node: NodeName) -> str:
        """Switch a fenced node on again if Action=reboot; return an error message, or an empty string.

        A failure does not affect the proof.
        """
        if self._device.action is not FenceAction.REBOOT:
            return ""
        async with self._lock:
            outcome = await self._run("on", node, self._deadline())
        return "" if _has_status(outcome, 0) else self._describe("on", node, outcome)

    async def problem(self, node: NodeName) -> str:
        """Check the device of a running node; return why fencing it would fail, or an empty string.

        A device that reports a running node as off would confirm a fencing without switching anything.
        """
        action = self.usage.check_action
        async with self._lock:
            outcome = await self._run(action, node, self._deadline())
        if action == "status" and _has_status(outcome, _STATUS_OFF):
            return f"{self._who()} reports '{node}' as off although it is running; check {self._mapping()}"
        return "" if _has_status(outcome, 0) else self._describe(action, node, outcome)

    async def _fence(self, node: NodeName, deadline: float) -> FenceResult:
        must_be_on = self.usage.is_auxiliary and self._device.is_verified
        doubt = f"{self._who()} found '{node}' off already, which it also reports of machines that can run"
        if must_be_on and not _has_status(before := await self._run("status", node, deadline), 0):
            is_off = _has_status(before, _STATUS_OFF)
            return Failed(node=node, reason=doubt if is_off else self._describe("status", node, before))
        outcome = await self._run("off", node, deadline)
        if not isinstance(outcome, Ended) or outcome.status != 0:
            return self._no_proof("off", node, outcome)
        was_off = _ALREADY_OFF in outcome.stdout
        if was_off and self.usage.is_auxiliary:
            return Failed(node=node, reason=doubt)
        if not self._device.is_verified:
            return Confirmed(node=node, reason=f"{self._who()} switched '{node}' off (Verify=no)")
        check = await self._run("status", node, deadline)
        if _has_status(check, _STATUS_OFF):
            how = "as already off" if was_off else "as off"
            return Confirmed(node=node, reason=f"{self._who()} reports '{node}' {how}")
        if _has_status(check, 0):
            return Failed(
                node=node,
                reason=f"{self._who()} claims to have switched '{node}' off but reports it as on;"
                f" power it off by hand and check {self._mapping()}",
            )
        return self._no_proof("status", node, check)

    async def _run(self, action: str, node: NodeName, deadline: float) -> _Outcome:
        option = self.usage.node_option
        target = [(option, self._device.port(node))] if option else []
        options = [("action", action), *target, *self.usage.options]
        return await _run(self._device.agent, self._path, options, deadline)

    def _no_proof(self, action: str, node: NodeName, outcome: _Outcome) -> Failed | Unknown:
        reason = self._describe(action, node, outcome)
        if isinstance(outcome, Killed):
            return Unknown(node=node, reason=reason)
        return Failed(node=node, reason=reason)

    def _describe(self, action: str, node: NodeName, outcome: _Outcome) -> str:
        if isinstance(outcome, str):
            return f"{self._who()}: {outcome}"
        how = _how(outcome, self.usage.timeout_usec, self.usage.secrets)
        return f"{self._who()}: '{action}' of '{node}' {how}"

    def _who(self) -> str:
        return f"fence device '{self._device.name}' ({self._device.agent})"

    def _mapping(self) -> str:
        return f"{'PortMap=' if self.usage.node_option else '[Options]'} in {self._device.path}"

    def _deadline(self) -> float:
        return time.monotonic() + self.usage.timeout_usec / USEC_PER_SEC


async def _run(agent: str, path: str, options: Iterable[tuple[str, str]], deadline: float) -> _Outcome:
    program = shutil.which(agent, path=path)
    if program is None:
        hint = "is it executable?" if "/" in agent else "try: apt install fence-agents"
        return f"cannot find the program '{agent}'; {hint}"
    try:
        return await run(
            (program,), stdin="".join(f"{key}={value}\n" for key, value in options),
            environment={"PATH": path, "LANG": "C.UTF-8", "HOME": "/root"},
            seconds=max(deadline - time.monotonic(), 0), kept=OUTPUT_BYTES_MAX,
        )  # fmt: skip
    except OSError as error:
        return f"'{program}' cannot be started: {error.strerror}"


def _has_status(outcome: _Outcome, status: int) -> bool:
    return isinstance(outcome, Ended) and outcome.status == status


def _how(outcome: Ended | Killed, timeout: Usec, secrets: Iterable[str]) -> str:
    """Describe how an agent failed. This is the only place where its output becomes part of a message."""
    if isinstance(outcome, Killed):
        rest = "killed" if outcome.is_gone else "killed, but is stuck in the kernel"
        limit = format_span(timeout)
        return f"did not end within {limit} and was {rest}; check that the device is reachable"
    how = f"exited with {outcome.status}" if outcome.status >= 0 else f"died of signal {-outcome.status}"
    forms = sorted({form for secret in secrets for form in _forms(secret) if form}, key=len, reverse=True)
    said = _last_line(outcome.stderr, forms) or _last_line(outcome.stdout, forms)
    return f"{how}: {said}" if said else how


def without_output(message: str, node: NodeName) -> str:
    """Replace the fence agent's output in a message by a reference to the journal of ``node``."""
    found = _QUOTED.search(message)
    return f"{message[: found.end()]}; its output is in the journal of '{node}'" if found else message


def _forms(secret: str) -> list[str]:
    """List the ways in which an agent may print a value: in a command line, a URL, a request or a repr."""
    forms = []
    for text in (secret, secret.strip('"')):
        forms += [text, text and shlex.quote(text), json.dumps(text)[1:-1], repr(text)[1:-1]]
        forms += [quote(text), quote(text, safe=""), quote_plus(text)]
        forms += [html.escape(text), html.escape(text, quote=False)]
    return forms


def _last_line(text: str, secrets: list[str]) -> str:
    """Return the last informative line of the output: without secrets, printable and short."""
    if len(text.encode()) >= OUTPUT_BYTES_MAX:
        text = text.partition("\n")[2]  # the first line was cut, maybe within a secret
    if secrets:
        text = re.sub("|".join(map(re.escape, secrets)), BLANK, text)
    lines = (_PREFIX.sub("", line.strip()) for line in reversed(text.splitlines()))
    told = next((line for line in lines if line and not line.endswith(_NO_REASON)), "")
    told = told if len(told) <= REASON_LENGTH_MAX else told[: REASON_LENGTH_MAX - 1] + "…"
    return "".join(character if character.isprintable() else "?" for character in told)
