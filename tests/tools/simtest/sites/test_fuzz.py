# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs of sites. A failure names the command that replays its seed."""

import os
from dataclasses import replace

import pytest

from mutants import liveness, safety
from mutants.mutant import Mutate, Patch
from simtest.sites.faults import SiteFault, Target
from simtest.sites.fuzz import make_fuzz_run, play
from tests.scenarios.helpers import SEC, u

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_traces")]

SEEDS = int(os.environ.get("SYNOD_SITE_SEEDS", "12"))
FIRST = int(os.environ.get("SYNOD_FIRST_SEED", "0"))


@pytest.mark.sweep(keep=1)
@pytest.mark.parametrize("seed", range(FIRST, FIRST + SEEDS))
def test_no_schedule_breaks_an_invariant_and_the_units_run_again(seed: int) -> None:
    play(make_fuzz_run(seed))


@pytest.mark.sweep(keep=1, over_all=True)
@pytest.mark.parametrize(
    ("mutate", "name", "invariant"),
    [
        (safety.keeps_no_ticket_deadline, "isolate site", "S1"),
        (safety.arms_no_ticket_watchdog, "freeze site", "S1"),
        (safety.takes_a_ticket_before_its_expiry, "isolate site", "S1"),
        (safety.trusts_manual_tickets_after_an_outage, "force takeover", "S[12]"),
        (liveness.never_releases_a_ticket, "move ticket", "S4"),
    ],
)
def test_a_mutation_is_caught(mutate: Mutate, name: str, invariant: str, monkeypatch: Patch) -> None:
    mutate(monkeypatch)
    # The node's own lease does not cover a per-node unit, so only the ticket ends it.
    fuzz_run = next(
        run
        for run in map(make_fuzz_run, range(1000))
        if all(len(site.machines) == 1 for site in run.world.sites.values())
        and not any(one.is_exclusive for one in run.world["north"].specs.values())
        and run.tickets["gold"].is_manual == (name == "force takeover")
    )
    for machine in fuzz_run.world["north"].machines.values():
        for behaviour in machine.behaviours.values():
            behaviour.stop_usec = 2 * SEC  # most of the time between the stop age and the expiry
    fault = SiteFault(SEC, name, Target.HOLDER, "gold", u("db"), 999)
    with pytest.raises(AssertionError, match=invariant):
        play(replace(fuzz_run, faults=[fault, replace(fault, after_usec=20 * SEC, name="repair")]))
