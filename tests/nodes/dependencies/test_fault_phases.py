# SPDX-License-Identifier: LGPL-2.1-or-later
"""A part of ``make faults-phases``: one fault in every phase of a dependency, on real nodes.

tests/scenarios/test_fault_phases.py has the whole matrix, in the simulated cluster.
"""

from dataclasses import replace

import pytest

from faults.phases.cells import FAULTS
from faults.phases.checks import complaints
from faults.phases.runner import Runner
from harness.cluster import Cluster
from tests.nodes.labs import FAST_LEASE

pytestmark = [pytest.mark.system, FAST_LEASE]

FAULT = replace(next(fault for fault in FAULTS if fault.name == "power-provider"), leader="")


def test_power_loss_of_the_provider_in_every_phase(cluster: Cluster) -> None:
    runner = Runner(cluster)
    runner.install()
    try:
        outcomes = runner.run(FAULT)
    finally:
        cluster.repair()
        runner.clear()
    found = {phase.text: complaints(phase, FAULT, outcome) for phase, outcome in outcomes.items()}
    assert not any(found.values()), f"{found}\n{cluster.diagnostics()}"
