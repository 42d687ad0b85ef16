# SPDX-License-Identifier: LGPL-2.1-or-later
"""Replaces the dependencies of a unit on its addresses by Address=, where that means the same.

With Address=, the address follows its unit instead of the reverse. The placements are equal if nothing else
names the address, it waits for nothing, and the unit may run wherever the address may.
"""

from collections import Counter
from collections.abc import Mapping
from typing import Final

from synod.early.address.owner import INHERITED_KEYS, KEY, PREFIX, parse_address
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.translate.native import INTERFACE
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import format_score
from synod.planner.core.scores import add, read_score

_TIES: Final = ("Requires", "After", "ColocateWith")
_EQUAL: Final = (*INHERITED_KEYS, "Nodes", "AvoidNodes", "Where", "Priority")
"""The keys in which an address and its unit must agree."""
_SCORED: Final = ("Prefer", "PreferWith", "PreferApart")
_KEPT: Final = ("FailureLimit", "FailureExpireSec", "OnUnitFailure")
"""The keys that stay in a drop-in of the address."""
_OF_ADDRESS: Final = frozenset((*_TIES, *_EQUAL, *_SCORED, *_KEPT, "Stickiness", "Failback"))
_OF_UNITS_ALONE: Final = {"BindsTo", "RequiresAny", "SeparateFrom", "Uses", "Instances", "Influence"}
"""With these keys, an address may have to run where its unit does not."""


def attach_addresses(primitives: Mapping[str, Configured], result: Translation, *, is_held: bool) -> None:
    """Write Address=. All other keys must be final.

    ``is_held`` says that Pacemaker is in maintenance mode. A handover cannot adopt an address that has to
    follow a unit which does not run beside it.
    """
    words = (word for keys in result.units.values() for values in keys.values() for word in values)
    mentions = Counter(word.partition(".service")[0] + ".service" for word in words)
    for unit in (unit for unit in primitives if not unit.startswith(PREFIX)):
        addresses = _chain(unit, result)
        is_apart = any(primitives[one].facts.active != primitives[unit].facts.active for one in addresses)
        if not addresses or (is_held and is_apart) or not _OF_UNITS_ALONE.isdisjoint(result.units[unit]):
            continue
        if all(mentions[one] == len(_TIES) and _is_alike(one, unit, result) for one in addresses):
            _attach(addresses, unit, result)


def _chain(unit: str, result: Translation) -> list[str]:
    """List the addresses that precede a unit as in a group, in order; none if it needs anything else."""
    found: list[str] = []
    while needed := result.listed(unit, "Requires", "ColocateWith"):
        keys = result.units[unit]
        unit = needed[0]
        if set(needed) != {unit} or any(unit not in keys.get(key, ()) for key in _TIES):
            return []
        if not unit.startswith(PREFIX):
            return []
        found.insert(0, unit)
    is_free = all(set(result.listed(one, "After")) <= set(found) for one in found)
    return found if is_free else []


def _is_alike(address: str, unit: str, result: Translation) -> bool:
    ours, theirs = result.units[address], result.units[unit]
    return (
        ours.keys() <= _OF_ADDRESS
        and all(sorted(ours.get(key, ())) == sorted(theirs.get(key, ())) for key in _EQUAL)
        and _bans(theirs) <= _bans(ours)
        and (address in result.stopped) == (unit in result.stopped)
        and result.incomplete_units.isdisjoint((address, unit))
        and bool(_word(address, result))
    )


def _bans(keys: Mapping[str, list[str]]) -> set[str]:
    return {term for term in keys.get("Prefer", ()) if term.endswith(":-INFINITY")}


def _word(address: str, result: Translation) -> str:
    """Return the value of Address= for the unit of an address, or "" if the key would refuse it."""
    word = address.removeprefix(PREFIX).removesuffix(".service").replace("-", "/")
    word += "".join(f"@{line.removeprefix(INTERFACE)}" for line in result.sections[address][1:])
    try:
        return word if parse_address(word)[0] == address else ""
    except ValueError:
        return ""


def _attach(addresses: list[str], unit: str, result: Translation) -> None:
    """Move the keys of the addresses to the unit. Their scores are added, as in a group."""
    keys = result.units[unit]
    for key in _TIES:
        keys[key].remove(addresses[-1])
    members = [*(result.units[address] for address in addresses), keys]
    for key in _SCORED:
        sums: dict[str, int] = {}
        for name, _, score in (term.rpartition(":") for one in members for term in one.get(key, ())):
            sums[name] = add(sums.get(name, 0), read_score(score))
        keys[key] = [f"{name}:{format_score(score)}" for name, score in sums.items() if score]
    stickiness = 0
    for score in (score for one in members for score in one.get("Stickiness", ())):
        stickiness = add(stickiness, read_score(score))
    keys["Stickiness"] = [format_score(stickiness)] if stickiness else []
    keys["Failback"] = ["yes"] if any("Failback" in one for one in members) else []
    keys[KEY] = [_word(address, result) for address in addresses]
    result.units[unit] = {key: values for key, values in keys.items() if values}
    for address in addresses:
        result.units[address] = {
            key: values for key, values in result.units[address].items() if key in _KEPT
        }
        result.sections[address], result.owners[address] = [], unit
