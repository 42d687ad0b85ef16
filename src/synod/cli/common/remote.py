# SPDX-License-Identifier: LGPL-2.1-or-later
"""``--host``: runs the command line with the synodctl of another machine, through ssh(1).

systemctl forwards only its bus connection. Many of our verbs also read the node's files, and those of root
are not on the bus.
"""

import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from typing import Final

from synod.api.access import Access
from synod.api.client import AgentError
from synod.api.methods import METHODS
from synod.base.errors import IndefiniteError, NoAgentError, SynodError, UsageError
from synod.base.exits import ExitStatus
from synod.base.health import Health

SSH_FAILED: Final = 255
_HOST: Final = re.compile(r"(\w[\w.@$-]*@)?(?:(\w[\w.-]*)|\[([\w:][\w:.%-]*)\])(?::(\d{1,5}))?", re.ASCII)
_READS_INPUT: Final = ("join", "site", "group", "lock", "lab")
"""For other verbs, ssh must not consume the input of the script that has called synodctl."""
_CHANGES_NOTHING: Final = (
    *(name for name, method in METHODS.items() if method.access is Access.ANYONE),
    "monitor",
    "is-active",
    "get-attribute",
    "list-tokens",
    "plan",
    "cat",
    "cat-config",
    "verify",
    "check-attribute",
    "inventory",
    "dot",
    "critical-chain",
    "plot",
)


def ssh_command(host: str, words: Sequence[str], verb: str, *, is_terminal: bool) -> list[str]:
    """Return the command for ``[USER@]HOST[:PORT]`` and synodctl's arguments. Raises UsageError."""
    if (match := _HOST.fullmatch(host)) is None:
        raise UsageError(f"'{host:.80}' is not a host; write [USER@]HOST[:PORT], and IPv6 in brackets")
    user, name, address, port = match.groups("")
    # With a terminal, ssh would otherwise report the end of each connection.
    mode = ["-t", "-oLogLevel=ERROR"] if is_terminal else ["-T"] if verb in _READS_INPUT else ["-T", "-n"]
    remote = shlex.join(["synodctl", *_without_option(words, host)])
    return ["ssh", "-x", *mode, *(["-p", port] if port else []), "--", user + name + address, remote]


def _without_option(words: Sequence[str], host: str) -> list[str]:
    option = re.compile(rf"(?:--host[=\0]|-([a-z]*)H\0?){re.escape(host)}")
    for first in range(len(words)):
        for end in (first + 1, first + 2):
            if match := option.fullmatch("\0".join(words[first:end])):
                return [*words[:first], *([f"-{match[1]}"] if match[1] else []), *words[end:]]
    raise UsageError("give --host as an argument of its own")


def run_on(host: str, words: Sequence[str], verb: str) -> int:
    """Return the exit status of the remote command. Raises SynodError if ssh fails."""
    command = ssh_command(host, words, verb, is_terminal=all(map(os.isatty, (0, 1, 2))))
    if shutil.which("ssh") is None:
        raise SynodError("--host needs ssh; install the package openssh-client")
    status = subprocess.call(["setpriv", "--pdeathsig=TERM", *command])
    if ExitStatus.SUCCESS <= status < SSH_FAILED:
        return status
    text = f"the ssh connection to '{host}' has failed"
    if verb == "is-healthy":
        raise AgentError(text, Health.CRITICAL)
    if verb in _CHANGES_NOTHING:
        raise NoAgentError(text)
    raise IndefiniteError(f"{text}; if it was established, the command may have taken effect")
