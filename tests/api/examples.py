# SPDX-License-Identifier: LGPL-2.1-or-later
"""Completes replies, so that a test needs to state only the fields that matter to it."""

from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints, is_typeddict


def complete(shape: Any, data: Any) -> Any:
    """Give ``data`` a blank value for each required field of ``shape`` that it lacks, recursively."""
    origin, parts = get_origin(shape), get_args(shape)
    if origin in (Union, UnionType) and isinstance(data, dict):
        records = [one for one in parts if is_typeddict(one) and data.keys() <= one.__annotations__.keys()]
        return complete(records[0], data) if records else data
    if origin is list and isinstance(data, list | tuple):
        return [complete(parts[0], one) for one in data]
    if origin is dict and isinstance(data, dict):
        return {key: complete(parts[1], one) for key, one in data.items()}
    if is_typeddict(shape) and isinstance(data, dict):
        hints, lacking = get_type_hints(shape), shape.__required_keys__ - data.keys()
        given = {key: complete(hints.get(key), one) for key, one in data.items()}
        return given | {key: _blank(hint) for key, hint in hints.items() if key in lacking}
    return data


def _blank(shape: Any) -> Any:
    origin, parts = get_origin(shape), get_args(shape)
    if origin is Literal:
        return parts[0]
    return None if NoneType in parts else complete(shape, shape())
