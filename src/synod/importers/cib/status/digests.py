# SPDX-License-Identifier: LGPL-2.1-or-later
"""Compares parameter digests, to find out whether a resource was started with its current parameters.

The digests use MD5 because Pacemaker does. They serve no security purpose.
"""

from enum import Enum
from hashlib import md5
from xml.sax.saxutils import escape

from synod.importers.cib.parse.dates import read_msec
from synod.importers.cib.parse.resources import Configured, Inventory
from synod.importers.cib.parse.rules import Scope, read_block
from synod.importers.cib.status.history import Entry
from synod.importers.cib.status.on_fail import find_operation, operation_meta
from synod.planner.core.scores import read_integer

_FENCE_ONLY = ("provides", "stonith-timeout")


class Match(Enum):
    """The result of comparing a recorded digest with the current parameters."""

    SAME = "same"
    UNKNOWN = "unknown"
    CHANGED = "changed"
    RESTART = "restart"
    """A parameter has changed that cannot be applied without a restart."""


def check(inventory: Inventory, one: Configured, entry: Entry, node: str) -> Match:
    """Compare the recorded parameters of an operation with the parameters that it would get now."""
    if one.is_implicit:
        return Match.SAME
    get = entry.element.get
    whole, restart = get("op-digest"), get("op-restart-digest")
    parameters, has_own = _parameters(inventory, one, entry, node)
    if restart is not None:
        forced = get("op-force-restart")
        names = (forced or "").split()
        kept = {name: value for name, value in parameters.items() if forced is None or name in names}
        if digest(kept) != restart:
            return Match.RESTART
    if whole is None:
        return Match.UNKNOWN
    if digest(parameters) == whole:
        return Match.SAME
    return Match.RESTART if has_own and not entry.interval else Match.CHANGED


def is_same_but_for_secrets(inventory: Inventory, one: Configured, entry: Entry, node: str) -> bool:
    """Return whether the parameters differ only in secrets, which a saved CIB may hide."""
    secure = entry.element.get("op-secure-digest")
    if secure is None:
        return False
    parameters, _ = _parameters(inventory, one, entry, node)
    hidden = (entry.element.get("op-secure-params") or "").split()
    shown = {name: value for name, value in parameters.items() if name not in hidden}
    version = [read_integer(part) for part in (entry.element.get("crm_feature_set") or "0").split(".")]
    if version < [3, 16]:
        shown = {
            name: value
            for name, value in shown.items()
            if name != "CRM_meta_timeout" and not (one.facts.is_device and _is_fence_parameter(name))
        }
    return digest(shown) == secure


def _is_fence_parameter(name: str) -> bool:
    return name.startswith("pcmk_") or name in _FENCE_ONLY


def digest(parameters: dict[str, str]) -> str:
    """Return Pacemaker's digest of the parameters, which are sorted by name."""
    words = "".join(
        f' {name}="{escape(value, {chr(34): "&quot;", chr(10): "&#10;", chr(9): "&#9;", chr(13): "&#13;"})}"'
        for name, value in sorted(parameters.items())
    )
    return md5(f" <parameters{words}/>\n".encode(), usedforsecurity=False).hexdigest()


def _parameters(
    inventory: Inventory, one: Configured, entry: Entry, node: str
) -> tuple[dict[str, str], bool]:
    options = inventory.options
    found = dict(inventory.parameters(one, node))
    operation = find_operation(one, entry.task, entry.interval)
    own: dict[str, str] = {}
    if operation is not None:
        row = inventory.members.nodes.get(node)
        scope = Scope(now=options.now, node=row.attributes if row is not None else {})
        read_block(operation, "instance_attributes", scope, own)
    found = own | found
    found = {
        name: value
        for name, value in found.items()
        if not name.startswith("CRM_meta_") and name not in ("id", "pcmk_external_ip")
    }
    if entry.interval:
        timeout = operation_meta(one, options, entry.task, entry.interval).get("timeout")
        found["CRM_meta_timeout"] = str(read_msec(timeout) or 20_000)
    return found, bool(own)
