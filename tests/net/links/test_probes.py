# SPDX-License-Identifier: LGPL-2.1-or-later
"""Two ends that probe a link name its fault, and notice the repair."""

import pytest

from synod.base.links import LinkState
from synod.net.links.probes import ROUNDS_MIN, ProbedLink

ALL, SMALL, NONE = 9000, 500, -1


def run(ends: list[ProbedLink], limits: tuple[int, int], rounds: int, **facts: bool) -> list[LinkState]:
    """``limits`` has the largest packet that passes from each end."""
    for nonce in range(rounds):
        for near, probes in enumerate([end.begin_round(nonce) for end in ends]):
            for probe in probes:
                if probe.size <= limits[near]:
                    ends[1 - near].receive(probe)
                if probe.size <= min(limits):
                    ends[near].receive(probe._replace(is_reply=True))
        for end in ends:
            end.end_round(**{"is_connected": False, "does_tcp_fail": False, "is_peer_alive": True} | facts)
    return [end.state for end in ends]


@pytest.mark.parametrize(
    ("limits", "facts", "states"),
    [
        ((NONE, NONE), {}, ["down", "down"]),
        ((NONE, NONE), {"is_peer_alive": False}, ["unknown", "unknown"]),
        ((NONE, NONE), {"is_connected": True}, ["up", "up"]),
        ((NONE, ALL), {"is_peer_alive": False}, ["one-way", "unknown"]),
        ((SMALL, ALL), {"is_connected": True}, ["small-packets", "small-packets"]),
        ((ALL, ALL), {"does_tcp_fail": True}, ["no-tcp", "no-tcp"]),
    ],
)
def test_only_a_lasting_fault_is_named(limits: tuple[int, int], facts: dict, states: list[str]) -> None:
    ends = [ProbedLink(0), ProbedLink(0)]
    run(ends, (ALL, ALL), 1)
    assert run(ends, limits, ROUNDS_MIN - 1, **facts) == ["up", "up"]
    assert run(ends, limits, 2, **facts) == states
    assert run(ends, (ALL, ALL), 1) == ["up", "up"]
