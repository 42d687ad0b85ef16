# SPDX-License-Identifier: LGPL-2.1-or-later
"""Checking the changed units and their neighbours finds the same errors as checking all units."""

from pathlib import Path
from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.ids import UnitName
from synod.config.annotation import parse_annotation
from synod.config.dropins import UnitIndex
from synod.config.load import LoadedUnit
from synod.config.specifiers import Host
from synod.config.verify.incremental import IncrementalErrors
from synod.config.verify.linter import errors
from synod.early.unit_syntax import parse

NAMES = (
    *(f"{name}.service" for name in ("a", "b", "c", "synod-ocf@r", "synod-ocf-promoted@r")),
    *("t.target", "timers.target", "a.timer", "srv.mount"),
)
KEYS = "After", "Before", "Requires", "BindsTo", "Wants", "Conflicts", "ColocateWith", "SeparateFrom"
LINES = "Nodes=x", "Nodes=y", "Instances=2", "AllowOverlap=yes", "Ticket=t", "Ticket=!t"
AGENT = "[X-OCF]\nAgent=ocf:heartbeat:Dummy\n"
INDEX = UnitIndex(Path("/nonexistent"), ())


def unit_of(name: str, text: str) -> LoadedUnit:
    file = parse(text.encode(), f"/units/{name}")
    annotation = parse_annotation(UnitName(name), [file], Host())
    return LoadedUnit(name=UnitName(name), fragment=file, dropins=(), annotation=annotation)


def random_unit(name: str, random: Random) -> LoadedUnit:
    others = [one for one in NAMES if one != name]
    lines = [f"{random.choice(KEYS)}={random.choice(others)}" for _ in range(random.choice([0, 0, 1, 1, 2]))]
    lines += random.sample(LINES, random.random() < 0.4)
    if random.random() < 0.3:
        lines += ["[Unit]", f"{random.choice(KEYS[:5])}={random.choice(others)}"]
    return unit_of(name, "\n".join([AGENT if random.random() < 0.5 else "", "[X-Synod]", *lines, ""]))


@given(st.randoms(use_true_random=True))
@settings(max_examples=50, deadline=None)
def test_the_errors_equal_those_of_a_full_check(random: Random) -> None:
    units, known = dict[UnitName, LoadedUnit](), IncrementalErrors()
    for _ in range(60):
        for name in map(UnitName, random.sample(NAMES, random.randint(1, 2))):
            units = {other: unit for other, unit in units.items() if other != name}
            units |= {name: random_unit(name, random)} if random.random() < 0.8 else {}
        known = known.updated(units, INDEX, Host())
        assert known.found == errors(dict(sorted(units.items())), INDEX, Host())


def test_a_unit_that_is_no_neighbour_is_not_checked_again() -> None:
    text = "[Unit]\nRefuseManualStop=yes\n[X-Synod]\n"
    units = {UnitName(name): unit_of(name, text) for name in NAMES[:3]}
    old = IncrementalErrors().updated(units, INDEX, Host())
    edited = {UnitName("a.service"): unit_of("a.service", f"{text}After=b.service\n")}
    new = old.updated(units | edited, INDEX, Host())
    assert [name for name in units if new.found[name] is old.found[name]] == ["c.service"]
