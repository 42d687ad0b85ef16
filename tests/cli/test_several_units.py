# SPDX-License-Identifier: LGPL-2.1-or-later
"""``start``, ``stop`` and ``restart`` with several units."""

import pytest

from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final


@pytest.mark.parametrize("verb", ["start", "stop", "restart"])
def test_each_is_tried_and_the_first_failure_counts(
    agent: ScriptedAgent, synodctl: Synodctl, verb: str
) -> None:
    agent.answers(final(5, "no unit 'b.service'"), final(8, "no quorum"), final())
    ran = synodctl(verb, "b", "a", "c", "a.service")
    assert [one["params"]["unit"] for one in agent.heard] == ["b.service", "a.service", "c.service"]
    assert (ran.status, ran.err) == (5, "synodctl: no unit 'b.service'\nsynodctl: a.service: no quorum\n")


def test_a_bad_name_changes_nothing(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    assert (synodctl("stop", "a", "b c").status, agent.heard) == (2, [])
