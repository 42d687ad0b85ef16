# SPDX-License-Identifier: LGPL-2.1-or-later
"""What only some storms have: rare keys, and administrators who meddle with jobs that are under way.

All of it is added to a finished draw, with dice of its own: the other storms are what they were.
"""

from dataclasses import replace
from typing import Final

from synod.base.ids import NodeName
from synod.base.usec import USEC_PER_MSEC
from synod.model.attributes import NAME, Condition, Operator
from synod.model.shares import Share
from synod.model.spec import UnitSpec
from synod.sim.clock import Dice
from synod.sim.deeds import Deed

RARELY: Final = 0.3
"""The share of storms that have each of these."""
_CAUSES: Final = ("start", "stop", "restart", "startd", "stopd", "move", "crash")
_MEDDLING: Final = ("cancel", "cancel", "timeout", "restartd", "restartd", "reloadunit")


def with_rare_keys(dice: Dice, specs: list[UnitSpec], names: tuple[NodeName, ...]) -> list[UnitSpec]:
    """Return the units of a storm, perhaps with more dependencies."""
    if dice.fork("beyond").chance(RARELY):
        specs = _with_choices(dice.fork("choices"), specs, names)
    return _with_groups(dice.fork("groups"), specs) if dice.fork("circles").chance(RARELY) else specs


def _with_choices(dice: Dice, specs: list[UnitSpec], names: tuple[NodeName, ...]) -> list[UnitSpec]:
    """Add what systemd has no word for: turns, one of several providers, and certain instances of one."""
    found: list[UnitSpec] = []
    for place, spec in enumerate(specs):
        earlier = [one.unit for one in specs[:place]]
        spare = tuple(name for name in earlier if name not in spec.needed)[-2:]
        several = [one for one in specs[:place] if one.instances != 1 and one.unit in spec.needed]
        on_node = Condition(attribute=NAME, operator=Operator.EQUAL, value=dice.pick(names))
        shares = tuple(
            dice.pick((Share(unit=one.unit, count=2), Share(unit=one.unit, where=(on_node,))))
            for one in several if dice.chance(0.5)
        )  # fmt: skip
        changed = replace(
            spec,
            serialize=tuple(name for name in earlier if dice.chance(0.4)),
            requires_any=spare if dice.chance(0.5) else (),
            after_any=tuple(earlier[-2:]) if dice.chance(0.3) else (),
            shares=shares,
        )
        found.append(changed)
    return found


def _with_groups(dice: Dice, specs: list[UnitSpec]) -> list[UnitSpec]:
    """Add keys that point at later units, as those of a target do: what is pulled in may form circles."""
    found: list[UnitSpec] = []
    for place, spec in enumerate(specs):
        later = [one.unit for one in specs[place + 1 :]]
        changed = replace(
            spec,
            wants=(*spec.wants, *(name for name in later if dice.chance(0.3))),
            before=tuple(name for name in later if dice.chance(0.2)),
            propagates_reload_to=tuple(name for name in later if dice.chance(0.2)),
            propagates_stop_to=(*spec.propagates_stop_to, *(name for name in later if dice.chance(0.1))),
            conflicts=(*spec.conflicts, *(name for name in later if dice.chance(0.05))),
        )
        found.append(changed)
    return found


def with_meddling(dice: Dice, deeds: list[Deed]) -> list[Deed]:
    """Return the deeds of a storm, perhaps with others that meet the jobs which they have caused."""
    if not dice.fork("meddler").chance(RARELY):
        return deeds
    own, found = dice.fork("meddling"), list[Deed]()
    for deed in deeds:
        found.append(deed)
        if deed.name in _CAUSES and own.chance(0.5):
            after_usec = own.between(1, own.pick((20, 200, 1500))) * USEC_PER_MSEC
            unit = own.pick((deed, deed, own.pick(deeds))).unit
            found.append(replace(deed, after_usec=after_usec, name=own.pick(_MEDDLING), unit=unit))
    return found
