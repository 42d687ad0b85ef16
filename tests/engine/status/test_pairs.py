# SPDX-License-Identifier: LGPL-2.1-or-later
"""The table of synod-quorum(7), and the row that ``synodctl join`` prints."""

import re

import pytest

from simtest.world import CheckedWorld
from synod.engine.status.pairs import DEVICES, PLAIN, TABLE, WITNESS, Fault, Outcome, describe, setup_of
from synod.model.commands import RequestedRole
from tests.paths import ROOT
from tests.scenarios.helpers import SEC, state

PAGE = (ROOT / "man/synod-quorum.7.rst").read_text()


def test_the_manual_begins_with_the_table() -> None:
    _, heading, body, *_ = re.split(r"^=+ [= ]+\n", PAGE, flags=re.M)
    assert heading.split()[2:] == [fault.name.title() for fault in Fault]
    rows = [[one.title, *(cell.name.lower() for cell in one.outcomes.values())] for one in TABLE]
    assert [line.rsplit(maxsplit=len(Fault)) for line in body.splitlines()] == rows


def test_the_manual_explains_each_word_of_the_table_as_join_does() -> None:
    explained = re.findall(r"^    (\w+)  +(.+)\.$", PAGE.partition("\nVOTES\n")[0].lower(), re.M)
    assert explained == [(word.name.lower(), word.value.lower()) for word in (*Fault, *Outcome)]


@pytest.mark.parametrize(
    ("names", "roles", "fencers", "setup"),
    [
        ("ab", {}, "", PLAIN),
        ("ab", {}, "a", PLAIN),
        ("ab", {}, "ab", DEVICES),
        ("abc", {"c": "witness"}, "ab", WITNESS),
        ("ab", {"b": "witness"}, "", None),
        ("ab", {"b": "satellite"}, "", None),
        ("abc", {}, "", None),
    ],
)
def test_the_row_that_applies(names: str, roles: dict, fencers: str, setup: object) -> None:
    world = CheckedWorld(0, names)
    world.roles = {name: RequestedRole(role) for name, role in roles.items()}
    for name in fencers:
        world[name].devices = {other: "works" for other in "ab" if other != name}
    world.form()
    world.run(SEC)
    assert setup_of(state(world)) is setup


def test_only_the_row_that_needs_an_administrator_names_the_command_and_the_remedy() -> None:
    for setup in TABLE:
        text = "\n".join(describe(setup))
        assert ("synodctl confirm-off" in text) == ("add fence devices" in text) == (setup is PLAIN)
