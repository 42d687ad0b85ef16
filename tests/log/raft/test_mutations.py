# SPDX-License-Identifier: LGPL-2.1-or-later
"""The checker must catch every known mutation of the log; otherwise the fuzz runs have become too weak."""

import pytest

from simtest.core.violation import ViolationError
from simtest.log.fuzz import make_fuzz_run
from simtest.log.fuzz import play as play_fuzz_run
from tests.log.raft import host_mutations, snapshot_mutations
from tests.log.raft.core_mutations import MUTATIONS
from tests.log.raft.test_machine import SCRIPTS, play

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("no_traces")]

REGISTERED = host_mutations, snapshot_mutations  # each registers its own in MUTATIONS

SEEDS = range(300)
FIRST_SEED = {"disk_lets_go_of_what_follows_a_snapshot": 4, "failed_sync_is_taken_for_a_good_one": 46}
"""Where the search begins for a mutation that, with lower seeds, breaks another property before its own."""


def hunt(seeds: range) -> str:
    """Return the first violation that a script or a fuzz run finds."""
    for path in SCRIPTS:
        try:
            play(path.read_text())
        except ViolationError as violation:
            return str(violation)
        except (IndexError, AssertionError):
            pass  # the mutation led the script astray
    for seed in seeds:
        try:
            play_fuzz_run(make_fuzz_run(seed))
        except ViolationError as violation:
            return str(violation)
        except AssertionError:
            pass  # it stalled, or the core itself noticed
    return f"nothing: no script and no fuzz run of {len(seeds)} broke a property"


def finding(name: str) -> str:
    """Return the name of the property that a mutation is seen to break."""
    with pytest.MonkeyPatch.context() as patch:
        MUTATIONS[name][0](patch)
        return hunt(SEEDS[FIRST_SEED.get(name, 0) :]).partition(":")[0]


@pytest.mark.sweep(keep=0)
@pytest.mark.parametrize("name", sorted(MUTATIONS))
def test_the_checker_catches_the_mutation(name: str) -> None:
    assert finding(name) in MUTATIONS[name][1]


def test_no_table_of_mutations_is_missing() -> None:
    assert len(MUTATIONS) >= 57
