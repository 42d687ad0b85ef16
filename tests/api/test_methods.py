# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of methods: who may call what, and the requests that programs build without the table."""

import pytest

from synod.api import methods
from synod.api.access import Access
from synod.api.methods import METHODS
from synod.api.validation import fields_of
from synod.base.errors import UsageError

ADMITTED = {
    Access.ANYONE: "status metrics quorum bounds show why history "
    "list-nodes list-units list-dependencies list-sites list-tickets list-locks",
    Access.POLKIT: "start stop restart move reset-failed drain undrain set-attribute ticket "
    "start-together reload pause resume acknowledge",
    Access.BUS: "snapshot wait-change public-state events inhibit acknowledge-fencing lock lock-holder "
    "lock-holders",
    Access.GROUPS: "group-view group-commit",
}
"""A deliberate copy, so that no method is opened by accident (docs/safety.md, 4.13)."""


def test_all_other_methods_need_root() -> None:
    found = {name: one.access for name, one in METHODS.items() if one.access is not Access.ROOT}
    assert found == {name: access for access, names in ADMITTED.items() for name in names.split()}


def test_a_record_names_only_parameters_of_its_method_and_no_token() -> None:
    for method in METHODS.values():
        named = {word.strip("{}") for word in method.record.split() if word.startswith("{")}
        assert named <= fields_of(method.params).keys() - {"token"}, method.name


@pytest.mark.parametrize(
    ("name", "params", "action", "questions"),
    [
        ("pause", {}, "cluster", [{}]),
        ("move", {"unit": "a.mount", "node": None, "wait": True}, "units", [{"unit": "a.mount"}]),
        ("reset-failed", {"units": []}, "units", [{}]),
        ("reset-failed", {"units": ["a.path", "b.path"]}, "units", [{"unit": "a.path"}, {"unit": "b.path"}]),
        (
            "start-together",
            {"units": ["a.path", "b.path"]},
            "units",
            [{"unit": "a.path", "verb": "start"}, {"unit": "b.path", "verb": "start"}],
        ),
        ("set-attribute", {"node": "a", "name": "rack"}, "nodes", [{"node": "a", "attribute": "rack"}]),
        ("ticket", {"ticket": "t", "verb": "grant"}, "tickets", [{"ticket": "t", "verb": "grant"}]),
    ],
)
def test_what_polkit_is_asked(name: str, params: dict, action: str, questions: list[dict]) -> None:
    asked = METHODS[name].permissions(METHODS[name].validate(params))
    assert asked == [(f"org.synod1.manage-{action}", {"verb": name} | one) for one in questions]


@pytest.mark.parametrize(
    ("name", "params"),
    [
        ("health-check", {"unit": "db.service"}),
        ("health-check-failed", {"unit": "synod-address@fd00::1-64.service", "reason": "a\nb" * 999}),
        ("mount-busy", {"unit": "srv-a\\x2db.mount", "users": "7 (\udcff\t)"}),
        ("ocf-program", {"resource": "db", "agent": "ocf::", "is_ending": False, "argv": ["crm_mon", ""]}),
        ("ocf-report", {"resource": "db", "report": {"serial": 1, "notification": None}}),
    ],
)
def test_the_requests_of_programs_that_outlast_an_upgrade_stay_valid(name: str, params: dict) -> None:
    assert METHODS[name].validate(params) == params


def test_an_empty_key_of_an_attribute_is_called_a_key() -> None:
    with pytest.raises(UsageError, match="the attribute's key is missing"):
        methods.SET_ATTRIBUTE.validate({"node": "a", "name": ""})


def test_node_names_reach_the_handler_in_lower_case() -> None:
    given = {"nodes": ["LB1", "lb2"], "parent": "Lb3"}
    assert METHODS["set-parent"].validate(given) == {"nodes": ["lb1", "lb2"], "parent": "lb3"}
    move = METHODS["move"].validate({"unit": "DB.service", "node": "LB1"})
    assert move == {"unit": "DB.service", "node": "lb1"}
