# SPDX-License-Identifier: LGPL-2.1-or-later
"""Fuzz runs of sites. A failure names the command that replays its seed."""

import os
from dataclasses import replace

import pytest

from simtest.sites.faults import SiteFault, Target
from simtest.sites.fuzz import make_fuzz_run, play
from synod.engine.protocol.effects import SetTicketWatchdog
from synod.engine.sites import confirmation, deadman, holding
from tests.scenarios.helpers import SEC, u

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_traces")]

SEEDS = int(os.environ.get("SYNOD_SITE_SEEDS", "12"))
FIRST = int(os.environ.get("SYNOD_FIRST_SEED", "0"))

MUTATIONS = {
    "no deadman": ("isolate site", "S1", deadman.Deadman, "_update_deadline", lambda *_, **__: None),
    "no watchdog": ("freeze site", "S1", deadman, "SetTicketWatchdog", lambda until: DISARM),
    "early takeover": ("isolate site", "S1", holding, "takeover_usec", lambda *_: SEC),
    "no wait": ("force takeover", "S[12]", confirmation.Confirmation, "_was_down", lambda *_: False),
    "no release": ("move ticket", "S4", holding, "is_unused", lambda *_: False),
}
"""The fault at the holder, the invariant that is violated, and the arguments of setattr()."""
DISARM = SetTicketWatchdog(until=None)


@pytest.mark.sweep(keep=1)
@pytest.mark.parametrize("seed", range(FIRST, FIRST + SEEDS))
def test_no_schedule_breaks_an_invariant_and_the_units_run_again(seed: int) -> None:
    play(make_fuzz_run(seed))


@pytest.mark.sweep(keep=1, over_all=True)
@pytest.mark.parametrize("mutation", MUTATIONS)
def test_a_mutation_is_caught(mutation: str, monkeypatch: pytest.MonkeyPatch) -> None:
    name, invariant, *patch = MUTATIONS[mutation]
    monkeypatch.setattr(*patch)
    # The node's own lease does not cover a per-node unit, so only the ticket ends it.
    fuzz_run = next(
        run
        for run in map(make_fuzz_run, range(1000))
        if all(len(site.machines) == 1 for site in run.world.sites.values())
        and not any(one.is_exclusive for one in run.world["north"].specs.values())
        and run.tickets["gold"].is_manual == (name == "force takeover")
    )
    fault = SiteFault(SEC, name, Target.HOLDER, "gold", u("db"), 999)
    with pytest.raises(AssertionError, match=invariant):
        play(replace(fuzz_run, faults=[fault, replace(fault, after_usec=20 * SEC, name="repair")]))
