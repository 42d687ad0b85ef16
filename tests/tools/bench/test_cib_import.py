# SPDX-License-Identifier: LGPL-2.1-or-later
"""What ``make bench-import`` counts as complete."""

from pathlib import Path

from bench.cib_import import DEPENDENT, INDEPENDENT, SHIPPED, outcomes
from synod.importers.cib.translate.machine import Machine
from tests.importers.cib.imported import cib, primitive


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
