# SPDX-License-Identifier: LGPL-2.1-or-later
"""Evaluates rules, which decide whether an attribute block or a location applies to a node at a time.

If only one operand of a comparison is missing, the operands are unequal. Two missing operands are neither
equal nor unequal. Source: Pacemaker's rules.c and nvpair.c.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from synod.importers.cib.parse.dates import read_moment, read_msec
from synod.importers.cib.parse.document import Element
from synod.planner.core.scores import read_integer, read_score

TRUE = ("true", "on", "yes", "y", "1")
FALSE = ("false", "off", "no", "n", "0")


def is_true(text: str | None, *, default: bool = False) -> bool:
    """Parse a boolean; return ``default`` if the text is missing or not a boolean."""
    word = (text or "").casefold()
    return word in TRUE or (default and word not in FALSE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Scope:
    """The values that a rule can refer to."""

    now: datetime
    node: Mapping[str, str] = field(default_factory=dict)
    params: Mapping[str, str] = field(default_factory=dict)
    meta: Mapping[str, str] = field(default_factory=dict)
    agent: tuple[str | None, str | None, str | None] = (None, None, None)
    """Class, provider and type."""
    operation: str = ""
    interval_msec: int = 0
    match: re.Match[str] | None = None
    """The match of the rsc-pattern that selected the resource."""


def holds(rule: Element, scope: Scope) -> bool:
    """Return whether a rule applies. A rule without conditions always applies."""
    conditions = [_holds(condition, scope) for condition in rule.children]
    if not conditions:
        return True
    return any(conditions) if (rule.get("boolean-op") or "").casefold() == "or" else all(conditions)


def _holds(condition: Element, scope: Scope) -> bool:
    match condition.tag:
        case "rule":
            return holds(condition, scope)
        case "expression":
            return _compare_attribute(condition, scope)
        case "date_expression":
            return _is_time(condition, scope.now)
        case "rsc_expression":
            asked = (condition.get("class"), condition.get("provider"), condition.get("type"))
            return all(want in (None, have) for want, have in zip(asked, scope.agent, strict=True))
        case "op_expression":
            interval = condition.get("interval")
            return condition.get("name") == scope.operation and (
                interval is None or read_msec(interval) == scope.interval_msec
            )
    return False


def expand(text: str, match: re.Match[str] | None) -> str:
    """Replace %0 to %9 by the groups of a pattern match."""
    if match is None or "%" not in text:
        return text
    groups = (match[0], *match.groups())
    return re.sub(r"%(\d)", lambda one: (groups[int(one[1]) :] or ("",))[0] or "", text)


def _compare_attribute(condition: Element, scope: Scope) -> bool:
    have = scope.node.get(expand(condition.get("attribute") or "", scope.match))
    operation = (condition.get("operation") or "").casefold()
    if operation in ("defined", "not_defined"):
        return (have is not None) is (operation == "defined") and condition.get("value") is None
    want = condition.get("value")
    if want is None:
        return False
    source = (condition.get("value-source") or "literal").casefold()
    if source != "literal":
        want = (scope.params if source == "param" else scope.meta).get(want)
    if have is None or want is None:
        return operation == "ne" and have != want
    order = _compare(have, want, _kind(condition, operation, have + want))
    return {
        "eq": order == 0,
        "ne": order != 0,
        "lt": order < 0,
        "lte": order <= 0,
        "gt": order > 0,
        "gte": order >= 0,
    }.get(operation, False)


def _kind(condition: Element, operation: str, values: str) -> str:
    kind = condition.get("type")
    if kind is None:
        if operation in ("eq", "ne"):
            return "string"
        return "number" if "." in values else "integer"
    return kind.casefold()


def _compare(one: str, other: str, kind: str) -> int:
    pair: tuple[Any, Any] = (one.casefold(), other.casefold())
    if kind == "integer" and all(re.match(r"\s*[+-]?\d", text) for text in (one, other)):
        pair = (read_integer(one), read_integer(other))
    elif kind == "number":
        numbers = [re.match(r"\s*[+-]?(\d+\.?\d*|\.\d+)", text) for text in (one, other)]
        values = [float(number[0]) for number in numbers if number is not None]
        pair = (values[0], values[1]) if len(values) == 2 else pair
    elif kind == "version":
        pair = (_parts(one), _parts(other))
    return int(pair[0] > pair[1]) - int(pair[0] < pair[1])


def _parts(version: str) -> list[int]:
    return [read_integer(part) for part in re.findall(r"\d+", version)]


def _is_time(condition: Element, now: datetime) -> bool:
    start, end = (read_moment(condition.get(name) or "") for name in ("start", "end"))
    match (condition.get("operation") or "in_range").casefold():
        case "gt":
            return start is not None and now > start
        case "lt":
            return end is not None and now < end
        case "date_spec":
            spec = condition.first("date_spec")
            return spec is not None and _fits(spec, now)
    duration = condition.first("duration")
    if end is None and duration is not None and start is not None:
        end = _add(start, duration)
    if start is None and end is None:
        return False
    return (start is None or now >= start) and (end is None or now <= end)


def _fits(spec: Element, now: datetime) -> bool:
    week_year, week, weekday = now.isocalendar()
    values = {
        "years": now.year,
        "months": now.month,
        "monthdays": now.day,
        "hours": now.hour,
        "minutes": now.minute,
        "seconds": now.second,
        "yeardays": now.timetuple().tm_yday,
        "weekyears": week_year,
        "weeks": week,
        "weekdays": weekday,
    }
    for name, value in values.items():
        wanted = spec.get(name)
        if wanted:
            low, dash, high = wanted.partition("-")
            if not read_integer(low, 0) <= value <= (read_integer(high or ("" if dash else low), 10**9)):
                return False
    return True


def _add(start: datetime, duration: Element) -> datetime:
    """Add a duration, months first. A day beyond the end of the month becomes its last day."""
    amount = {
        name: read_integer(duration.get(name))
        for name in ("years", "months", "weeks", "days", "hours", "minutes", "seconds")
    }
    months = start.year * 12 + start.month - 1 + amount["years"] * 12 + amount["months"]
    first = start.replace(year=months // 12, month=months % 12 + 1, day=1)
    following = (first.replace(day=28) + timedelta(days=4)).replace(day=1)
    moved = first.replace(day=min(start.day, (following - timedelta(days=1)).day))
    return moved + timedelta(
        weeks=amount["weeks"],
        days=amount["days"],
        hours=amount["hours"],
        minutes=amount["minutes"],
        seconds=amount["seconds"],
    )


def read_block(
    parent: Element, tag: str, scope: Scope, into: dict[str, str], *, leading: str = ""
) -> dict[str, str]:
    """Add the attributes of all applicable ``tag`` blocks to ``into``, without overriding existing values.

    The block with the id ``leading`` is read first, then blocks by descending score, and among equals those
    later in the document first. The value ``#default`` removes an attribute.
    """
    blocks = [block for block in parent.children if block.tag == tag]
    blocks.reverse()
    if len(blocks) > 1:
        blocks.sort(key=lambda block: (block.id != leading, -read_score(block.get("score"))))
    for block in blocks:
        rule = block.first("rule")
        if rule is not None and not holds(rule, scope):
            continue
        for pair in block.children:
            name, value = pair.get("name"), pair.get("value")
            if pair.tag != "nvpair" or name is None or value is None:
                continue
            if value.casefold() == "#default":
                into.pop(name, None)
            else:
                into.setdefault(name, value)
    return into


def epoch(moment: datetime) -> int:
    """Return the seconds since 1970."""
    return int(moment.astimezone(UTC).timestamp())
