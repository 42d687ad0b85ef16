# SPDX-License-Identifier: LGPL-2.1-or-later
"""The lab's power switch (``python3 -m synod.lab.fence LAB``), through which nodes fence each other.

Like a real device, the switch is reached over the network: it listens on a TCP port at the address of
``outside``. A cut between a node and ``outside`` therefore also keeps that node from fencing. "Off" is
Lab.kill(). The switch runs on the host in a control group of the lab, and is killed with the lab.

The client is fence_synod_lab(8). It authenticates with a token that is stored in the lab's state directory.
A request is the line ``TOKEN VERB [NODE]``, and the reply is ``ok TEXT`` or ``error TEXT``. Tests can inject
a ``Fault``.
"""

import contextlib
import hmac
import json
import os
import secrets
import socket
import subprocess
import sys
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Final

from synod.base.errors import SynodError
from synod.lab import cgroup, machine, network, state
from synod.lab.cluster import Lab
from synod.lab.process import LabError, wait_until
from synod.lab.state import OUTSIDE

PORT: Final = 8471
DEVICE: Final = "/etc/synod/fence.d/lab.fence"
VERBS: Final = ("off", "on", "reboot", "status", "monitor", "list")

_CLIENT_SEC: Final = 5.0
_START_SEC: Final = 15.0
_LINE_BYTES_MAX: Final = 256
_HELD_MAX: Final = 64
_JOIN: Final = 'while [ "$1" != -- ]; do echo $$ >"$1"; shift; done; shift; exec setsid --fork "$@"'
_INSTALL: Final = 'umask 077 && mkdir -p "$(dirname "$1")" && cat >"$1.new" && mv "$1.new" "$1"'


class Fault(StrEnum):
    """A malfunction of the switch that a test can inject."""

    LIE = "lie"
    """The switch reports success without switching. Its replies to ``status`` remain correct."""
    HANG = "hang"
    """The switch accepts the request and never replies."""
    FAIL = "fail"
    """The switch replies with an error."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Switch:
    """The address, port and access token of a lab's switch."""

    address: str
    port: int
    token: str


def start(name: str) -> Switch:
    """Start the switch of an existing lab unless it is already running; return how to reach it."""
    lab = state.load(name)
    group = machine.group(name, "switch")
    if not cgroup.members(group):
        _record(name).unlink(missing_ok=True)
        files = map(str, cgroup.make(group))
        environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
        with Path(lab.directory, name, "switch.log").open("ab") as log:
            server = (sys.executable, "-P", "-m", "synod.lab.fence", name)
            subprocess.run(
                ("sh", "-c", _JOIN, "sh", *files, "--", *server),
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                check=True,
            )
    if not wait_until(_record(name).exists, timeout=_START_SEC):
        raise LabError(f"the switch of lab '{name}' did not start; see {lab.directory}/{name}/switch.log")
    return Switch(**json.loads(_record(name).read_text(encoding="utf-8")))


def install(lab: Lab, settings: str = "") -> None:
    """Start the switch, and install it as the fence device for all nodes on every node that is on.

    ``settings`` are additional lines for the [Device] section; see synod.fence(5).
    """
    switch = start(lab.name)
    text = (
        f"[Device]\nAgent=fence_synod_lab\nNodes={' '.join(lab.state.nodes)}\n{settings}\n"
        f"[Options]\nip={switch.address}\nipport={switch.port}\npassword={switch.token}\n"
    )
    for node in lab.state.nodes:
        if lab.is_on(node):
            lab.exec(node, ("sh", "-c", _INSTALL, "sh", DEVICE), stdin=text)


def set_fault(name: str, fault: Fault | None) -> None:
    """Inject a fault into a lab's switch for all following requests. None clears the fault."""
    file = _fault(name)
    if fault is None:
        file.unlink(missing_ok=True)
    else:
        file.write_text(fault, encoding="utf-8")


def serve(name: str) -> None:
    """Serve requests one at a time, until this process is killed with the lab."""
    lab = state.load(name)
    switch = Switch(address=lab.address(OUTSIDE), port=PORT, token=secrets.token_hex(16))
    held: list[socket.socket] = []
    with _listen(name, switch) as listener:
        draft = _record(name).with_suffix(".new")
        with open(draft, "w", encoding="utf-8", opener=_private) as file:
            json.dump({"address": switch.address, "port": switch.port, "token": switch.token}, file)
        draft.rename(_record(name))
        while True:
            connection = listener.accept()[0]
            # A client may disconnect at any moment.
            with contextlib.suppress(OSError):
                connection.settimeout(_CLIENT_SEC)
                if _answer(name, switch, connection):
                    connection.close()
                    continue
            held = [*held, connection][-_HELD_MAX:]


def _answer(name: str, switch: Switch, connection: socket.socket) -> bool:
    """Serve a client; return whether a reply was sent."""
    with connection.makefile("rb") as lines:
        words = lines.readline(_LINE_BYTES_MAX).decode("ascii", "replace").split()
    token, verb, *rest = [*words, "", ""][:3]
    fault = _fault(name).read_text(encoding="utf-8") if _fault(name).exists() else ""
    if not hmac.compare_digest(token.encode(), switch.token.encode()):
        text = "error wrong password"
    elif fault == Fault.HANG:
        return False
    elif fault == Fault.FAIL:
        text = "error the switch is out of order"
    else:
        try:
            text = f"ok {_act(Lab.attach(name), verb, rest[0], is_lying=fault == Fault.LIE)}"
        except SynodError as error:
            text = f"error {error}"
    connection.sendall(f"{text}\n".encode())
    return True


def _act(lab: Lab, verb: str, node: str, *, is_lying: bool) -> str:
    if verb not in VERBS:
        raise LabError(f"unknown action '{verb}'; the switch supports: {', '.join(VERBS)}")
    if verb == "monitor":
        return ""
    if verb == "list":
        return " ".join(f"{name},{_power(lab, name)}" for name in lab.state.nodes)
    if verb == "status" or is_lying:
        return _power(lab, node)
    if verb in ("off", "reboot"):
        lab.kill(node)
    if verb in ("on", "reboot"):
        lab.boot(node, wait=False)
    return _power(lab, node)


def _power(lab: Lab, node: str) -> str:
    """Return "on" or "off". A node that is resetting is on, although it briefly has no init process."""
    lab.is_on(node)  # raises NoSuchObjectError for an unknown node
    return "on" if cgroup.members(machine.group(lab.name, node)) else "off"


def _listen(name: str, switch: Switch) -> socket.socket:
    with network.entered(state.namespace(name, OUTSIDE)):
        return socket.create_server((switch.address, switch.port))


def _record(name: str) -> Path:
    return state.RUN / name / "switch.json"


def _fault(name: str) -> Path:
    return state.RUN / name / "switch.fault"


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


if __name__ == "__main__":
    try:
        serve(sys.argv[1])
    except SynodError as error:
        sys.exit(f"lab: {error}")
