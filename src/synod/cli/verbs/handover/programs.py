# SPDX-License-Identifier: LGPL-2.1-or-later
"""Queries the Pacemaker and the systemd of this node through their programs."""

import subprocess
import tempfile
import time
from pathlib import Path
from typing import Final

from synod.base.errors import RefusedError, SynodError, TimedOutError
from synod.importers.cib.handover import require_settled
from synod.importers.cib.load import Loaded, load_file
from synod.model.unit_state import DOWN_STATES

PACEMAKER: Final = "pacemaker.service"
_TIMEOUT_SEC: Final = 1800
"""Probes and restarts have timeouts of their own. This only ends the wait for a program that hangs."""
_POLL_SEC: Final = 0.5


def run(*argv: str) -> str:
    """Return the output of a program, stripped. Raises SynodError if it fails, or OSError."""
    try:
        done = subprocess.run(
            argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=_TIMEOUT_SEC, check=False
        )
    except subprocess.TimeoutExpired:
        raise TimedOutError(f"'{' '.join(argv)}' has not ended within {_TIMEOUT_SEC} s") from None
    if done.returncode:
        said = " ".join(done.stderr.split())
        raise SynodError(f"'{' '.join(argv)}' exited with {done.returncode}: {said}")
    return done.stdout.strip()


def unit_property(unit: str, name: str) -> str:
    """Return a property of a local unit. Raises like run()."""
    return run("systemctl", "show", "--value", f"--property={name}", "--", unit)


def is_down(unit: str) -> bool:
    """Return whether a local unit is inactive or has failed. Raises like run()."""
    return unit_property(unit, "ActiveState") in DOWN_STATES


def probe() -> tuple[str, Loaded]:
    """Have Pacemaker probe all resources here. Return its name of this node, and its CIB. Raises SynodError.

    In maintenance mode no monitor runs, so the CIB alone would miss a resource that was moved by hand.
    """
    if is_down(PACEMAKER):
        raise RefusedError(f"{PACEMAKER} is not running, and has to probe the resources; start it")
    if unit_property(PACEMAKER, "KillMode") not in ("process", "none"):
        raise RefusedError(f"a stop of {PACEMAKER} could kill daemons; restore its KillMode=process")
    host = run("crm_node", "--name")
    if _query().options.is_on("maintenance-mode"):  # otherwise the results could cause a recovery
        _refresh(host)
    loaded = _query()
    require_settled(loaded, "cibadmin --query")
    return host, loaded


def _refresh(host: str) -> None:
    """Wait until new results have replaced a node's history, and the coordinator has nothing left to do.

    ``crm_resource --wait`` may also wait for actions that maintenance mode prevents.
    """
    old, deadline = _operations(host), time.monotonic() + _TIMEOUT_SEC
    run("crm_resource", "--refresh", "--node", host)
    while time.monotonic() < deadline:
        time.sleep(_POLL_SEC)
        coordinator = run("crmadmin", "--dc_lookup").rpartition(" ")[2]
        has_begun = not old or _operations(host) - old
        if has_begun and "S_IDLE" in run("crmadmin", f"--status={coordinator}"):
            return
    raise TimedOutError(f"Pacemaker has not probed the resources of {host}; see: crm_mon --one-shot")


def _operations(host: str) -> set[str]:
    """Return the unique keys of the operations in a node's history."""
    states = (one for one in _query().status.all("node_state") if one.get("uname") == host)
    return {key for state in states for one in state.walk() if (key := one.get("transition-key"))}


def _query() -> Loaded:
    with tempfile.NamedTemporaryFile(dir="/run", prefix="cib-", buffering=0) as file:  # it has passwords
        file.write(run("cibadmin", "--query").encode())
        return load_file(Path(file.name))
