# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates [X-Fleet] sections to [X-Synod] sections, and lists every difference in behaviour.

Machines are selected by node attributes, because fleet's unit files contain no host names. Source: fleet's
documentation of unit files and scheduling, and its scheduler for cases that are not documented.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final

from synod.base.ids import UnitName, is_unit_name
from synod.config.specifiers import Host, expand
from synod.early.gating import UNSTARTABLE
from synod.early.unit_names import split_name
from synod.early.unit_syntax import COMMENTS, Assignment, words
from synod.importers.fleet.directory import UnitFile, template_of
from synod.importers.result import Remark, Result
from synod.model.attributes import BUILT_IN, is_attribute_name, is_attribute_value

SECTION: Final = "X-Fleet"
OLD_NAMES: Final = {
    "X-ConditionMachineID": "MachineID",
    "X-ConditionMachineOf": "MachineOf",
    "X-ConditionMachineMetadata": "MachineMetadata",
    "X-Conflicts": "Conflicts",
}
"""The option names of fleet releases before 0.8 -> their current names."""
_MOVED: Final = ("After", "Before", "Requires", "Requisite", "BindsTo", "Wants", "PartOf")
"""The dependencies that apply across nodes when they are moved to [X-Synod]."""
_TRUE: Final = ("true", "yes", "1", "on", "t")
_MACHINE: Final = "machine-id"
_SAMPLE: Final = "instance"

Keys = dict[str, dict[str, None]]
"""Key of [X-Synod] -> its values, in order."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Option:
    """One value of an option in [X-Fleet]."""

    name: str
    value: str
    file: str
    line: int

    def remark(self, what: str, hint: str = "") -> Remark:
        """Return a remark about this option."""
        return Remark(file=self.file, line=self.line, what=f"{self.name}={self.value}: {what}", hint=hint)


def translate(units: Mapping[UnitName, UnitFile]) -> Result:
    """Translate all units of a directory."""
    translator = _Translator(units)
    for unit in units.values():
        translator.add(unit)
    translator.result.normalize()
    return translator.result


class _Translator:
    def __init__(self, units: Mapping[UnitName, UnitFile]) -> None:
        self.units = units
        self.result = Result()
        self.everywhere = [name for name, unit in units.items() if _is_global(unit)]
        self.known = [name for name in units if split_name(name).instance != ""]
        """The units that can run, that is, all but templates."""
        self.open = [name for name in units if name not in self.known and not self._instances(name)]
        """Templates of which no instance is known."""

    def _instances(self, template: str) -> list[UnitName]:
        return [name for name in self.known if name != template and template_of(name) == template]

    def add(self, unit: UnitFile) -> None:
        """Translate a unit. A symlinked instance gets only a drop-in with its own SeparateFrom=."""
        path = f"etc/systemd/system/{unit.name}"
        keys: Keys = {}
        if _is_spread(unit) and not (unit.is_link and template_of(unit.name) in self.units):
            keys["Spread"] = {"name:1": None}
        if split_name(unit.name).suffix in UNSTARTABLE:
            what = f"{unit.name}: units of this type cannot be started"
            self.result.dropped.append(Remark(file=unit.ini.path, line=1, what=what))
        elif unit.is_link:
            self._keep_apart(unit, unit.name, keys)
            if keys:
                self.result.files[f"{path}.d/50-fleet.conf"] = "\n".join([*_section(keys), ""])
        else:
            self._place(unit, keys)
            for option in _options(unit):
                if self._names_one_unit(unit, option):
                    keys.setdefault("SeparateFrom", {})[option.value] = None
            if unit.name in self.known or unit.name in self.open:
                self._keep_apart(unit, _concrete(unit.name), keys)
            self.result.files[path] = self._rewrite(unit, keys)
            self.result.private |= {path} if unit.is_private else set()

    # Placement

    def _place(self, unit: UnitFile, keys: Keys) -> None:
        """Translate the options that select machines."""
        is_global = unit.name in self.everywhere
        metadata: dict[str, list[Option]] = {}
        if is_global:
            keys["Instances"] = {"all": None}
        for number, option in enumerate(_options(unit)):
            match option.name:
                case "MachineID" if any(one.name == "MachineID" for one in _options(unit)[:number]):
                    self.result.dropped.append(option.remark("fleet uses only the first MachineID="))
                case "MachineID":
                    self._demand(option, _MACHINE, option.value, keys)
                case "MachineOf":
                    self._follow(unit, option, keys, is_global=is_global)
                case "MachineMetadata":
                    metadata.setdefault(option.value.partition("=")[0], []).append(option)
                case "Conflicts" | "Replaces" | "Global":
                    pass
                case "X-ConditionMachineBootID":
                    self.result.dropped.append(option.remark("a boot ID changes with every boot"))
                case _:
                    self.result.dropped.append(option.remark("fleet has no such option"))
        for name, options in metadata.items():
            self._describe(name, options, keys)

    def _follow(self, unit: UnitFile, option: Option, keys: Keys, *, is_global: bool) -> None:
        other = _expanded(option.value, _concrete(unit.name))
        if not is_unit_name(other):
            self.result.dropped.append(option.remark("not a valid unit name"))
        elif is_global or other in self.everywhere or template_of(other) in self.everywhere:
            who = unit.name if is_global else other
            self.result.dropped.append(option.remark(f"{who} runs on every node"))
        else:
            keys.setdefault("ColocateWith", {})[option.value] = None

    def _describe(self, name: str, options: list[Option], keys: Keys) -> None:
        """Translate all values of a metadata key. A machine matches if it has any of the values."""
        values = list(dict.fromkeys(option.value.partition("=")[2] for option in options))
        attribute = f"fleet-{name}" if name in BUILT_IN else name
        if len(values) == 1:
            self._demand(options[0], attribute, values[0], keys)
            return
        either = ".".join((attribute, *values))
        what = f"fleet accepts any of {len(values)} values, but Where= takes a single value"
        if is_attribute_name(either):
            hint = f"set the attribute on nodes with {' or '.join(f'{name}={value}' for value in values)}"
            self._demand(options[0], either, "yes", keys, what, hint)
        else:
            hint = "set a new attribute on all nodes that have any of these values"
            self.result.dropped.append(options[0].remark(what, hint))

    def _demand(
        self, option: Option, name: str, value: str, keys: Keys, why: str = "", hint: str = ""
    ) -> None:
        """Add a Where= condition, and a reminder that the administrator has to set the attribute."""
        if not is_attribute_name(name) or not is_attribute_value(value):
            self.result.dropped.append(option.remark("not a valid name or value for a node attribute"))
            return
        keys.setdefault("Where", {})[f"{name}={value}"] = None
        self.result.commands.append(f"# synodctl set-attribute NODE {name} {value}")
        what = f"{why or 'the unit runs only on nodes with this attribute'}: Where={name}={value}"
        self.result.changed.append(option.remark(what, hint or "set the attribute on the matching nodes"))

    def _names_one_unit(self, unit: UnitFile, option: Option) -> bool:
        """Whether a conflict can be copied as it is, so that it also applies to instances named later."""
        other, own = _expanded(option.value, _concrete(unit.name)), template_of(unit.name)
        return (
            option.name == "Conflicts"
            and is_unit_name(other)
            and self._is_ours(other, unit.name)
            and other == _concrete(other)
            and template_of(other) != own
            and {unit.name, other, template_of(other)}.isdisjoint(self.everywhere)
            and (own in self.units or not unit.is_link)
        )

    def _keep_apart(self, unit: UnitFile, name: str, keys: Keys) -> None:
        """Expand the patterns of Conflicts= and Replaces= to a list of units in SeparateFrom=."""
        siblings = [one for one in self.units.values() if template_of(one.name) == template_of(name)]
        spread = [one.name for one in siblings if _is_spread(one) and _is_spread(unit)]
        for option in _options(unit):
            if option.name not in ("Conflicts", "Replaces") or self._names_one_unit(unit, option):
                continue
            if template_of(name) in self.everywhere or name in self.everywhere:
                self.result.dropped.append(option.remark("has no effect on a unit that runs on every node"))
                continue
            pattern = _expanded(option.value, name).replace("[^", "[!")
            found = [one for one in self.known if one != name and fnmatchcase(one, pattern)]
            unknown = [one for one in self.open if fnmatchcase(_concrete(one), pattern)]
            if _excludes_siblings(unit, option):
                found, unknown = ([one for one in ones if one not in spread] for ones in (found, unknown))
                if not found and not unknown:
                    continue
            apart = [
                one
                for one in found
                if one not in self.everywhere and template_of(one) not in self.everywhere
            ]
            for other in apart:
                keys.setdefault("SeparateFrom", {})[other] = None
            self._tell(option, found, apart, unknown)

    def _tell(
        self, option: Option, found: list[UnitName], apart: list[UnitName], unknown: list[UnitName]
    ) -> None:
        """Report how the expanded list of units behaves differently from the pattern."""
        for other in found:
            if other not in apart:
                self.result.dropped.append(option.remark(f"{other} runs on every node"))
        for template in unknown:
            hint = "add a symlink for each instance, or use a single unit with Instances= if all are alike"
            self.result.dropped.append(option.remark(f"no instance of {template} is known", hint))
        if not found and not unknown:
            self.result.dropped.append(option.remark("no other unit in the directory matches"))
        elif option.name == "Replaces" and apart:
            hint = "the other unit moves only if this unit has a higher Priority= and can run nowhere else"
            self.result.changed.append(option.remark("SeparateFrom= does not displace a running unit", hint))
        elif apart and not is_unit_name(option.value):
            what = "SeparateFrom= lists only the units that match now"
            self.result.changed.append(option.remark(what, "add new units to the list"))

    # Rewriting the file

    def _rewrite(self, unit: UnitFile, keys: Keys) -> str:
        """Return the unit's text with [X-Synod] in place of [X-Fleet], and with dependencies moved."""
        lines = [[line] for line in unit.text.rstrip("\n").split("\n")]
        for assignment in unit.ini.assignments:
            if assignment.section == "Unit" and assignment.key in _MOVED:
                self._move(unit, assignment, keys, lines)
        headers = unit.ini.headers
        ends = [*(header.line for header in headers[1:]), len(lines) + 1]
        place, comments = 0, list[str]()
        for header, end in zip(headers, ends, strict=True) if headers else ():
            if header.name == SECTION:
                place = place or header.line
                for number in range(header.line - 1, end - 1):
                    comments += [
                        line for line in lines[number] if line.strip() and line.strip()[0] in COMMENTS
                    ]
                    lines[number] = []
        section = _section(keys, comments)
        if place:
            lines[place - 1] = [*section, ""]
        else:
            lines.append(["", *section])
        return "\n".join(line for part in lines for line in part).rstrip("\n") + "\n"

    def _move(self, unit: UnitFile, assignment: Assignment, keys: Keys, lines: list[list[str]]) -> None:
        """Move the imported units that a dependency in [Unit] names to [X-Synod]."""
        names = [word.strip("\"'") for word in words(assignment.value)]
        ours = [name for name in names if self._is_ours(name, unit.name)]
        if not ours:
            return
        keys.setdefault(assignment.key, {}).update(dict.fromkeys(ours))
        rest = " ".join(name for name in names if name not in ours)
        number = assignment.line - 1
        while lines[number] and lines[number][0].rstrip().endswith("\\") and number + 1 < len(lines):
            lines[number] = []
            number += 1
        lines[number] = [f"{assignment.key}={rest}"] if rest else []
        what = f"[Unit] {assignment.key}={' '.join(ours)}: moved to [X-Synod], where it applies across nodes"
        self.result.changed.append(Remark(file=unit.ini.path, line=assignment.line, what=what))

    def _is_ours(self, name: str, unit: str) -> bool:
        other = _expanded(name, _concrete(unit))
        return other in self.units or template_of(other) in self.units


def _options(unit: UnitFile) -> list[Option]:
    """List a unit's options under their current names. A line may hold several quoted values or units."""
    return [
        Option(name=OLD_NAMES.get(one.key, one.key), value=value, file=unit.ini.path, line=one.line)
        for one in unit.ini.assignments
        if one.section == SECTION
        for text in _values(one.value)
        for value in (text.split() if one.key.endswith(("Conflicts", "MachineOf")) else [text])
    ]


def _values(text: str) -> Iterator[str]:
    if len(text) > 1 and text[0] == text[-1] == '"':
        yield from (value for value in text.split('"')[1::2] if value)
    elif text:
        yield text


def _is_global(unit: UnitFile) -> bool:
    said = [option.value for option in _options(unit) if option.name == "Global"]
    return bool(said) and said[-1].lower() in _TRUE


def _is_spread(unit: UnitFile) -> bool:
    """Whether the unit gets Spread=name:1, which also covers the instances that nobody has named yet."""
    return not _is_global(unit) and any(_excludes_siblings(unit, option) for option in _options(unit))


def _excludes_siblings(unit: UnitFile, option: Option) -> bool:
    """Whether the option is a conflict with every possible instance of the unit's own template."""
    parts, pattern = split_name(unit.name), _expanded(option.value, _concrete(unit.name))
    if option.name != "Conflicts" or parts.instance is None or "[" in pattern:
        return False
    # No pattern contains NUL, so only "*" matches both of these instance names.
    return all(fnmatchcase(f"{parts.prefix}@{name}.{parts.suffix}", pattern) for name in ("\0", "\0\0"))


def _concrete(name: str) -> str:
    """Return the name of a sample instance for a template, and any other name unchanged."""
    parts = split_name(name)
    return f"{parts.prefix}@{_SAMPLE}.{parts.suffix}" if parts.instance == "" else name


def _expanded(text: str, unit: str) -> str:
    """Expand the specifiers. A text with an unknown specifier is returned unchanged and matches no unit."""
    try:
        return expand(text, UnitName(unit), Host())
    except ValueError:
        return text


def _section(keys: Keys, comments: list[str] | None = None) -> list[str]:
    return ["[X-Synod]", *(comments or ()), *(f"{key}={' '.join(values)}" for key, values in keys.items())]
