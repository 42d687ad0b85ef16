# SPDX-License-Identifier: LGPL-2.1-or-later
"""A part of ``make conformance``: dependencies across real nodes behave as they do on a single node.

tests/scenarios/test_conformance.py runs the whole matrix in the simulator.
"""

import pytest

from conformance.matrix import cells
from conformance.outcome import difference, read
from conformance.reasons import intended
from conformance.runner import run_across
from harness.cluster import Cluster
from tests.paths import GOLDEN

pytestmark = pytest.mark.system

RECORD = read(GOLDEN / "conformance/trixie.jsonl")
EVENTS = ("stop", "restart")
RULES = (
    "Requires=",
    "Requisite=",
    "BindsTo=",
    "PartOf=",
    "Upholds=",
    "Conflicts=",
    "StopWhenUnneeded=",
    "OnFailure=",
    "StopPropagatedFrom=",
    "group",
)
MORE = (
    ("BindsTo=", "crash"),
    ("Requires=", "crash"),
    ("OnFailure=", "crash"),
    ("OnFailure=", "crash, Restart="),
    ("group", "crash, Restart="),
    ("PropagatesReloadTo=", "reload"),
    ("Requisite=", "start"),
    ("OnSuccess=", "unclean restart"),
    ("Requires=", "unclean restart"),
)


def test_dependencies_mean_across_nodes_what_they_mean_on_one(cluster: Cluster) -> None:
    chosen = [cell for cell in cells(("notify",)) if cell.rule.name in RULES and cell.event.name in EVENTS]
    chosen += [cell for cell in cells(("notify",)) if (cell.rule.name, cell.event.name) in MORE]
    differing = {
        cell.title: text
        for cell, across in run_across(cluster, chosen).items()
        if (text := difference(cell, RECORD[cell.title], across)) and not intended(cell)
    }
    assert not differing
