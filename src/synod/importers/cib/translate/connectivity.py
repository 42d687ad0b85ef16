# SPDX-License-Identifier: LGPL-2.1-or-later
"""Translates the rules that read an attribute of ping, ethmonitor or a similar resource agent.

Such an attribute changes while units run. Its resource becomes a NodeCheck=, so that Where= and Prefer= also
move a running unit.
"""

from collections.abc import Collection, Mapping
from typing import Final

from synod.importers.cib.load import Loaded
from synod.importers.cib.parse.document import Element
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.translate.ocf import agent_name
from synod.importers.cib.translate.translation import Translation
from synod.model.attributes import MEASURE, Condition, Operator, is_attribute_name, is_built_in
from synod.planner.core.scores import read_integer

_SIGNS: Final = {
    "eq": Operator.EQUAL,
    "ne": Operator.UNEQUAL,
    "lt": Operator.LESS,
    "lte": Operator.AT_MOST,
    "gt": Operator.GREATER,
    "gte": Operator.AT_LEAST,
}
_AGENTS: Final = ("ocf:pacemaker:ping", "ocf:pacemaker:ifspeed", "ocf:heartbeat:ethmonitor")
"""Agents that write a number from 0 upwards."""


def healthy_attribute(loaded: Loaded, one: Configured) -> tuple[str, str]:
    """Return the attribute that a primitive writes, and its value with full connectivity; or "" twice."""
    given = loaded.inventory.parameters(one, "")
    match one.agent[2]:
        case "ping" | "pingd":
            hosts = len(given.get("host_list", "").split()) or 1
            return given.get("name") or "pingd", str(hosts * read_integer(given.get("multiplier"), 1))
        case "ethmonitor":
            name = given.get("name") or f"ethmonitor-{given.get('interface')}"
            return name, given.get("multiplier") or "1"
        case "ifspeed":  # at 1 Gbit/s
            return given.get("name") or "ifspeed", given.get("weight_base") or "1000"
    return "", ""


def measured_attributes(
    loaded: Loaded, units: Mapping[str, Configured], result: Translation
) -> dict[str, str]:
    """Return the attribute that each complete one of these units writes, if it writes any."""
    names = {
        unit: healthy_attribute(loaded, one)[0]
        for unit, one in units.items()
        if agent_name(one) in _AGENTS and unit not in result.incomplete_units
    }
    return {unit: name for unit, name in names.items() if is_attribute_name(name) and not is_built_in(name)}


def comparison(expression: Element) -> Condition | None:
    """Return the condition for an expression that compares an attribute with a literal, if there is one."""
    get = expression.get
    name, value, sign = get("attribute") or "", get("value") or "", _SIGNS.get(get("operation") or "")
    if sign is None or is_built_in(name) or value == MEASURE or get("value-source") not in (None, "literal"):
        return None
    if sign.is_numeric and get("type") in ("string", "version"):
        return None
    try:
        return Condition(attribute=name, operator=sign, value=value)
    except ValueError:
        return None


def alternatives(rule: Element, measured: Collection[str]) -> list[Condition | str]:
    """Return the cases in which a rule applies: conditions, and the names of attributes that are missing.

    The list is empty if the rule has another form, or reads an attribute that is not in ``measured``.
    """
    cases: list[Condition | str] = []
    defined = set()
    for one in rule.children:
        if (name := one.get("attribute") or "") not in measured:
            return []
        if one.get("operation") == "defined":
            defined.add(name)
        elif case := name if one.get("operation") == "not_defined" else comparison(one):
            cases.append(case)
        else:
            return []
    if (rule.get("boolean-op") or "").casefold() == "or" or len(rule.children) == 1:
        return [*cases, *map(_defined, sorted(defined))]
    match cases:
        case [Condition() as only] if defined == {only.attribute} and not only.holds(None):
            return cases
    return []


def is_proportional(rule: Element, measured: Collection[str]) -> bool:
    """Return whether a rule's score is the value of a measured attribute, on each node that has it."""
    name = rule.get("score-attribute") or ""
    return name in measured and alternatives(rule, measured) == [_defined(name)]


def ban(element: Element, cases: list[Condition | str], unit: str, result: Translation) -> None:
    """Keep a unit off the nodes to which any of the cases applies."""
    for case in cases:
        if isinstance(case, str):
            result.say(unit, "Where", str(_defined(case)))
            hint = f"a missing {case} keeps {unit} from starting, but does not stop it"
            result.change(element, f"location {element.id}", hint)
        else:
            result.say(unit, "Prefer", f"{case}:-INFINITY")
    result.tick(*element.walk())


def _defined(name: str) -> Condition:
    return Condition(attribute=name, operator=Operator.AT_LEAST, value="0")
