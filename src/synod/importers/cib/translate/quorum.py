# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates no-quorum-policy to OnQuorumLoss=, and reports a cluster that needs a witness."""

from typing import Final

from synod.importers.cib.load import Loaded
from synod.importers.cib.translate.corosync import Votes
from synod.importers.cib.translate.translation import Translation
from synod.log.protocol.two_node import PAIR

_OPTION: Final = "no-quorum-policy"
_RESETS: Final = "the units are stopped, and their node is reset only if that fails"
_DIFFERENCES: Final = {
    "ignore": "no unit starts without a quorum, unless you give it AllowOverlap=yes",
    "fence": _RESETS,
    "suicide": _RESETS,
}


def translate_quorum(loaded: Loaded, votes: Votes, result: Translation) -> None:
    """Add OnQuorumLoss=. The units must have their Instances=, and the fence devices their files."""
    pairs = loaded.option_elements(_OPTION)
    origin = next(iter(pairs), loaded.configuration)
    result.tick(*pairs)
    policy = loaded.options.values.get(_OPTION, "stop").casefold()
    if policy in _DIFFERENCES:
        result.change(origin, f"{_OPTION}={policy}", _DIFFERENCES[policy])
    # With two_node, corosync never takes the quorum from a running node. OnQuorumLoss=stop would stop the
    # units whenever the other node is lost.
    if policy not in ("freeze", "ignore") and not votes.is_two_node:
        kept = set(result.bases.values()) if policy == "demote" else set()
        stopping = [unit for unit in result.units if unit not in kept]
        per_node = [unit for unit in stopping if result.units[unit].get("Instances") == ["all"]]
        for unit in stopping:
            if unit not in per_node:
                result.say(unit, "OnQuorumLoss", "stop")
        if per_node and pairs:
            names = ", ".join(result.origins[unit].id for unit in per_node)
            result.drop(origin, f"{_OPTION}={policy} for {names}", "with Instances=all a unit keeps running")
    result.has_witness = votes.has_device
    if len(result.nodes) == PAIR and not votes.has_device and len(result.fenced_nodes) < PAIR:
        result.has_witness = True
        hint = "add one of these, or a takeover waits for 'synodctl confirm-off'; see synod-quorum(7)"
        text = "two nodes need a witness, a fence device for each, or a shared disk"
        result.change(loaded.configuration, text, hint)
