# SPDX-License-Identifier: LGPL-2.1-or-later
"""The check of a decoded reply."""

import json
from typing import Any

import pytest

from synod.api import replies
from synod.api.replies import (
    LockClaim,
    MemberStatus,
    RestoreReply,
    SharedTicket,
    Status,
    TicketInfo,
    UnitInfo,
)
from synod.api.shapes import ShapeError, checked
from tests.api.examples import complete

UNIT = complete(UnitInfo, {})
SHARED = complete(SharedTicket, {})


def without(data: dict[str, Any], key: str) -> dict[str, Any]:
    return {name: value for name, value in data.items() if name != key}


@pytest.mark.parametrize(
    ("shape", "data"),
    [
        (UnitInfo, {"of_a_later_version": [1.5]} | UNIT),
        (Status, {"member": False, "version": "1"}),
        (Status, {"member": False, "trouble": "the disk is full", "version": "1"}),
        (list[TicketInfo], [SHARED, {"ticket": "a", "state": "revoked", "since": None, "units": []}]),
        (list[RestoreReply], [{"lines": []}, {"changes": 0}, {"generation": 1, "steps": []}]),
        (LockClaim | None, None),
    ],
)
def test_a_valid_reply_keeps_its_fields_and_their_order(shape: Any, data: object) -> None:
    text = json.dumps(data)
    assert json.dumps(checked(shape, json.loads(text))) == text


@pytest.mark.parametrize(
    ("shape", "data", "text"),
    [
        (Status, None, "'data' is not an object"),
        (Status, {"member": True, "version": "1"}, "'data.member' has an unexpected value"),
        (Status, {"member": False, "trouble": 1, "version": "1"}, "'data.trouble' is not a string"),
        (
            Status,
            complete(MemberStatus, {}) | {"units": [UNIT, without(UNIT, "health")]},
            "'data.units.1.health' is missing",
        ),
        (UnitInfo, UNIT | {"health": "fine"}, "'data.health' has an unexpected value"),
        (UnitInfo, UNIT | {"placed_on": "a"}, "'data.placed_on' is not a list"),
        (TicketInfo, without(SHARED, "holder"), "'data.holder' is missing"),
        (TicketInfo, SHARED | {"since": True}, "'data.since' is not an integer or null"),
        (dict[str, int], {"two\nlines": ""}, r"'data.two\nlines' is not an integer"),
    ],
)
def test_the_error_names_the_field(shape: Any, data: object, text: str) -> None:
    with pytest.raises(ShapeError) as raised:
        checked(shape, data)
    assert str(raised.value) == text


def test_each_required_field_of_each_reply_is_checked() -> None:
    shapes = [one for one in vars(replies).values() if hasattr(one, "__required_keys__")]
    assert MemberStatus in shapes
    for shape in shapes:
        data = checked(shape, complete(shape, {}))
        for key in data:
            for damaged in without(data, key), data | {key: 0.5}:
                with pytest.raises(ShapeError, match=f"'data.{key}'"):
                    checked(shape, damaged)
