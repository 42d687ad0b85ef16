# SPDX-License-Identifier: LGPL-2.1-or-later
"""``start``, ``stop`` and ``restart`` with several units."""

import pytest

from tests.cli.scripted_agent import ScriptedAgent, Synodctl, final

NO_SUGGESTION = final(8)
"""The reply to the query for similar names."""


def units_of(requests: list) -> list[str]:
    return [one["params"]["unit"] for one in requests if one["method"] != "list-nodes"]


@pytest.mark.parametrize("verb", ["start --wait", "stop", "restart"])
def test_each_is_tried_and_the_first_failure_counts(
    agent: ScriptedAgent, synodctl: Synodctl, verb: str
) -> None:
    agent.answers(final(5, "no unit 'b.service'"), NO_SUGGESTION, final(8, "no quorum"), final())
    ran = synodctl(*verb.split(), "b", "a", "c", "a.service")
    assert units_of(agent.heard) == ["b.service", "a.service", "c.service"]
    assert (ran.status, ran.err) == (5, "synodctl: no unit 'b.service'\nsynodctl: a.service: no quorum\n")


@pytest.mark.parametrize("status", [0, 75])
def test_a_start_is_one_request_even_if_its_outcome_is_unknown(
    agent: ScriptedAgent, synodctl: Synodctl, status: int
) -> None:
    agent.answers(final(status))
    assert synodctl("start", "b", "a", "b.service").status == status
    assert [one["params"] for one in agent.heard] == [{"units": ["b.service", "a.service"]}]


def test_after_a_refusal_each_unit_gets_its_own_request(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    agent.answers(final(12, "no unit 'b.service'"), final(5, "no unit 'b.service'"), NO_SUGGESTION, final())
    ran = synodctl("start", "b", "a")
    assert units_of(agent.heard[1:]) == ["b.service", "a.service"]
    assert (ran.status, ran.err) == (5, "synodctl: no unit 'b.service'\n")


def test_a_bad_name_changes_nothing(agent: ScriptedAgent, synodctl: Synodctl) -> None:
    assert (synodctl("stop", "a", "b c").status, agent.heard) == (2, [])
