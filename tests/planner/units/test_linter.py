# SPDX-License-Identifier: LGPL-2.1-or-later
"""If ``synodctl verify`` calls a placement impossible, the planner finds none until the line is removed."""

import re
from itertools import count
from pathlib import Path

import pytest

from synod.base.ids import NodeName, UnitName
from synod.config.annotation import parse_annotation
from synod.config.specifiers import Host
from synod.early.unit_syntax import parse
from synod.model.commands import Desired, SetAttribute, SetDesired
from tests.paths import TESTS
from tests.planner.scripts import Stage

CORPUS = TESTS / "config/verify/corpus/bad"
BLAMED = re.compile(r"^#: (?:contradiction|disjoint-nodes|too-few-nodes) .*\n.*\n", re.M)
FILES = [
    path for path in sorted(CORPUS.rglob("*.service")) if BLAMED.search(path.read_text(errors="replace"))
]


def is_placed(unit: str, texts: dict[str, str]) -> bool:
    """Start some units on four nodes; return whether one of them has all its instances."""
    stage, indices = Stage(), count(1000)
    for number, rack in enumerate(("r1", "r2", "r1", "r2"), 1):
        node = NodeName(f"node{number}")
        stage.node(node)
        stage.add(SetAttribute(node=node, name="rack", value=rack))
        stage.add(SetAttribute(node=node, name="ram", value=str(16 << number)))
    for name, text in texts.items():
        annotation = parse_annotation(UnitName(name), [parse(text.encode(), name)], Host())
        assert annotation is not None
        assert annotation.spec is not None
        stage.unit(annotation.spec)
    for name in texts:
        # Not by the stage: a start request may be refused, and then nothing is placed either.
        stage.state.apply(
            SetDesired(unit=name, desired=Desired.STARTED, node=NodeName("node1")), next(indices)
        )
        stage.settle()
    row = stage.state.rows[UnitName(unit)]
    return row.spec is not None and len(row.grants) == row.spec.instances


@pytest.mark.parametrize("file", FILES, ids=lambda file: str(file.relative_to(CORPUS)))
def test_the_planner_agrees(file: Path) -> None:
    beside = (
        [] if file.parent == CORPUS else [path for path in sorted(file.parent.iterdir()) if path != file]
    )
    others, text = {path.name: path.read_text() for path in beside}, file.read_text()

    assert not is_placed(file.name, others | {file.name: text})
    assert is_placed(file.name, others | {file.name: BLAMED.sub("", text)})


def test_there_are_cases() -> None:
    assert len(FILES) >= 10
