# SPDX-License-Identifier: LGPL-2.1-or-later
"""The generator and the agent draw the same conclusions from the files that their common reader finds."""

import shutil
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from synod.config.annotation import parse_annotation
from synod.config.keys import LIST_KEYS
from synod.config.specifiers import Host
from synod.early import unit_syntax
from synod.early.generator.annotation import LISTS, Annotation
from synod.early.generator.plan import plan
from synod.early.generator.tree import Tree
from tests.config.units import load_units

HERE = Path(__file__).resolve().parent
TREES = sorted(path for path in HERE.iterdir() if (path / "WHY").is_file())

words = st.sampled_from(
    [
        "a.service",
        "b.service",
        "%p.service",
        "%n",
        "%N.target",
        "x@%i.service",
        "%j.mount",
        "%H.service",
        "zone=a/c.service+2",
        "-.mount",
    ]
)
values = st.lists(words, max_size=4).map(" ".join)
lines = st.tuples(st.sampled_from(LISTS), values).map("=".join) | st.sampled_from(
    ["Instances=all", "Instances="]
)
annotations = st.lists(lines, max_size=12).map("\n".join)
unit_names = st.sampled_from(
    [
        "web.service",
        "a-b@i.service",
        "stack.target",
        "shop-x.timer",
        "u@one-two.service",
        "srv-a\\x2db.mount",
    ]
)


@given(unit_names, annotations)
@settings(max_examples=300)
def test_annotations_agree_where_all_is_well(unit, text):
    host = Host(host_name="alpha", machine_id="0" * 32)
    data = f"[X-Synod]\n{text}\n".encode()
    file = unit_syntax.parse(data, "/etc/systemd/system/x")
    annotation = parse_annotation(unit, [file], host)
    tree = Tree("/nonexistent")
    tree.host_name, tree.machine_id = host.host_name, host.machine_id
    tree.fragments[unit] = file.path
    tree.contents[file.path] = data
    theirs = Annotation(unit, tree)
    assert theirs.is_present
    assert (annotation.spec is None) == bool(tree.problems)
    if annotation.spec:
        assert theirs.is_exclusive == annotation.spec.is_exclusive
        for key in LISTS:
            assert tuple(theirs.lists[key]) == getattr(annotation.spec, LIST_KEYS[key]), key


@pytest.mark.parametrize("tree", TREES, ids=lambda path: path.name)
def test_trees_agree_on_what_is_annotated(tree, tmp_path):
    """Every unit that the package finds annotated is gated, and the other way round.

    The package reads what the generator wrote as well: timers are annotated there.
    """
    root = tmp_path / "root"
    shutil.copytree(tree, root, symlinks=True)
    (root / "etc/synod").mkdir(parents=True, exist_ok=True)
    (root / "run/systemd").mkdir(parents=True, exist_ok=True)
    shutil.copytree(tree / "expected", root / "run/systemd/generator")
    found = {name: unit.annotation for name, unit in load_units(root).items() if unit.annotation}
    annotated = {
        name for name, annotation in found.items() if annotation.line and not _is_refused(annotation)
    }
    theirs = Tree(str(root))
    units = plan(theirs, theirs.tagged).units
    assert {unit for unit in units if "@." not in unit} == annotated


def _is_refused(annotation):
    codes = {finding.code for finding in annotation.findings if finding.line == annotation.line}
    return bool(codes & {"own-unit", "type-wide", "unit-type"})
