# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds floating units (AllowOverlap=yes) that could lose data, or that need what only a quorum can give.

Source: synod-unit(5), "FLOATING UNITS".
"""

from collections.abc import Iterator
from typing import Final

from synod.config.annotation import Annotation
from synod.config.finding import Finding
from synod.config.keys import SCALAR_KEYS
from synod.config.load import LoadedUnit
from synod.config.verify.reach import Reach
from synod.config.verify.view import View, at_mention
from synod.model.spec import SPEC_KEYS, UnitSpec, keys_of
from synod.model.spec_keys import Trait
from synod.model.unit_state import holds_data

_KEY: Final = "AllowOverlap"
_CODE: Final = "overlap"
_NEEDS: Final = ("ColocateWith", *keys_of(Trait.NEED))
_MUTUAL: Final = ("SeparateFrom", "Conflicts", "Serialize")
"""The keys that bind both units, whichever of them has the key."""


def floating_rules(
    view: View, unit: LoadedUnit, annotation: Annotation, spec: UnitSpec
) -> Iterator[Finding]:
    """Report the mistakes of a floating unit, and those of another unit that names one."""
    if spec.is_floating:
        yield from _unfit(view, unit, annotation)
        yield from _refused_keys(unit, annotation, spec)
        yield from _providers(view, unit, annotation)
        return
    for mention in annotation.mentions:
        other = view.spec(mention.value) if mention.key in ("ColocateWith", *_MUTUAL) else None
        if other is None or not other.is_floating:
            continue
        message = f"{mention.key}={mention.value} cannot be enforced: that unit has {_KEY}=yes"
        may_join = mention.key == "ColocateWith" and not holds_data(unit.name)
        hint = f"if this unit may run twice, give it {_KEY}=yes too" if may_join else f"remove {_KEY}= there"
        if spec.is_exclusive or mention.key == "Conflicts":  # the other keys have no effect anyway
            yield at_mention(mention, unit, _CODE, message, hint)


def _unfit(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report a unit that must not run twice, or that does not stay active."""
    *_, mention = annotation.of(_KEY)
    local = [name for key in ("Requires", "BindsTo") for name, *_ in unit.names("Unit", key, view.host)]
    reach, parts = view.once(_data)
    needed = reach.of(unit.name)
    data = [
        *filter(holds_data, [unit.name, reach.first(needed)] if needed else []),
        *filter(holds_data, view.dependents(unit.name, ("ColocateWith",))),
        *(name for name in local if holds_data(name) and view.annotation(name) is not None),
        *parts.get(unit.name, ()),
    ]
    if data:
        subject = "this unit" if data[0] == unit.name else f"{data[0]}, which belongs to this unit's group"
        message = f"{_KEY}=yes could destroy data: two nodes might use {subject}"
        yield at_mention(mention, unit, _CODE, message, f"remove {_KEY}=")
    elif not unit.name.endswith((".service", ".target")) or _is_batch(unit):
        message = f"{_KEY}=yes needs a service or a target that stays active"
        yield at_mention(mention, unit, _CODE, message, f"remove {_KEY}=")


def _data(view: View) -> tuple[Reach, dict[str, list[str]]]:
    """Return the units with data that each unit needs, and the unannotated ones that are parts of it."""
    parts: dict[str, list[str]] = {}
    for one in (one for name, one in view.units.items() if holds_data(name) and one.annotation is None):
        for key in "PartOf", "BindsTo":
            for name, *_ in one.names("Unit", key, view.host):
                parts.setdefault(name, []).append(one.name)
    return Reach(view, _NEEDS, filter(holds_data, (*view.units, *view.named))), parts


def _is_batch(unit: LoadedUnit) -> bool:
    kind, remains = (unit.last("Service", key) for key in ("Type", "RemainAfterExit"))
    is_oneshot = kind is not None and kind[1].value == "oneshot"
    return is_oneshot and (remains is None or remains[1].value.lower() not in ("1", "yes", "true", "on"))


def _refused_keys(unit: LoadedUnit, annotation: Annotation, spec: UnitSpec) -> Iterator[Finding]:
    for mention in annotation.mentions:
        if _needs_log(mention.key, spec):
            message = f"{mention.key}={mention.value} cannot be combined with {_KEY}=yes"
            yield at_mention(mention, unit, _CODE, message, "remove either")


def _needs_log(name: str, spec: UnitSpec) -> bool:
    """Whether a key that an annotation mentions asks for what only the planner or the log can enforce."""
    key = SPEC_KEYS.get(name)
    if key is None or Trait.OF_LOG not in key.traits:
        return False
    if name == "FailureLimit":  # the election applies any other limit
        return spec.failure_limit == 0
    return name not in SCALAR_KEYS or getattr(spec, key.field) != key.default


def _providers(view: View, unit: LoadedUnit, annotation: Annotation) -> Iterator[Finding]:
    """Report the providers without which a floating unit cannot start, and which need a quorum."""
    seen: set[str] = set()
    for mention in annotation.mentions:
        other = view.spec(mention.value) if mention.key in _NEEDS else None
        if other is None or other.is_floating or holds_data(other.unit) or other.unit in seen:
            continue
        seen.add(other.unit)
        said = f"{mention.key}={mention.value}"
        if other.is_exclusive:
            message = f"{said} is exclusive, and does not follow a unit with {_KEY}=yes"
            hint = f"if it may run twice, give it {_KEY}=yes too; otherwise remove {_KEY}= here"
            yield at_mention(mention, unit, _CODE, message, hint)
        elif not other.may_start_without_quorum:
            message = f"{said} has dependencies of its own, so both units need a quorum after a boot"
            yield at_mention(mention, unit, "needs-quorum", message, "move those dependencies to [Unit]")
