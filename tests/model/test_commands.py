# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.model.commands: the encoding on disk never changes, and only whole commands are decoded."""

from dataclasses import fields

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from synod.base.codec import MalformedError, TooLargeError
from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.ocf import Mark, Members, Notification, Operation, Report, Volume
from synod.model import commands as sites
from synod.model import groups, inhibitors
from synod.model.anchors import AnchorGrants
from synod.model.attributes import Condition, Operator, Preference
from synod.model.commands import (
    COMMAND_BYTES_MAX,
    AcknowledgeAlarms,
    AddToken,
    AdoptSpec,
    Alarm,
    ClearAlarm,
    CloseLog,
    Command,
    ConfirmPause,
    CountFailures,
    DeclineTicket,
    Desired,
    DrainNode,
    Fenced,
    ForgetFailures,
    GiveUpWaiting,
    InitCluster,
    Join,
    MirrorTicket,
    MoveUnit,
    NewGrant,
    NodeState,
    NoOp,
    Observation,
    Observe,
    OneshotResult,
    Origin,
    Pause,
    Plan,
    PowerOff,
    PreferParent,
    Proof,
    RecordRequest,
    Release,
    RemoveNode,
    ReportDevices,
    ReportLag,
    ReportManager,
    ReportSpecs,
    ReportUnnamed,
    RequestedRole,
    ResetFailed,
    RestoreDesired,
    Retry,
    Revocation,
    RevokeToken,
    RotateKeys,
    SetAddress,
    SetAttribute,
    SetDesired,
    SetMask,
    SetMesh,
    SetNode,
    SetProperty,
    SetRole,
    SetTicket,
    SpecReport,
    StartLock,
    StartProviders,
    StopReason,
    TicketVerb,
    UnitExited,
    UseTicket,
)
from synod.model.data_reports import Data, ReportData
from synod.model.disks import Disk, ReportDisks
from synod.model.encoding import COMMANDS, PARTS, decode_command, encode_command
from synod.model.files.aliases import Alias, ReportNames
from synod.model.files.pushes import PushedTicket, RecordPush, Subscribe
from synod.model.files.store import FileChange, ReportFiles, SetFiles
from synod.model.job_notes import JobNote, NoteJobs
from synod.model.locks import ChangeLocks, LockRequest
from synod.model.ocf import MarkCopies, ReportCopy, ReportInstance, SetOcfAttribute
from synod.model.spec import UnitSpec
from synod.model.timers import NextRun, NoteRun, ReportTimer

A, B = NodeName("a"), NodeName("b")
DB, WEB, X = UnitName("db.service"), UnitName("web.service"), UnitName("x.service")

GOLDEN: list[tuple[Command, str]] = [
    (
        InitCluster(cluster="c", cluster_id="0a", node=A, address="10.0.0.1", port=7000, fingerprint="f0"),
        "9701a163a23061a161a831302e302e302e31cd1b58a26630",
    ),
    (
        AddToken(token="t", secret_hash=b"\x01\x02", node=A, role=RequestedRole.WITNESS, at_usec=1,
                 expires_usec=2),
        "9702a174c4020102a161a77769746e6573730102",
    ),
    (RevokeToken(token="t"), "9232a174"),
    (RotateKeys(), "913c"),
    (SetFiles(changes=(FileChange(name="a", content=b"x"), FileChange(name="b", content=None))),
     "92279292a161c4017892a162c0"),
    (Subscribe(site="a", authority="b", tickets=("c",)), "94cc83a161a16291a163"),
    (RecordPush(publisher="a", serial=1, revision=3,
                tickets=(PushedTicket(name="b", tenure=2, versions=(b"x",)),)),
     "96cc84a161019193a1620291c401780390"),
    (ReportFiles(node=A, revision=3, differing=("b",), error="e"), "9628a1610391a162a165c2"),
    (ReportNames(node=A, aliases=(Alias(name="b", unit="c"),), templates=("d",)),
     "9429a1619192a162a16391a164"),
    (
        Join(token="t", secret_hash=b"\x01\x02", node=B, address="10.0.0.2", port=7000, fingerprint="f1",
             role=RequestedRole.WITNESS, level=2, at_usec=3),
        "9a03a174c4020102a162a831302e302e302e32cd1b58a26631a77769746e6573730203",
    ),
    (
        SetNode(node=A, state=NodeState.ONLINE, boot="b1", has_watchdog=True, since=7, lease_usec=9_000_000,
                level=2, origin=Origin(hardware="h", ended="b0"), hardware_watchdog_usec=9_000_000,
                machine="virtual", at_usec=3),
        "9d04a161a66f6e6c696e65a26231c307ce008954400292a168a26230c2ce00895440a77669727475616c03",
    ),
    (ReportManager(node=A, is_unresponsive=True, lacks_bus=False), "944ca161c3c2"),
    (ReportLag(node=A, is_lagging=True, misses_entries=False, applied=7), "95ccdfa161c3c207"),
    (DrainNode(node=A, is_drained=True), "9305a161c3"),
    (SetRole(node=A, role=RequestedRole.VOTER), "933ea161a5766f746572"),
    (SetAddress(node=NodeName("a"), address="::1", serial=2), "9433a161a33a3a3102"),
    (RestoreDesired(started=(UnitName("a.mount"),), stopped=()), "933491a7612e6d6f756e7490"),
    (RemoveNode(node=A), "9206a161"),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True,
                    adopted=b"\5", checksum=b"c", at_usec=7, unreachable=(B,)),
        "9807a1619294aa64622e73657276696365dc0038aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c3c290c3c3a77265636f766572c200c2c2"
        "a0ce00989680ce0098968003c3c2c290c3a094ab7765622e73657276696365c0c2a0c3c40105c40163"
        "0791a162",
    ),
    (ReportUnnamed(node=A, unnamed=(DB,), named=(X,)),
     "94ccc1a16191aa64622e7365727669636591a9782e73657276696365"),
    (AdoptSpec(unit=DB, node=A), "9308aa64622e73657276696365a161"),
    (
        SetDesired(unit=DB, desired=Desired.STARTED, node=A, grants=(NewGrant(unit=DB, instance=0, node=B),),
             applied=7, along=(X,)),
        "9c09aa64622e73657276696365a773746172746564a161c0c2c2c29195aa64622e7365727669636500a162c2c007a0"
        "91a9782e73657276696365",
    ),
    (SetMask(unit=DB, is_masked=True, may_stop=True), "94ccc2aa64622e73657276696365c3c3"),
    (MoveUnit(unit=DB, node=B, along=(DB,), is_forced=True),
     "950aaa64622e73657276696365a16291aa64622e73657276696365c3"),
    (
        Plan(revision=7, grants=(NewGrant(unit=DB, instance=0, node=A, in_place=True),),
             revokes=(Revocation(unit=WEB, instance=1, epoch=Epoch(5)),)),
        "940b079195aa64622e7365727669636500a161c3c09194ab7765622e736572766963650105c0",
    ),
    (
        Release(unit=DB, node=A, epoch=Epoch(9), ending=StopReason.FAILED, reason="r", was_up=True,
                rules_out_node=True, succeeded_usec=7, served_request=5),
        "dc00100caa64622e73657276696365a16109a66661696c6564a172c3c2c2c2c2c2c2c30705",
    ),
    (
        Observe(node=A, applied=7, anchors=(DB,), observations=(
            Observation(unit=DB, active="active", is_stopped=True,
                        oneshot_result=OneshotResult(revision=5, was_skipped=True)),
        )),
        "950da1619194aa64622e73657276696365a6616374697665c39205c30791aa64622e73657276696365",
    ),
    (Alarm(node=A, unit=DB, text="t", at_usec=7), "970ea161aa64622e73657276696365a174a56576656e7407c2"),
    (ClearAlarm(node=A, index=7), "932ca16107"),
    (AcknowledgeAlarms(indexes=(7,)), "922d9107"),
    (ResetFailed(units=(DB,)), "922e91aa64622e73657276696365"),
    (
        Fenced(node=A, boot="b1", proof=Proof.DEVICE, by=B, text="off", since=7, disk="sbd", at_usec=3),
        "990fa161a26231a6646576696365a162a36f666607a373626403",
    ),
    (ReportDevices(node=A, targets=(), auxiliary=(B,), timeout_usec=7, delays=((B, 5),),
                   disks=((B, "sbd"),)),
     "9710a1619091a162079192a162059192a162a3736264"),
    (ReportDisks(node=A, disks=(Disk(unit=DB, file_systems=((DB, "f"),), ids=("i",), sharer="s", refusal="r",
                                     held=("h",), epoch=7, is_reserved=True, may_write=True, storage="w"),)),
     "93ccaba16191dc0012aa64622e73657276696365a000a0a0a0a0c2c29192aa64622e73657276696365a16691a169a173a172"
     "91a16807c3c3a177"),
    (ReportData(node=A, found=(Data(unit=DB, local="l", is_certain=True, remote="r", shared="s"),)),
     "93ccc8a1619197aa64622e73657276696365a16cc3a172a173a0c2"),
    (NoteJobs(node=A, unit=DB, note=JobNote(timeout_usec=7, is_working=True, refusal="r", check_error="e")),
     "94ccb7a161aa64622e736572766963659807c3a172a16500a0c2c2"),
    (SetAttribute(node=A, name="n", value="v", boot="b1", is_by_program=True), "9614a161a16ea176a26231c3"),
    (ForgetFailures(unit=DB, node=A, count=3), "9415aa64622e73657276696365a16103"),
    (CountFailures(unit=DB, node=A, count=3, reason="r"), "95ccb4aa64622e73657276696365a16103a172"),
    (Retry(unit=DB, counts=((A, 3),)), "93ccb5aa64622e736572766963659192a16103"),
    (CloseLog(successor="etcd"), "9216a465746364"),
    (StartLock(unit=DB, node=A, epoch=Epoch(9), is_over=True), "9517aa64622e73657276696365a16109c3"),
    (UnitExited(unit=DB, node=A, epoch=Epoch(9), has_failed=True), "9518aa64622e73657276696365a16109c3"),
    (SetTicket(ticket="north", verb=TicketVerb.GRANT, at_usec=7), "9419a56e6f727468a56772616e7407"),
    (MirrorTicket(ticket="t", holder="s", tenure=2, expiry_usec=9), "997ca174a1730209c2c200c2"),
    (UseTicket(ticket="t", node=A, is_used=True, since=7), "957da174a161c307"),
    (DeclineTicket(ticket="t", node=A, is_declined=True), "947ea174a161c3"),
    (Pause(is_paused=True), "921ac3"),
    (ConfirmPause(node=A, index=7), "9337a16107"),
    (SetProperty(name="Strategy", value="minimal"), "931ba85374726174656779a76d696e696d616c"),
    (GiveUpWaiting(unit=DB, node=A), "931caa64622e73657276696365a161"),
    (ReportTimer(unit=DB, node=A, next_run=NextRun(service=DB, due_usec=7, revision=3), has_missed_run=True),
     "95ccbfaa64622e73657276696365a16193aa64622e736572766963650703c3"),
    (NoteRun(unit=DB, node=A, at_usec=7, epoch=3), "95ccccaa64622e73657276696365a1610703"),
    (AnchorGrants(node=A, units=(DB,), removes_until=7), "94cccba16191aa64622e7365727669636507"),
    (StartProviders(unit=DB, node=A, revision=3), "94ccc0aa64622e73657276696365a16103"),
    (NoOp(), "911d"),
    (RecordRequest(node=A, user="u", verb="v", subject="s", text="t"), "97cc89a161a175a176a173a174a0"),
    (PowerOff(nodes=(A,)), "922091a161"),
    (SetMesh(nodes=(A,)), "923891a161"),
    (PreferParent(nodes=(A,), parent="b", is_avoided=True), "943991a161a162c3"),
    (sites.SetSite(name="s", registry=b"r", at_usec=1), "9474a173c4017201"),
    (sites.AskRegistry(operation=b"o"), "9275c4016f"),
    (sites.ClaimMember(owner=1), "927601"),
    (sites.SaveMember(owner=1, sequence=2, writes=(b"w",), unconfirmed=("t",), boots=((A, "b"),),
                      outages=(sites.TicketOutage(ticket="t", unit="u", text="x"),)),
     "9e77010291c40177c2c40090909000c291a1749192a161a1629193a174a175a178"),
    (inhibitors.AddInhibitor(node=A, boot="b", id="i", uid=1, who="w", why="y", delay_usec=2),
     "9850a161a162a16901a177a17902"),
    (inhibitors.RemoveInhibitor(node=A, id="i"), "9351a161a169"),
    (inhibitors.AcknowledgeFencing(node=A, id="i", index=3), "9452a161a16903"),
    (inhibitors.ExpireDelay(ids=("i",), index=3), "935391a16903"),
    (ChangeLocks(node=A, boot="b", released=(1,), requested=(LockRequest(id=2, name="l"),)),
     "955da161a1629101919802a16cc2c2c30000a0"),
    (groups.AddGroupDaemon(node=A, certificate=b"c"), "9355a161c40163"),
    (groups.RemoveGroupDaemon(node=A, daemon=1), "9356a16101"),
    (groups.ReportGroupView(node=A, daemon=1, view=2, received=3, suspects=(4,)), "9657a1610102039104"),
    (groups.EndGroupView(node=A, daemon=1, view=2), "9458a1610102"),
    (ReportInstance(node=A, boot="b", resource="r", report=Report(notification=Notification(
        node=A, serial=1, operation=Operation.STOP, is_post=True, members=Members(promoted=(A,))))),
     "95cc87a161a162a1729800a87374617274696e67c2c2c2c296a16101a473746f70c39591a16190909090c200"),
    (SetOcfAttribute(node=A, boot="b", resource="r", target="t", name="n", value="v", is_runtime=True),
     "98cc88a161a162a172a174a16ea176c3"),
    (ReportCopy(node=A, boot="b", resource="r", volumes=(Volume(device="d", backing="l", size_bytes=9),),
                trouble="t", is_unconfirmed=True), "97cc96a161a162a1729193a164a16c09a174c3"),
    (MarkCopies(node=A, boot="b", resource="r", mark=Mark.STALE, serial=3),
     "96cc97a161a162a172a57374616c6503"),
]  # fmt: skip

OLDER: list[tuple[Command, str]] = [
    (MoveUnit(unit=DB, node=B, along=(DB,)), "940aaa64622e73657276696365a16291aa64622e73657276696365"),
    (ReportDevices(node=A, targets=(), auxiliary=(B,), timeout_usec=7), "9510a1619091a16207"),
    (ReportDisks(node=A, disks=(Disk(unit=DB, path="p", size_bytes=7, name="n", identity="i", user="u"),)),
     "93ccaba1619199aa64622e73657276696365a17007a16ea169a175a0c2c2"),
    (ReportDevices(node=A, targets=(), auxiliary=(B,), timeout_usec=7, delays=((B, 5),)),
     "9610a1619091a162079192a16205"),
    (
        SetNode(node=A, state=NodeState.ONLINE, boot="b1", has_watchdog=True, since=7, lease_usec=9_000_000,
                level=2, origin=Origin(hardware="h", ended="b0"), hardware_watchdog_usec=9_000_000),
        "9b04a161a66f6e6c696e65a26231c307ce008954400292a168a26230c2ce00895440",
    ),
    (
        Fenced(node=A, boot="b1", proof=Proof.DEVICE, by=B, text="off", since=7),
        "970fa161a26231a6646576696365a162a36f666607",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True,
                    adopted=b"\5", checksum=b"c"),
        "9607a1619294aa64622e73657276696365dc0038aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c3c290c3c3a77265636f766572c200c2c2"
        "a0ce00989680ce0098968003c3c2c290c3a094ab7765622e73657276696365c0c2a0c3c40105c40163",
    ),
    (sites.SaveMember(owner=1, sequence=2, writes=(b"w",)), "9b77010291c40177c2c40090909000c2"),
    (
        SetNode(node=A, state=NodeState.ONLINE, boot="b1", has_watchdog=True, since=7, lease_usec=9_000_000,
                level=2, origin=Origin(hardware="h", ended="b0")),
        "9a04a161a66f6e6c696e65a26231c307ce008954400292a168a26230c2",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619294aa64622e73657276696365dc0036aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c3c290c3c3a77265636f766572c200c2c2"
        "a0ce00989680ce0098968003c3c2c3a094ab7765622e73657276696365c0c2a0c3",
    ),
    (MoveUnit(unit=DB, node=B), "930aaa64622e73657276696365a162"),
    (SetAttribute(node=A, name="rack", value="r1", boot="b1"), "9514a161a47261636ba27231a26231"),
    (SetAttribute(node=A, name="rack", value="r1"), "9414a161a47261636ba27231"),
    (Alarm(node=A, unit=DB, text="t"), "940ea161aa64622e73657276696365a174"),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619294aa64622e73657276696365dc0030aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c3c290c3c3a77265636f766572c200c2c2c3a094ab7765622e73657276696365c0c2a0c3",
    ),
    (
        SetDesired(unit=DB, desired=Desired.STARTED, node=A, grants=(NewGrant(unit=DB, instance=0, node=B),),
             applied=7),
        "9b09aa64622e73657276696365a773746172746564a161c0c2c2c29195aa64622e7365727669636500a162c2c007a0",
    ),
    (
        SetDesired(unit=DB, desired=Desired.STARTED, node=A, revision=7, only_if_absent=True),
        "9809aa64622e73657276696365a773746172746564a16107c3c2c2",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619293aa64622e73657276696365dc002aaa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c3c290c3c393ab7765622e73657276696365c0c2c3",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619293aa64622e73657276696365dc0028aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c3c2c393ab7765622e73657276696365c0c2c3",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619293aa64622e73657276696365dc0026aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090"
        "9090c393ab7765622e73657276696365c0c2c3",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619293aa64622e73657276696365dc0024aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c2909090909090c393ab7765622e73657276696365c0c2c3",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619293aa64622e73657276696365dc0022aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c390909090909090909090c290909090c393ab7765622e73657276696365c0c2c3",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None),
                                                is_running=True),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619293aa64622e73657276696365dc0013aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c34600c3c393ab7765622e73657276696365c0c2c3",
    ),
    (
        SetNode(node=A, state=NodeState.ONLINE, boot="b1", has_watchdog=True, since=7),
        "9604a161a66f6e6c696e65a26231c307",
    ),
    (SetNode(node=A, state=NodeState.ONLINE, boot="b1", has_watchdog=True),
     "9504a161a66f6e6c696e65a26231c3"),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None)),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619292aa64622e73657276696365dc0012aa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a80909090010003ce23c3460092ab7765622e73657276696365c0c3",
    ),
    (
        Plan(revision=7, grants=(NewGrant(unit=DB, instance=0, node=A),),
             revokes=(Revocation(unit=WEB, instance=1, epoch=Epoch(5)),)),
        "940b079193aa64622e7365727669636500a1619193ab7765622e736572766963650105",
    ),
    (
        ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB, after=(X,), instances=None)),
                                     SpecReport(unit=WEB, spec=None)), is_complete=True),
        "9407a1619292aa64622e736572766963659baa64622e7365727669636591a9782e736572766963659090"
        "9090909090c0ce055d4a8092ab7765622e73657276696365c0c3",
    ),
    (
        Release(unit=DB, node=A, epoch=Epoch(9), ending=StopReason.FAILED, reason="r"),
        "960caa64622e73657276696365a16109a66661696c6564a172",
    ),
    (
        Release(unit=DB, node=A, epoch=Epoch(9), ending=StopReason.FAILED, reason="r", was_up=True),
        "990caa64622e73657276696365a16109a66661696c6564a172c3c2c2",
    ),
    (
        Release(unit=DB, node=A, epoch=Epoch(9), ending=StopReason.FAILED, reason="r", was_up=True),
        "9b0caa64622e73657276696365a16109a66661696c6564a172c3c2c2c2c2",
    ),
    (
        Release(unit=DB, node=A, epoch=Epoch(9), ending=StopReason.FAILED, reason="r", was_up=True,
                rules_out_node=True),
        "9e0caa64622e73657276696365a16109a66661696c6564a172c3c2c2c2c2c2c2c3",
    ),
    (
        Observe(node=A, observations=(Observation(unit=DB, active="active"),)),
        "930da1619192aa64622e73657276696365a6616374697665",
    ),
    (
        Observe(node=A, observations=(Observation(unit=DB, active="active"),), applied=7),
        "940da1619192aa64622e73657276696365a661637469766507",
    ),
    (
        Observe(node=A, observations=(Observation(unit=DB, active="active", is_stopped=True),), applied=7),
        "940da1619193aa64622e73657276696365a6616374697665c307",
    ),
]  # fmt: skip
"""What releases before these commands grew have written."""


RETIRED_TAGS: tuple[int, ...] = ()
"""The tags of removed commands. Old logs may contain them, so no other command may get them."""
TAGS_ASSIGNED = 82
"""The number of tags that were ever assigned. It never decreases."""


def test_tags_are_unique_and_those_of_removed_commands_stay_retired() -> None:
    tags = [*(kind.TAG for kind in Command.__args__), *PARTS, *RETIRED_TAGS]
    assert {tag for tag in tags if tags.count(tag) > 1} == set(), f"the next free tag is {max(tags) + 1}"
    assert len(tags) >= TAGS_ASSIGNED, "add the tag of the removed command to RETIRED_TAGS"
    assert len(tags) == TAGS_ASSIGNED, "count the new command in TAGS_ASSIGNED"


def test_the_golden_bytes_cover_every_command() -> None:
    kinds = [type(command) for command, _ in GOLDEN]
    assert kinds == list(Command.__args__)


@pytest.mark.parametrize(("command", "data"), GOLDEN, ids=lambda value: type(value).__name__)
def test_the_bytes_of_a_command_never_change(command: Command, data: str) -> None:
    assert encode_command(command).hex() == data
    assert decode_command(bytes.fromhex(data)) == command


@pytest.mark.parametrize(("command", "data"), OLDER, ids=lambda value: type(value).__name__)
def test_what_an_older_release_wrote_is_read(command: Command, data: str) -> None:
    assert decode_command(bytes.fromhex(data)) == command


def test_a_spec_with_all_about_placement() -> None:
    spec = UnitSpec(
        unit=DB,
        avoid_nodes=(B,),
        where=(Condition(attribute="ram", operator=Operator.AT_LEAST, value="64"),),
        prefer=(Preference(attribute="rack", value="r1", score=-5),),
        stickiness=0,
        priority=-7,
    )
    command = ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=spec),))
    data = encode_command(command)
    assert decode_command(data) == command
    assert data.hex().endswith(
        "91a1629193a372616da23e3da236349195a47261636ba27231fba13d9000f903ce23c34600c3909090909090"
        "90909090c29090909090909090c3c290c3c3a77265636f766572c200c2c2a0ce00989680ce0098968003c3c2c2"
        "90c2a0c2c400c400"
    )
    older = data.hex().replace("95a47261636ba27231fba13d90", "93a47261636ba27231fb")
    assert decode_command(bytes.fromhex(older)) == command


@pytest.mark.parametrize(("command", "data"), GOLDEN, ids=lambda value: type(value).__name__)
def test_an_unknown_last_field_of_a_newer_release_is_malformed(command: Command, data: str) -> None:
    raw, count = bytes.fromhex(data), len(fields(command)) + 1
    header, longer = (msgpack.Packer().pack_array_header(length) for length in (count, count + 1))
    assert raw.startswith(header)
    with pytest.raises(MalformedError, match=f"{type(command).__name__}: unknown field"):
        decode_command(longer + raw.removeprefix(header) + b"\xc0")


def test_a_part_of_a_command_is_none() -> None:
    data = COMMANDS.encode(NewGrant(unit=DB, instance=0, node=A))
    with pytest.raises(MalformedError, match="a NewGrant is not a command, only a part of a command"):
        decode_command(data)


def test_a_spec_that_no_node_could_report_is_malformed() -> None:
    good = encode_command(ReportSpecs(node=A, reports=(SpecReport(unit=DB, spec=UnitSpec(unit=DB)),)))
    bad = good.replace(b"\xaadb.service", b"\xaadb.nothing")
    assert bad != good
    with pytest.raises(MalformedError):
        decode_command(bad)


def test_a_command_that_is_too_large_is_not_written() -> None:
    with pytest.raises(TooLargeError):
        encode_command(Alarm(node=A, unit=DB, text="x" * COMMAND_BYTES_MAX))


@given(st.binary(max_size=200))
def test_any_bytes_are_a_command_or_malformed(data: bytes) -> None:
    try:
        command = decode_command(data)
    except MalformedError:
        return
    assert isinstance(command, Command)
