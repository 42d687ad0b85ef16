# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds and runs fence_* agents, the programs that control a certain kind of power switch.

No text that leaves this module contains the value of a secret option. core/attempt.py decides what the
answers prove.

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
from dataclasses import replace
from pathlib import Path
from typing import Final
from urllib.parse import quote, quote_plus

from synod.base.errors import NoSuchObjectError, RefusedError
from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_SEC, Usec, format_span
from synod.fence.config import AGENT_NAME, plain_plug
from synod.fence.core.protocol import Answer, Device, Run
from synod.fence.core.results import Power
from synod.fence.disk import agents as disk_agents
from synod.fence.disk.agents import SILENCE_PREFIX
from synod.fence.metadata import Metadata, parse_metadata
from synod.loop.process import Ended, Killed, run

PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
REASON_LENGTH_MAX: Final = 200
OUTPUT_BYTES_MAX: Final = 128 << 10
"""How much of an agent's output is kept: ten times the longest metadata in fence-agents 4.16."""
BLANK: Final = "***"
METADATA_USEC: Final = Usec(20 * USEC_PER_SEC)
"""The time limit for the action "metadata". The agents for clouds load large libraries first."""
NO_AGENTS: Final = ("fence_ack_manual", "fence_kdump_send", "fence_node", "fence_tool", "fence_virtd")
"""Programs that are named like fence agents, and must not be run to find out."""

_STATUS_OFF: Final = 2

# The agents' common library (fencing.py) logs to standard error, and ends with this advice.
_PREFIX: Final = re.compile(r"\d{4}-\d\d-\d\d [\d:,]+ [A-Z]+: |(?:ERROR|WARNING):root:")
_NO_REASON: Final = "Please use '-h' for usage"
_ALREADY_OFF: Final = "Already OFF"
"""The library prints this if it has not switched anything."""
_EXITED, _SIGNALED, _QUOTE = "exited with", "died of signal", ": "
_QUOTED: Final = re.compile(rf"(?:{re.escape(_EXITED)}|{re.escape(_SIGNALED)}) \d+(?={re.escape(_QUOTE)})")
"""The mark before an agent's output, built from the parts that _how() writes.

It is a format: a message may be embedded in others, and without_output() must still find the output.
"""

_Outcome = Ended | Killed | str
"""The result of running an agent. A string is the reason why it could not be started."""


class Catalog:
    """The installed agents."""

    def __init__(self, path: str = PATH) -> None:
        self._path = path

    def names(self) -> list[str]:
        """Return the sorted names of the agents in the search path."""
        found = {file.name for folder in self._path.split(":") for file in Path(folder).glob("fence_*")}
        names = filter(AGENT_NAME.fullmatch, found.difference(NO_AGENTS))
        return sorted(name for name in names if shutil.which(name, path=self._path))

    async def describe(self, name: str) -> Metadata:
        """Return the metadata of one of names(). Raises NoSuchObjectError, or RefusedError if it fails."""
        if name not in self.names():
            raise NoSuchObjectError(f"no fence agent {name[:80]!r} is installed; try: fencectl list-agents")
        found = await self.read(name)
        if isinstance(found, str):
            raise RefusedError(found)
        return found

    async def read_all(self, agents: Iterable[str]) -> dict[str, Metadata | str]:
        """Return the metadata of agents, given by name or path; or for each why it gives none."""
        names = list(dict.fromkeys(agents))
        return dict(zip(names, await asyncio.gather(*map(self.read, names)), strict=True))

    async def read(self, agent: str) -> Metadata | str:
        """Return the metadata of an agent within METADATA_USEC, or why it gives none."""
        if agent in disk_agents.SUMMARIES:  # they are a part of this package
            return parse_metadata(disk_agents.metadata(agent))
        deadline = time.monotonic() + METADATA_USEC / USEC_PER_SEC
        outcome = await _run(agent, self._path, [("action", "metadata")], deadline)
        if isinstance(outcome, str):
            return outcome
        if isinstance(outcome, Killed) or outcome.status != 0:
            return f"'metadata' of {agent} {_how(outcome, METADATA_USEC, ())}"
        try:
            return parse_metadata(outcome.stdout)
        except ValueError as error:
            return f"{agent} gives no metadata: {error}; is it a fence agent?"

    def version(self, agent: str) -> tuple[int, int] | None:
        """Return a value that changes with an agent's program; None if that is missing."""
        program = shutil.which(agent, path=self._path)
        try:
            status = Path(program).stat() if program else None
        except OSError:
            return None
        return (status.st_ino, status.st_ctime_ns) if status else None


def can_list(device: Device) -> bool:
    """Return whether the device's agent has ports, and an action to list them."""
    return bool(device.plugs) and "list" in device.actions


async def call(order: Run, path: str) -> Answer:
    """Run an action until its deadline on CLOCK_MONOTONIC. Cancelling kills the agent.

    The action "list" fails if the list lacks one of the node's ports.
    """
    device, action = order.device, order.action
    options = [("action", action), *device.options]
    outcome = await _run(device.agent, path, options, order.deadline / USEC_PER_SEC)
    answer = Answer(realtime_usec=int(time.time() * USEC_PER_SEC))
    if isinstance(outcome, str):
        return replace(answer, problem=f"{device}: {outcome}")
    if isinstance(outcome, Killed) or outcome.status not in (0, _STATUS_OFF if action == "status" else 0):
        how = _how(outcome, order.limit_usec, device.secrets)
        problem = f"{device}: '{action}' of '{device.node}' {how}"
        return replace(answer, problem=problem, is_timeout=isinstance(outcome, Killed))
    if action == "list":
        return replace(answer, problem=_unlisted(device, outcome.stdout))
    if outcome.status == _STATUS_OFF or (action == "off" and _ALREADY_OFF in outcome.stdout):
        # Some agents report every state but "on" as off, even that of a port which does not exist.
        if order.checks_port and can_list(device):
            listed = await call(replace(order, action="list"), path)
            if listed.problem:
                return listed
        if not device.needs_silence:
            return replace(answer, power=Power.OFF)
        if (seconds := outcome.stdout.strip().removeprefix(SILENCE_PREFIX)).isdecimal():
            return replace(answer, power=Power.OFF, silence_usec=int(seconds) * USEC_PER_SEC)
        return replace(answer, problem=f"{device} has not reported its wait; reboot this node")
    return replace(answer, power=Power.ON) if action == "status" else answer


def _unlisted(device: Device, output: str) -> str:
    """Look the node's ports up in lines of the form PORT,ALIAS; return a problem, or an empty string."""
    separator = dict(device.options).get("separator", "").strip('"') or ","
    rows = [line.split(separator) for line in output.splitlines() if separator in line]
    # An agent that cannot list prints a notice, and succeeds. A list that was cut shows nothing either.
    if not rows or len(output.encode()) >= OUTPUT_BYTES_MAX:
        return ""
    listed = {plain_plug(name.strip()).lower() for row in rows for name in row}
    for plug in device.plugs:
        # Agents for chained PDUs take SWITCH:PORT, and list the ports of that switch.
        if listed.isdisjoint((plug.lower(), plug.rpartition(":")[2])):
            return f"{device} lists no port '{plug}' for '{device.node}'; check {device.mapping}"
    return ""


async def _run(agent: str, path: str, options: Iterable[tuple[str, str]], deadline: float) -> _Outcome:
    program = shutil.which(agent, path=path)
    if program is None:
        hint = "is it executable?" if "/" in agent else "try: apt install fence-agents"
        return f"cannot find the program '{agent}'; {hint}"
    try:
        return await run(
            (program,),
            stdin="".join(f"{key}={value}\n" for key, value in options),
            environment={"PATH": path, "LANG": "C.UTF-8", "HOME": "/root"},
            seconds=max(deadline - time.monotonic(), 0),
            kept=OUTPUT_BYTES_MAX,
        )
    except OSError as error:
        return f"'{program}' cannot be started: {error.strerror}"


def _how(outcome: Ended | Killed, timeout: Usec, secrets: Iterable[str]) -> str:
    """Describe how an agent failed. This is the only place where its output becomes part of a message."""
    if isinstance(outcome, Killed):
        rest = "killed" if outcome.is_gone else "killed, but is stuck in the kernel"
        limit = format_span(timeout)
        return f"did not end within {limit} and was {rest}; check that the device is reachable"
    how = f"{_EXITED} {outcome.status}" if outcome.status >= 0 else f"{_SIGNALED} {-outcome.status}"
    forms = sorted({form for secret in secrets for form in _forms(secret) if form}, key=len, reverse=True)
    said = _last_line(outcome.stderr, forms) or _last_line(outcome.stdout, forms)
    return f"{how}{_QUOTE}{said}" if said else how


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
