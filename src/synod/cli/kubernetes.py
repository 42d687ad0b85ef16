# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-kubernetes.service(8): keeps the out-of-service taint on the nodes that are proved to be off.

The program compares two states and keeps none of its own, so any number of nodes may run it. The taint is
described under "Non-graceful node shutdown handling" in the documentation of Kubernetes.

A hook at the fencing would not do, because it is not repeated if the API server is down.
"""

import json
import subprocess
import sys
import time
from collections.abc import Mapping
from typing import Any, Final

from synod.api import methods
from synod.api.parameters import NoParams
from synod.base.errors import SynodError
from synod.cli.common.client import query
from synod.cli.common.output import clean
from synod.early.standard_streams import ensure_standard_streams

TAINT: Final = {"key": "node.kubernetes.io/out-of-service", "value": "synod", "effect": "NoExecute"}
"""Kubernetes ignores the value, which tells this taint from an administrator's."""
LABEL: Final = "synod-node"
POLL_SEC: Final = 1.0
"""The interval between queries of the local agent."""
RETRY_SEC: Final = 3.0
"""The pause after an error."""
RESYNC_SEC: Final = 60.0
"""The interval between comparisons while no proof changes. They find the changes in Kubernetes."""
KUBECTL_SEC: Final = 15.0
"""The timeout of kubectl. The API server that it reaches may be on the node that is off."""

Object = Mapping[str, Any]
Proofs = Mapping[str, bool | None]
"""For each member, whether it is proved to be off; None if the agent cannot tell."""


def member_of(node: Object) -> str:
    """Return the name in Synod of a Node object of Kubernetes.

    No attribute in Synod gives it, or a satellite could have another machine tainted.
    """
    return str(node["metadata"].get("labels", {}).get(LABEL, node["metadata"]["name"]))


def patch_for(node: Object, proofs: Proofs) -> Object | None:
    """Return the merge patch (RFC 7396) that a Node object needs, or None.

    The patch replaces all taints. With its resourceVersion, the API server refuses it after another change.
    """
    is_off, taints = proofs.get(member_of(node)), node.get("spec", {}).get("taints", [])
    same = [taint for taint in taints if (taint["key"], taint["effect"]) == (TAINT["key"], TAINT["effect"])]
    if is_off and not same:
        wanted = [*taints, TAINT]
    elif is_off is False and same and same[0].get("value") == TAINT["value"]:
        wanted = [taint for taint in taints if taint not in same]
    else:
        return None
    return {"metadata": {"resourceVersion": node["metadata"]["resourceVersion"]}, "spec": {"taints": wanted}}


def _proofs() -> Proofs:
    return {row["name"]: row["proved_off"] for row in query(methods.LIST_NODES, NoParams())}


def _kubectl(*words: str) -> Any:
    """Run kubectl, and return the JSON that it prints. After a SynodError, a change may have been made."""
    argv, what = ("kubectl", *words, "--output=json"), f"kubectl {' '.join(words[:2])}"
    try:
        done = subprocess.run(
            argv, input="", capture_output=True, errors="replace", timeout=KUBECTL_SEC, check=True
        )
        return json.loads(done.stdout)
    except OSError as error:
        raise SynodError(f"cannot run kubectl: {error.strerror}; install it, or set PATH") from None
    except subprocess.TimeoutExpired:
        raise SynodError(f"{what} has not ended within {KUBECTL_SEC:.0f} s") from None
    except subprocess.CalledProcessError as error:
        reason = error.stderr.strip().rpartition("\n")[2]
        raise SynodError(f"{what} has failed: {reason}") from None
    except ValueError:
        raise SynodError(f"{what} has printed no JSON") from None


def _reconcile() -> tuple[Proofs, str]:
    """Correct all taints. Return the proofs that were used and a summary, or raise SynodError."""
    nodes = _kubectl("get", "nodes")["items"]
    proofs, errors = _proofs(), []
    for node in nodes:
        name, member = node["metadata"]["name"], member_of(node)
        if (patch := patch_for(node, proofs)) is None:
            continue
        try:
            if _proofs().get(member) != proofs[member]:  # the earlier patches may have taken long
                raise SynodError(f"the state of '{member}' has changed")
            _kubectl("patch", f"node/{name}", "--type=merge", f"--patch={json.dumps(patch)}")
        except SynodError as error:
            errors.append(error)
            continue
        verb, reason = ("Tainted", "is proved to be off") if proofs[member] else ("Untainted", "is back")
        _log(f"{verb} the Kubernetes node '{name}', because '{member}' {reason}.")
    if errors:
        raise errors[0]
    return proofs, _summary(nodes, proofs)


def _summary(nodes: list[Object], proofs: Proofs) -> str:
    if all(is_off is None for is_off in proofs.values()):
        return "Changing no taint until this node is online and has a quorum."
    others = [node["metadata"]["name"] for node in nodes if member_of(node) not in proofs]
    text = f"Managing the taint of {len(nodes) - len(others)} of {len(nodes)} Kubernetes nodes."
    return f"{text} Not matched by name or by the label {LABEL}: {', '.join(others)}." if others else text


def _log(text: str, prefix: str = "") -> None:
    sys.stderr.write(f"{prefix}{clean(text)}\n")


def main() -> None:
    """Run until a signal ends the process. A summary or an error is logged when it differs from the last."""
    ensure_standard_streams()
    applied: Proofs | None = None
    due, text, logged = 0.0, "", ""
    while True:
        try:
            if _proofs() != applied or due <= time.monotonic():
                applied, text = _reconcile()
                due = time.monotonic() + RESYNC_SEC
        except SynodError as error:
            applied, text = None, f"Cannot update the taints, retrying: {error}"
        if text != logged:
            _log(logged := text, "<4>" if applied is None else "")  # a warning; see sd-daemon(3)
        time.sleep(RETRY_SEC if applied is None else POLL_SEC)
