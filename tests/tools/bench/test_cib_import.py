# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ``make bench-import`` counts as complete, and as a difference."""

from pathlib import Path

import pytest

from bench.cib_import import DEPENDENT, INDEPENDENT, SHIPPED, agreement, outcomes
from harness.crm_simulate import Cib, CrmSimulate, Subject
from synod.importers.cib.translate.machine import Machine
from tests.importers.cib.imported import cib, primitive, services


def test_each_primitive_has_one_outcome(tmp_path: Path) -> None:
    a, b, c, d, e = (primitive(name, "Dummy") for name in "abcde")
    constraints = """<rsc_order id="o" first="m" then="b"/>
<rsc_colocation id="x" rsc="e" with-rsc="d" score="-INFINITY"/>"""
    resources = f'<master id="m">{a}</master>{b}<clone id="k">{c}</clone><group id="g">{d}{e}</group>'
    (tmp_path / "cib.xml").write_text(cib(resources, constraints))
    found = outcomes(tmp_path / "cib.xml", Machine(tmp_path), {"ocf:heartbeat:Dummy": False})
    expected = (
        "promotable, but its agent has no roles",
        DEPENDENT,
        INDEPENDENT,
        INDEPENDENT,
        "error of verify",
    )
    assert list(found) == [(SHIPPED, outcome) for outcome in expected]


@pytest.fixture(scope="module")
def crm_simulate(tmp_path_factory: pytest.TempPathFactory) -> CrmSimulate:
    return CrmSimulate.of_release("trixie", tmp_path_factory.mktemp("pacemaker"))


def write(path: Path, resources: str, scores: dict[str, int], role: str = "") -> Path:
    """Write a CIB in which the resource with the id r has these scores."""
    locations = "".join(
        f'<rsc_location id="l-{node}" rsc="r" node="{node}" score="{score}" {role}/>'
        for node, score in scores.items()
    )
    path.write_text(cib(resources, locations, more="<crm_config/>"))
    return path


@pytest.mark.root
@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize("score", [4, 5])
@pytest.mark.parametrize("kind", ["primitive", "clone", "role"])
def test_only_equal_scores_count_as_equal(
    tmp_path: Path, crm_simulate: CrmSimulate, kind: str, score: int
) -> None:
    inner = '<primitive id="p" class="ocf" provider="pacemaker" type="Stateful"/>'
    meta = '<meta_attributes id="m"><nvpair id="v" name="{}" value="1"/></meta_attributes>'
    resources, subject, role = {
        "primitive": (services("r"), Subject("r"), ""),
        "clone": (f'<clone id="r">{meta.format("clone-max")}{inner}</clone>', Subject("p"), ""),
        "role": (
            f'<clone id="r">{meta.format("promotable")}{inner}</clone>',
            Subject("p", is_role=True),
            'role="Promoted"',
        ),
    }[kind]
    path = write(tmp_path / "cib.xml", resources, {"n1": 5, "n3": score}, role)
    idle: Cib = crm_simulate.read(path).healthy({"master-p": "1"}, (), 1).without("")
    assert crm_simulate.settle(idle, {})[1][subject] == {"n1"}
    assert crm_simulate.settle(idle, {subject: {"n3"}})[1][subject] == {"n3" if score == 5 else "n1"}


@pytest.mark.root
@pytest.mark.sweep(keep=0)
def test_the_figures(tmp_path: Path, crm_simulate: CrmSimulate) -> None:
    """In Pacemaker, any negative score rules a node out."""
    paths = [
        write(tmp_path / "alike.xml", services("z", "r"), {}),
        write(tmp_path / "negative.xml", services("r"), {"n2": -1, "n3": -1}),
        write(tmp_path / "incomplete.xml", primitive("r", "clvm"), {}),
    ]
    figures = agreement(paths, crm_simulate, tmp_path / "log")
    assert figures == {"compared": 2, "agree_percent": 50, "silent": 0, "spurious": 0, "refused": 0}
    assert "r.service after the loss of n1: Synod n2, Pacemaker -" in (tmp_path / "log").read_text()
