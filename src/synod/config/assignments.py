# SPDX-License-Identifier: LGPL-2.1-or-later
"""Formats an annotation as the keys of ``[X-Synod]``: the inverse of the parsers in terms.py."""

from collections.abc import Mapping
from typing import Any, Final

from synod.base.usec import format_span
from synod.config.keys import LIST_KEYS, SCALAR_KEYS, TERM_KEYS
from synod.config.terms import split_share
from synod.early.gating import SHARE_KEYS
from synod.model.spec import HEALTH_INTERVAL_OFF, NEGATION

_WORDS: Final = {
    "RogueCopy": ("alarm", "stop"),
    "LossPolicy": ("freeze", "stop"),
    "OnStopFailure": ("block", "fence"),
    "MoveMode": ("stop-first", "start-first"),
    "OnQuorumLoss": ("freeze", "stop"),
}
"""The words for false and true, unless they are no and yes."""


def assignments(spec: Mapping[str, Any]) -> dict[str, str]:
    """Return the value of each key as it would be written in a unit file. Defaults are included.

    ``spec`` has the fields of UnitSpec, with the items of lists as text. An empty value is omitted, and
    so is a key whose field an agent of another version lacks.
    """
    shares = {split_share(text)[1]: text for text in spec.get("shares", ())}
    lists = LIST_KEYS | {key: field for key, (field, _) in TERM_KEYS.items()}
    found = {}
    for key, field in lists.items():
        items = [shares.get(one, one) if key in SHARE_KEYS else one for one in spec.get(field, ())]
        if key == "Ticket":
            items += [NEGATION + one for one in spec.get("absent_tickets", ())]
        found[key] = " ".join(items)
    found |= {key: _scalar(key, spec) for key, (field, _) in SCALAR_KEYS.items() if field in spec}
    return {key: value for key, value in found.items() if value}


def _scalar(key: str, spec: Mapping[str, Any]) -> str:
    value = spec[SCALAR_KEYS[key][0]]
    if key == "Instances" and value is None:
        return "1" if spec.get("is_floating") else "all"
    if key == "LossPolicy" and spec.get("fences_without_ticket"):
        return "fence"
    if key == "OnNodeShutdown":
        return "wait" if value is None else f"wait:{format_span(value)}" if value else "move"
    if key.endswith("Sec"):
        return "infinity" if value == HEALTH_INTERVAL_OFF else format_span(value)
    return _WORDS.get(key, ("no", "yes"))[value] if isinstance(value, bool) else str(value)
