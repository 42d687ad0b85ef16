# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks decoded JSON against a type of ``replies``, so that no reader has to doubt a field."""

from collections.abc import Callable, Iterable
from functools import cache, partial
from types import NoneType, UnionType
from typing import (
    TYPE_CHECKING,
    Any,
    Final,
    Literal,
    NotRequired,
    TypeVar,
    Union,
    cast,
    get_args,
    get_origin,
    is_typeddict,
)

if TYPE_CHECKING:
    from typing_extensions import TypeForm

_Reply = TypeVar("_Reply")
_Rule = dict[type, Callable[[Any], None] | None]
"""The classes that a value may have, each with the check of its contents if it needs one."""

_NOUNS: Final[dict[type, str]] = {
    NoneType: "null",
    bool: "a boolean",
    int: "an integer",
    float: "a number",
    str: "a string",
    list: "a list",
    dict: "an object",
}


class ShapeError(ValueError):
    """A value is not of its type. The text is a clause such as "'data.units.3.health' is missing"."""

    def __init__(self, problem: str, *path: object) -> None:
        super().__init__(f"{'.'.join(map(str, path))[:80]!r} {problem}")
        self.problem, self.path = problem, path


def checked(shape: "TypeForm[_Reply]", data: object) -> _Reply:
    """Return a result of json.loads() unchanged, if it is of the type ``shape``. Raises ShapeError.

    ``shape`` consists of TypedDict, list, dict, unions, Literal, None, bool, int, str and object. Unknown
    fields pass, because a later agent may send them.
    """
    _check_each(_rule(cast("Any", shape)), [("data", data)])
    return cast("_Reply", data)


@cache
def _rule(shape: Any) -> _Rule:
    """Translate a type at its first use, so that a program pays only for the replies that it reads."""
    origin, parts = get_origin(shape), get_args(shape)
    if origin in (Union, UnionType):
        rule = {kind: check for part in parts for kind, check in _rule(part).items()}
        records = list(filter(is_typeddict, parts))
        return rule | {dict: partial(_check_closest, records)} if len(records) > 1 else rule
    if origin is NotRequired:
        return _rule(parts[0])
    if origin is Literal:
        return {type(part): partial(_check_literal, parts) for part in parts}
    if origin in (list, dict):
        inner = _rule(parts[-1])
        return {origin: lambda one: _check_each(inner, one.items() if origin is dict else enumerate(one))}
    if is_typeddict(shape):
        rules = {key: _rule(part) for key, part in shape.__annotations__.items()}
        return {dict: partial(_check_fields, rules, shape.__required_keys__)}
    if shape is object:
        return dict.fromkeys(_NOUNS)
    if shape in (None, NoneType, bool, int, str):
        return {shape or NoneType: None}
    raise TypeError(f"{shape} is not a type of JSON")


def _check(rule: _Rule, key: object, value: object) -> None:
    if type(value) not in rule:
        raise ShapeError(f"is not {' or '.join(_NOUNS[kind] for kind in rule)}", key)
    if check := rule[type(value)]:
        try:
            check(value)
        except ShapeError as error:
            raise ShapeError(error.problem, key, *error.path) from None


def _check_each(rule: _Rule, items: Iterable[tuple[object, object]]) -> None:
    for key, value in items:
        _check(rule, key, value)


def _check_fields(rules: dict[str, _Rule], required: frozenset[str], value: dict[str, object]) -> None:
    for key, rule in rules.items():
        if key in value:
            _check(rule, key, value[key])
        elif key in required:
            raise ShapeError("is missing", key)


def _check_literal(allowed: tuple[object, ...], value: object) -> None:
    if value not in allowed:
        raise ShapeError("has an unexpected value")


def _check_closest(records: list[Any], value: dict[str, object]) -> None:
    """Check against the alternative that declares most of the value's keys, and of those the smallest.

    If any alternative sufficed, a damaged SharedTicket would pass as a LocalTicket with unknown fields.
    """
    closest = min(
        records, key=lambda one: (len(value.keys() - one.__annotations__), len(one.__annotations__))
    )
    check = _rule(closest)[dict]
    assert check is not None
    check(value)
