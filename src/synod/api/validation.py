# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checks the parameters of a request against their declaration in parameters.py.

The agent and synod-bus.service both run this check first, so they refuse a request with the same line.
"""

from collections.abc import Callable, Mapping
from typing import NotRequired, TypeVar, cast, get_args, get_origin

from synod.base.errors import UsageError

ParamsT = TypeVar("ParamsT", bound=Mapping[str, object])


class Rule:
    """The JSON values that a parameter may have."""

    def __init__(
        self,
        noun: str,
        accepts: Callable[[object], bool],
        *,
        items: "Rule | None" = None,
        label: str = "",
        fold: Callable[[str], str] = str,
    ) -> None:
        """``noun`` follows "... is not", and ``label`` replaces the parameter's name in "... is missing"."""
        self.noun, self.accepts, self.items, self.label, self.fold = noun, accepts, items, label, fold

    def check(self, value: object) -> None:
        """Raise UsageError for an invalid value. For a list, the error names the first invalid item."""
        if not self.accepts(value):
            raise UsageError(f"{value!r:.80} is not {self.noun}")
        if self.items is not None and isinstance(value, list):
            for item in value:
                self.items.check(item)

    def folded(self, value: object) -> object:
        """Return a valid value in the spelling that the handler gets."""
        if self.items is not None and isinstance(value, list):
            return list(map(self.items.folded, value))
        return self.fold(value) if isinstance(value, str) else value


def text(
    noun: str,
    accepts: Callable[[str], bool] = lambda _: True,
    *,
    label: str = "",
    fold: Callable[[str], str] = str,
) -> Rule:
    """Return the rule for some strings."""
    return Rule(noun, lambda value: isinstance(value, str) and accepts(value), label=label, fold=fold)


def number(noun: str, allowed: range) -> Rule:
    """Return the rule for some integers. A boolean is none."""
    return Rule(noun, lambda value: type(value) is int and value in allowed)


def list_of(items: Rule, noun: str = "a list", has_length: Callable[[int], bool] = lambda _: True) -> Rule:
    """Return the rule for a list."""
    return Rule(noun, lambda value: isinstance(value, list) and has_length(len(value)), items=items)


def fields_of(declaration: type) -> dict[str, tuple[Rule, bool]]:
    """Return the rule of each field of a TypedDict, and whether the field is required.

    A field has the form ``T``, ``NotRequired[T]`` or ``NotRequired[T | None]``, where T is
    ``Annotated[TYPE, RULE]``.
    """
    hints: Mapping[str, object] = declaration.__annotations__
    return {name: (_rule_in(hint), get_origin(hint) is not NotRequired) for name, hint in hints.items()}


def _rule_in(hint: object) -> Rule:
    parts = get_args(hint)
    return parts[-1] if isinstance(parts[-1], Rule) else _rule_in(parts[0])


def validate(method: str, declaration: type[ParamsT], given: Mapping[str, object]) -> ParamsT:
    """Return the parameters without those that are null, which means the same as omitted.

    Raises UsageError if one is unknown, missing or invalid. Nothing is ignored, because an omitted parameter
    may mean more than was asked for: ``reset-failed`` without units resets all.
    """
    fields = fields_of(declaration)
    for name in given:
        if name not in fields:
            raise UsageError(f"'{method}' has no parameter {name!r:.80}")
    for name, (rule, is_required) in fields.items():
        value = given.get(name)
        if is_required and (value is None or (value == "" and not rule.accepts(value))):
            raise UsageError(f"{rule.label or repr(name)} is missing")
        if value is not None:
            rule.check(value)
    return cast(
        ParamsT, {name: fields[name][0].folded(one) for name, one in given.items() if one is not None}
    )
