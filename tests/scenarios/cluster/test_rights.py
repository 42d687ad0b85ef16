# SPDX-License-Identifier: LGPL-2.1-or-later
"""What each member may propose and send. a, b and c administer, s is a satellite, and w is a witness."""

import itertools
from collections.abc import Callable
from dataclasses import replace

import pytest

from simtest.world import CheckedWorld
from synod.base.exits import ExitStatus
from synod.base.ids import Index, NodeName, Term, UnitName
from synod.base.messages import MessageId
from synod.base.usec import Usec
from synod.engine.context.rights import denial, required
from synod.engine.protocol import messages, requests
from synod.engine.protocol.codec import encode_message
from synod.engine.protocol.events import DevicesLoaded
from synod.log.protocol import messages as raft
from synod.log.protocol.entries import ReqId
from synod.log.protocol.timing import PENDING_PROPOSALS_MAX
from synod.model import commands
from synod.model.commands import Desired, NodeState, Proof, RequestedRole, StopReason
from synod.model.encoding import encode_command
from synod.model.files.pushes import RecordPush, Subscribe
from synod.model.files.store import FileChange, ReportFiles, SetFiles
from synod.model.state import Change
from tests.scenarios.helpers import (
    MSEC,
    SEC,
    becomes,
    node_of,
    on,
    row,
    said,
    state,
    synodctl,
    systemctl,
    u,
    voters,
    where,
    with_devices,
)

A, B, C, S, W = map(NodeName, "abcsw")
DB, WEB = u("db"), u("web")
_numbers = itertools.count(1)


def formed() -> CheckedWorld:
    """Return a cluster that a leads, in which db runs on c. web may run on s, and requires db."""
    world = CheckedWorld(
        0, "abcs", [on("db", "b", "c", prefer="c:9"), on("web", "s", requires="db", after="db")]
    )
    world.form("bc")
    admit(world, S, RequestedRole.SATELLITE)
    assert systemctl(world, "a", "start", "db").status == 0
    assert (voters(world), where(world, "db"), node_of(world, "b").log_core.leader) == ((A, B, C), "c", A)
    world.run(SEC)
    return world


def with_witness() -> CheckedWorld:
    world = CheckedWorld(0, "abw", [on("db", "a", "b")])
    world.form("b")
    admit(world, W, RequestedRole.WITNESS)
    assert voters(world) == (A, B, W)
    return world


def admit(world: CheckedWorld, name: NodeName, role: RequestedRole) -> None:
    assert world.join(name, "a", role).status == 0
    world.run_until(lambda: world.is_settled(name), f"{name} has joined")
    world.run(3 * SEC)


def send(world: CheckedWorld, sender: NodeName, receiver: NodeName, message: object) -> None:
    """Send a message on the sender's stream, as a modified agent could."""
    world.network.send(sender, receiver, encode_message(message))  # type: ignore[arg-type]
    world.run(50 * MSEC)


def forward(
    world: CheckedWorld, sender: NodeName, payload: bytes, *, client: NodeName | None = None
) -> None:
    req = ReqId(client=client or sender, boot="test", seq=next(_numbers))
    send(world, sender, A, raft.Forward(term=node_of(world, "a").log_core.term, req=req, payload=payload))


def refusals(world: CheckedWorld, node: str) -> int:
    return node_of(world, node).refused_messages


def fenced(world: CheckedWorld, proof: Proof, by: NodeName) -> commands.Fenced:
    node = state(world).nodes[C]
    return commands.Fenced(node=C, boot=node.boot, proof=proof, by=by, since=node.since)


# Commands


def speaking_for_c(world: CheckedWorld, sender: NodeName) -> list[commands.Command]:
    """List commands that only c or the leader may propose."""
    epoch = row(world, "db").grants[0].epoch
    revoke = commands.Revocation(unit=DB, instance=0, epoch=epoch)
    return [
        commands.Release(unit=DB, node=C, epoch=epoch, ending=StopReason.STOPPED),
        commands.SetNode(node=C, state=NodeState.ONLINE, boot="another"),
        commands.SetNode(node=C, state=NodeState.LOST),
        commands.SetNode(node=C, state=NodeState.FENCED),
        commands.SetDesired(unit=DB, desired=Desired.STOPPED, node=C),
        commands.SetDesired(unit=DB, desired=Desired.STOPPED, node=sender, only_if_unneeded=True),
        commands.ReportSpecs(node=C, reports=(), is_complete=True),
        commands.ReportUnnamed(node=C, unnamed=(DB,)),
        commands.ReportDevices(node=C, targets=(A,)),
        commands.AddToken(token="t", secret_hash=b"s", node=C),
        commands.Observe(node=C, observations=()),
        commands.StartLock(unit=DB, node=C, epoch=epoch, is_over=True),
        commands.UnitExited(unit=DB, node=C, epoch=epoch, has_failed=True),
        commands.Plan(revision=state(world).revision, grants=(), revokes=(revoke,)),
        commands.ForgetFailures(unit=DB, node=C, count=1),
        commands.CountFailures(unit=DB, node=C, count=1, reason="r"),
        commands.Retry(unit=DB, counts=((C, 1),)),
        commands.SetMesh(nodes=(sender,)),
        commands.GiveUpWaiting(unit=DB, node=C),
        commands.SetAddress(node=C, address="192.0.2.9", serial=1),
        fenced(world, Proof.DEVICE, sender),
        fenced(world, Proof.LEASE, sender),
        fenced(world, Proof.DEVICE, A),
        fenced(world, Proof.OPERATOR, A),
    ]


@pytest.mark.parametrize("sender", [B, S])
def test_no_member_speaks_for_another_node_or_for_the_leader(sender: NodeName) -> None:
    world = formed()
    last = node_of(world, "a").log_core.last_index
    for count, command in enumerate(speaking_for_c(world, sender), 1):
        forward(world, sender, encode_command(command))
        assert (refusals(world, "a"), node_of(world, "a").log_core.last_index) == (count, last), command
    first = f"Refused Release from '{sender}': '{sender}' may not speak for another node."
    assert said(world["a"], MessageId.MESSAGE_REFUSED)[0] == first
    assert where(world, "db") == "c"


def test_a_request_id_of_another_node_and_an_unknown_command_stay_out_of_the_log() -> None:
    world = formed()
    last = node_of(world, "a").log_core.last_index
    forward(world, S, encode_command(commands.NoOp()), client=C)
    forward(world, S, b"not a command")
    assert (refusals(world, "a"), node_of(world, "a").log_core.last_index) == (2, last)
    forward(world, S, encode_command(commands.NoOp()))
    assert (refusals(world, "a"), node_of(world, "a").log_core.last_index) == (2, last + 1)


def test_the_leader_keeps_a_satellite_from_administering() -> None:
    world = formed()
    last = node_of(world, "a").log_core.last_index
    forbidden = [
        commands.AddToken(token="t", secret_hash=b"s", node=S),
        commands.RotateKeys(),
        commands.RevokeToken(token="t"),
        SetFiles(changes=(FileChange(name="a.service", content=b"[Unit]"),)),
        Subscribe(site="a", authority="b", tickets=("c",)),
        RecordPush(publisher="a", serial=1, tickets=(), revision=0),
        ReportFiles(node=W, revision=0),
        commands.RestoreDesired(started=(), stopped=()),
        commands.Join(
            token="t",
            secret_hash=b"s",
            node=W,
            address="w",
            port=1,
            fingerprint="f",
            role=RequestedRole.VOTER,
        ),
        commands.RemoveNode(node=C),
        commands.DrainNode(node=C, is_drained=True),
        commands.SetAttribute(node=C, name="site", value="x"),
        commands.AdoptSpec(unit=DB, node=S),
        commands.SetMask(unit=DB, is_masked=False),
        commands.MoveUnit(unit=DB, node=B),
        commands.SetTicket(ticket="site", verb=commands.TicketVerb.GRANT, at_usec=0),
        commands.Pause(is_paused=True),
        commands.PowerOff(nodes=(A, B, C)),
        commands.SetProperty(name="Strategy", value="balanced"),
        commands.CloseLog(successor="etcd"),
        commands.ReportDevices(node=S, targets=(C,)),
        commands.Alarm(node=C, unit=DB, text="text"),
        commands.ClearAlarm(node=C, index=1),
        commands.AcknowledgeAlarms(indexes=(1,)),
        commands.ResetFailed(units=()),
        fenced(world, Proof.OPERATOR, S),
    ]
    for count, command in enumerate(forbidden, 1):
        forward(world, S, encode_command(command))
        assert (refusals(world, "a"), node_of(world, "a").log_core.last_index) == (count, last), command


def test_the_leader_replaces_the_grants_in_a_start_request() -> None:
    world = formed()
    second = commands.NewGrant(unit=DB, instance=1, node=B)
    start = commands.SetDesired(unit=DB, desired=Desired.STARTED, node=S, grants=(second,))
    for ahead in (0, 0, 1):  # the last request guesses the index of the entry that will precede it
        command = replace(start, applied=state(world).applied + ahead)
        if ahead:
            world.synodctl("a", requests.AttributeRequest(node=A, name="site", value="x"))
        forward(world, S, encode_command(command))
        assert [grant.node for grant in row(world, "db").grants.values()] == [C]


@pytest.mark.parametrize(("make", "node"), [(formed, S), (with_witness, W)])
def test_administration_is_refused_with_a_reason(make: Callable[[], CheckedWorld], node: NodeName) -> None:
    world = make()
    applied = state(world).applied
    for request in (
        requests.PauseAll(is_paused=True),
        requests.KeepToken(token="t", secret_hash=b"s"),
        requests.Drain(node=A, is_drained=True),
        requests.AttributeRequest(node=A, name="site", value="x"),
        requests.Remove(node=B),
        requests.MoveTo(unit=DB, node=B),
    ):
        call = synodctl(world, node, request)
        assert call.status == ExitStatus.REFUSED
        assert "may not administer the cluster; nothing was changed" in call.answer
        assert call.ended - call.begun < 100 * MSEC
    assert (state(world).applied, refusals(world, "a")) == (applied, 0)


def test_a_satellite_starts_and_stops_units_and_maintains_itself() -> None:
    world = formed()
    assert systemctl(world, "s", "start", "web").status == 0
    assert where(world, "web") == "s"
    assert synodctl(world, "s", requests.StopUnits(unit=DB, is_waiting=True)).status == 0
    assert (where(world, "db"), where(world, "web")) == ("", "")
    assert synodctl(world, "s", requests.Drain(node=S, is_drained=True)).status == 0
    assert synodctl(world, "s", requests.AttributeRequest(node=S, name="site", value="x")).status == 0
    assert synodctl(world, "s", requests.Leave()).status == 0
    assert [refusals(world, name) for name in "abc"] == [0, 0, 0]


def test_the_last_administrator_leaves_after_the_witness() -> None:
    world = with_witness()
    assert synodctl(world, "b", requests.Leave()).status == 0
    call = synodctl(world, "a", requests.Leave())
    assert (call.status, state(world).nodes[A].state) == (ExitStatus.REFUSED, NodeState.ONLINE)
    assert "only satellites and witnesses would remain" in call.answer
    assert synodctl(world, "w", requests.Leave()).status == 0
    assert synodctl(world, "a", requests.Leave()).status == 0


def test_a_report_cannot_add_a_row_with_an_invalid_name() -> None:
    world = formed()
    applied, report = state(world).applied, commands.SpecReport(unit=UnitName("db@a b.service"), spec=None)
    forward(world, S, encode_command(commands.ReportSpecs(node=S, reports=(report,))))
    assert (state(world).applied, sorted(state(world).rows)) == (applied + 1, [DB, WEB])


def test_a_satellite_that_leads_a_log_in_etcd_may_report_that_fencing_fails() -> None:
    right = required(commands.Alarm(node=C, unit=DB, text="cannot be fenced"), S)
    assert denial(right, S, RequestedRole.SATELLITE, is_leader=False)
    assert not denial(right, S, RequestedRole.SATELLITE, is_leader=True)


def test_the_refusal_of_the_leader_is_final_and_leaves_nothing_pending() -> None:
    world = formed()
    satellite = node_of(world, "s")
    satellite.state.nodes[S].role = RequestedRole.AUTOMATIC  # so that its own check passes
    outcomes: list[Change | None] = []
    for _ in range(PENDING_PROPOSALS_MAX // 2):
        satellite._components.proposals.put(commands.Pause(is_paused=True), outcomes.append)
    call = synodctl(world, "s", requests.PauseAll(is_paused=True))
    assert (call.status, call.answer[:25]) == (ExitStatus.REFUSED, "'s' joined as a satellite")
    for _ in range(PENDING_PROPOSALS_MAX // 2):
        satellite._components.proposals.put(commands.Pause(is_paused=True), outcomes.append)
    satellite.state.nodes[S].role = RequestedRole.SATELLITE  # before the nodes compare their states
    world.run(SEC)
    assert outcomes == [Change(refusal=call.answer)] * PENDING_PROPOSALS_MAX
    assert systemctl(world, "s", "start", "web").status == 0
    assert not state(world).is_paused


def test_a_witness_that_leads_plans_and_does_not_administer() -> None:
    world = with_witness()
    world.network.cut(A, B)
    world["b"].disk.delay_usec = 60 * SEC  # b stays behind, so the witness cannot transfer the leadership
    assert synodctl(world, "a", requests.AttributeRequest(node=A, name="site", value="x")).status == 0
    world["b"].disk.delay_usec = MSEC
    world["a"].power_cut()
    world.run_until(lambda: node_of(world, "w").view.is_leading, "the witness leads")
    assert synodctl(world, "w", requests.PauseAll(is_paused=True)).status == ExitStatus.REFUSED
    assert synodctl(world, "b", requests.StartUnits(unit=DB, is_waiting=True)).status == 0
    assert not state(world).is_paused


def test_a_former_satellite_may_lead_a_node_that_replays_its_past() -> None:
    world = CheckedWorld(0, "asc", [on("db", "c")])
    world.form("")
    admit(world, S, RequestedRole.SATELLITE)
    assert synodctl(world, "s", requests.Leave()).status == 0
    world.run(3 * SEC)
    assert synodctl(world, "a", requests.Remove(node=S)).status == 0
    admit(world, S, RequestedRole.VOTER)
    world["a"].stop_agent(is_restart=True)
    world.run(5 * SEC)
    assert world.leader().name == S
    admit(world, C, RequestedRole.AUTOMATIC)
    assert systemctl(world, "c", "start", "db").status == 0
    assert refusals(world, "c") == 0


# Raft


def test_a_satellite_cannot_lead_or_depose_the_leader() -> None:
    world = formed()
    core = node_of(world, "a").log_core
    term, later, last = core.term, Term(core.term + 5), core.last_index
    for message in (
        raft.AppendEntries(
            term=later, round=1, prev_index=last, prev_term=term, commit=last, quorum_age=Usec(0)
        ),
        raft.InstallSnapshot(term=later, index=Index(last + 1), last_term=term, size=1, offset=0, data=b""),
        raft.VoteRequest(term=later, last_index=last, last_term=term, transfer=True),
        raft.VoteReply(term=later, granted=False, quiet=Usec(0)),
        raft.PreVoteReply(term=later, granted=False),
        raft.StaleTerm(term=later),
        raft.AppendAccepted(term=later, round=1, match=last),
    ):
        for name in (A, B):
            send(world, S, name, message)
            assert (node_of(world, name).log_core.term, node_of(world, name).log_core.leader) == (term, A)


# Leases and fencing


@pytest.mark.parametrize("sender", [B, S])
def test_a_lease_is_renewed_by_the_leader_only(sender: NodeName) -> None:
    world = formed()
    lease = node_of(world, "c").lease
    asked = lease.asked
    world["a"].freeze_agent(2 * SEC)
    world.run_until(lambda: lease.asked > asked, "c asks for a renewal")
    age = lease.age
    send(world, sender, C, messages.LeaseReply(nonce=lease.asked))
    assert age is not None
    assert lease.age_at(world["c"].clock.now) >= age + 50 * MSEC  # type: ignore[operator]


@pytest.mark.parametrize("sender", [B, S])
def test_a_confirmation_without_a_request_is_no_proof(sender: NodeName) -> None:
    world = formed()
    boot = state(world).nodes[C].boot
    send(world, sender, A, messages.FenceDone(order=1, target=C, boot=boot, is_confirmed=True, text="off"))
    world.run(SEC)
    assert (state(world).nodes[C].state, where(world, "db"), refusals(world, "a")) == ("online", "c", 1)


def test_a_confirmation_counts_from_the_node_that_got_the_request_however_late() -> None:
    world = formed()
    with_devices(world, "c", "works", "b")
    world["b"].fence_usec = 3600 * SEC
    done = messages.FenceDone(  # the first order is the query
        order=2, target=C, boot=state(world).nodes[C].boot, is_confirmed=True, text="off"
    )
    world["c"].power_cut()
    world.run(20 * SEC)
    send(world, S, A, done)
    world.run(120 * SEC)
    assert (state(world).nodes[C].state, refusals(world, "a")) == ("lost", 1)
    send(world, B, A, done)
    becomes(world, lambda: where(world, "db") == "b", "b takes over")


@pytest.mark.parametrize("sender", [B, S])
def test_a_device_is_run_for_the_leader_only(sender: NodeName) -> None:
    world = CheckedWorld(0, "abcds", [])
    world.form("bcd")
    admit(world, S, RequestedRole.SATELLITE)
    with_devices(world, "c", "works", "d")
    world.network.cut(C, NodeName("d"))
    world.run_until(lambda: C not in node_of(world, "d").view.connected, "d loses its stream to c")
    send(world, sender, NodeName("d"), messages.FenceOrder(order=1, target=C, boot=world["c"].boot))
    world.run(3 * SEC)
    assert (world["c"].is_on, world["c"].boots, refusals(world, "d")) == (True, 1, 1)


def test_the_fence_devices_of_a_satellite_do_not_replace_a_watchdog() -> None:
    world = formed()
    applied, agent = state(world).applied, world["s"].agent
    assert agent is not None
    agent.step(DevicesLoaded(targets=(C,)))
    world.run(3 * SEC)
    assert (state(world).applied, state(world).nodes[C].has_watchdog) == (applied, True)


# Relays


def test_a_satellite_cannot_relay_in_the_name_of_another_node() -> None:
    world = formed()
    boot, agent = node_of(world, "b").readiness.agent_of(C) or ("", 0)
    nothing = messages.Announce(boot=boot, agent=agent, exports=(), sequence=1000)
    send(world, S, B, messages.Relay(source=C, target=B, message=nothing))
    send(world, S, A, messages.Relay(source=C, target=B, message=nothing))
    assert node_of(world, "b").readiness.holders(DB) == (C,)
    assert (refusals(world, "a"), refusals(world, "b")) == (1, 1)


def test_a_voter_relays_for_a_satellite_and_no_route_leads_through_a_satellite() -> None:
    world = formed()
    world.network.cut(C, S)
    world.network.cut(C, B)
    world.run(10 * SEC)
    assert list(node_of(world, "b").view.detours[C]) == [A]
    assert systemctl(world, "s", "start", "web").status == 0
    assert systemctl(world, "c", "stop", "db").status == 0
    assert where(world, "web") == ""
    assert [refusals(world, name) for name in "abcs"] == [0, 0, 0, 0]
