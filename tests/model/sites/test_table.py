# SPDX-License-Identifier: LGPL-2.1-or-later
"""What a cluster stores as a site: one owner of the member, snapshots, and recovery."""

import pytest

from synod.base.ids import NodeName
from synod.model.commands import ClaimMember, Command, SaveMember, SetSite, SetTicket, TicketVerb
from synod.model.generation import begin_generation
from synod.model.rows import NodeRow
from synod.model.sites.encoding import encode_operation, encode_registry
from synod.model.sites.operations import ForceTenure
from synod.model.sites.registry import Stage, Tenure
from synod.model.snapshot import decode_state, encode_state
from synod.model.state import ClusterState
from tests.model.sites.test_rules import held

JOIN = SetSite(name="a", registry=encode_registry(held(is_manual=True)))
GRANT = SetTicket(ticket="t", verb=TicketVerb.GRANT, at_usec=0)


def state_after(*commands: Command) -> ClusterState:
    state = ClusterState()
    for command in commands:
        assert not state.apply(command, state.applied + 1).refusal
    return state


def site(*commands: Command) -> ClusterState:
    vote = SaveMember(owner=2, sequence=1, writes=(b"vote",))
    return state_after(JOIN, ClaimMember(owner=1), ClaimMember(owner=2), vote, *commands)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (SaveMember(owner=1, sequence=2, writes=(b"deposed",)), "another leader"),
        (SaveMember(owner=2, sequence=1, writes=(b"repeated",)), "another leader"),
        (SaveMember(owner=2, sequence=3, writes=(b"early",)), "another leader"),
        (SaveMember(owner=2, sequence=2, writes=(b"next",), registry=b"?"), "cannot be read"),
        (ClaimMember(owner=2), "another leader"),
        (JOIN, "already the site 'a'"),
        (SetSite(name=""), "synodctl ticket standby t"),
        (GRANT, "share the ticket"),
    ],
)
def test_a_refused_command_changes_nothing(command: Command, reason: str) -> None:
    state = site()
    assert reason in state.apply(command, state.applied).refusal
    assert state == site()


def test_a_cluster_with_a_granted_ticket_of_the_same_name_cannot_join() -> None:
    assert "in use here" in state_after(GRANT).apply(JOIN, 2).refusal


def test_a_write_of_the_member_invalidates_no_plan() -> None:
    assert site(SaveMember(owner=2, sequence=2, writes=(b"renewal",))).revision == site().revision


def test_a_snapshot_keeps_the_member_and_forced_tenures() -> None:
    forced = ForceTenure(ticket="t", tenure=Tenure(number=9, site="a", stage=Stage.HELD))
    state = site(SaveMember(owner=2, sequence=2, forced=(encode_operation(forced),), reachable=("b",)))
    assert state.tickets["t"].tenure == 9
    assert decode_state(encode_state(state)) == state


def test_a_recovered_cluster_is_no_site_and_holds_no_ticket() -> None:
    state = site()
    assert state.tickets["t"].is_granted
    begin_generation(state, NodeRow(name=NodeName("n"), address="n", port=1, fingerprint="f"), 100)
    assert (state.sites.name, state.sites.writes, state.tickets["t"].is_granted) == ("", (), False)
