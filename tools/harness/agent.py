# SPDX-License-Identifier: LGPL-2.1-or-later
"""What the agent of a node says, asked as synodctl(1) does but without its start."""

import json
import socket
from collections.abc import Iterable, Sequence
from typing import Any, Final

from synod.base.errors import TimedOutError
from synod.lab.cluster import Lab
from synod.lab.process import wait_until

ASK_SEC: Final = 60.0


def ask(lab: Lab, node: str, method: str, **parameters: str) -> Any:
    """Return the answer, nothing for a refusal; raises OSError where no agent answers."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(ASK_SEC)
        connection.connect(f"/proc/{lab.pid(node)}/root/run/synod/agent.sock")
        connection.sendall(json.dumps({"method": method, "params": parameters}).encode() + b"\n")
        with connection.makefile() as lines:
            answers = (json.loads(line) for line in lines)
            return next((answer["data"] for answer in answers if "exit" in answer), None) or {}


def wait_reported(lab: Lab, nodes: Sequence[str], units: Iterable[str], seconds: float = 120.0) -> None:
    """Wait until all these nodes have reported the annotations of all these units; raise TimedOutError."""
    left = list(units)

    def are_reported() -> bool:
        while left and set(nodes) <= set(ask(lab, nodes[0], "show", unit=left[-1]).get("reports", ())):
            left.pop()
        return not left

    if not wait_until(are_reported, timeout=seconds, poll=0.1):
        raise TimedOutError(f"the cluster does not know {left[-1]}")
