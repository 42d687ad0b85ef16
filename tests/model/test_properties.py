# SPDX-License-Identifier: LGPL-2.1-or-later
"""Setting, resetting and validating the properties of a cluster."""

import pytest

from synod.model.attributes import STRATEGY, check_property, value_of
from synod.model.commands import SetProperty
from synod.model.state import ClusterState


def test_the_last_setting_counts_until_it_is_taken_back() -> None:
    state = ClusterState()
    assert value_of(state.properties, STRATEGY) == "utilization"
    words = ("balanced", "balanced"), ("minimal", "minimal"), ("", "utilization"), ("newer", "utilization")
    for index, (word, value) in enumerate(words, 1):
        assert not state.apply(SetProperty(name=STRATEGY, value=word), index).refusal
        assert (value_of(state.properties, STRATEGY), state.revision) == (value, index)


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        (
            "strategy",
            "minimal",
            "'strategy' is not a cluster property; use one of: Strategy, VoterReplaceSec, "
            "InhibitMaxSec, FenceLostNodes, FenceProof, VotersMin",
        ),
        ("VotersMin", "2", "'2' is invalid for VotersMin=; use one of: 3, 1, 5, 7, 9"),
        ("FenceLostNodes", "5s", "'5s' is invalid for FenceLostNodes=; use one of: needed, always"),
        (
            STRATEGY,
            "Some",
            "'Some' is invalid for Strategy=; use one of: utilization, minimal, balanced, default",
        ),
    ],
)
def test_what_cannot_be_said(name: str, value: str, reason: str) -> None:
    check_property(STRATEGY, "")
    with pytest.raises(ValueError) as caught:
        check_property(name, value)
    assert str(caught.value) == reason
