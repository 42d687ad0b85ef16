# SPDX-License-Identifier: LGPL-2.1-or-later
"""Derives invalid parameters for any method from its declaration."""

from collections.abc import Iterator

from synod.api.methods import AnyMethod
from synod.api.validation import Rule, fields_of
from synod.base.errors import UsageError

_CANDIDATES = ("grant", "a.service", 1, True, ["a.service"], ["a"], [1, 2, 3], [], {})
_BAD_NAMES = {
    **dict.fromkeys(("unit", "node", "parent", "site", "ticket", "verb"), "a b\n"),
    "units": ["a.service", "db"],
    "nodes": ["a", "b.c"],
}


def _passes(rule: Rule, value: object) -> bool:
    try:
        rule.check(value)
    except UsageError:
        return False
    return True


def invalid_params(method: AnyMethod) -> Iterator[tuple[dict[str, object], str]]:
    """Yield parameters with a single defect, and a part of the line that must refuse them."""
    fields = fields_of(method.params)
    valid = {
        name: next(one for one in _CANDIDATES if _passes(rule, one)) for name, (rule, _) in fields.items()
    }
    for unknown in sorted({"unit", "uid", "a\nb"} - fields.keys()):
        yield valid | {unknown: 0}, f"has no parameter {unknown!r}"
    for name, (_, is_required) in fields.items():
        yield valid | {name: 1.5}, "1.5 is not "
        if type(valid[name]) is int:
            for value in (-1, True, 1 << 64):
                yield valid | {name: value}, f"{value} is not "
        if name in _BAD_NAMES:
            yield valid | {name: _BAD_NAMES[name]}, "' is not a "
        if is_required:
            yield valid | {name: None}, " is missing"
            yield {key: value for key, value in valid.items() if key != name}, " is missing"
