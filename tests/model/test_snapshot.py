# SPDX-License-Identifier: LGPL-2.1-or-later
"""A state that is restored from a snapshot behaves like the original for every later command."""

from dataclasses import fields, replace

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from synod.base.codec import MalformedError
from synod.base.ids import Epoch, NodeName, UnitName
from synod.model import commands
from synod.model.anchors import AnchorGrants
from synod.model.attributes import Condition, Operator, Preference
from synod.model.commands import Command, Desired, NodeState, Proof, RequestedRole, StopReason, TicketVerb
from synod.model.data_reports import Data, ReportData
from synod.model.disks import Disk, ReportDisks
from synod.model.job_notes import JobNote, NoteJobs
from synod.model.placement import Share
from synod.model.rows import NodeRow, Row
from synod.model.snapshot import SnapshotEncoder, decode_state, encode_state
from synod.model.spec import Reaction, UnitSpec
from synod.model.state import ClusterState
from synod.model.timers import NextRun, NoteRun, ReportTimer
from tests.paths import GOLDEN

NODES = [NodeName(name) for name in ("a", "b", "c")]
UNITS = [UnitName(name) for name in ("db.service", "web.service", "all.service")]
SECRET = b"s" * 32

nodes, units = st.sampled_from(NODES), st.sampled_from(UNITS)
small = st.integers(0, 3)


@st.composite
def specs(draw: st.DrawFn, unit: UnitName) -> UnitSpec:
    """Draw one of a few annotations, so that nodes agree now and then."""
    plain = UnitSpec(unit=unit)
    return draw(
        st.sampled_from(
            [
                plain,
                plain,
                plain,
                replace(plain, instances=None),
                replace(plain, instances=2, failure_limit=1),
                replace(plain, instances=2, when_failed=Reaction.STOP),
                replace(plain, when_failed=Reaction.IGNORE),
                replace(
                    plain,
                    requires=(UNITS[0],),
                    after=(UNITS[0],),
                    before=(UNITS[2],),
                    colocate_with=(UNITS[1],),
                    where=(Condition(attribute="cpu", operator=Operator.EQUAL, value="4"),),
                    prefer=(
                        Preference(attribute="name", value="a", score=-7),
                        Preference(attribute="ram", operator=Operator.LESS, value="8", score=3),
                    ),
                ),
                replace(plain, tickets=("north",)),
                replace(plain, tickets=("south", "north"), instances=None, stops_without_ticket=False),
                replace(
                    plain,
                    part_of=(UNITS[0],),
                    upholds=(UNITS[1],),
                    on_failure=(UNITS[2],),
                    serialize=(UNITS[1],),
                    requisite=(UNITS[2],),
                ),
                replace(
                    plain,
                    conflicts=(UNITS[1],),
                    on_success=(UNITS[0],),
                    stop_propagated_from=(UNITS[2],),
                    stops_when_unneeded=True,
                    shares=(
                        Share(
                            unit=UNITS[0],
                            count=2,
                            where=(Condition(attribute="cpu", operator=Operator.EQUAL, value="4"),),
                        ),
                    ),
                ),
            ]
        )
    )


@st.composite
def reports(draw: st.DrawFn) -> Command:
    made = [
        commands.SpecReport(unit=unit, spec=draw(st.none() | specs(unit)), is_running=draw(st.booleans()))
        for unit in draw(st.lists(units, unique=True))
    ]
    return commands.ReportSpecs(node=draw(nodes), reports=tuple(made), is_complete=draw(st.booleans()))


def builds(kind: type, **fields: st.SearchStrategy[object]) -> st.SearchStrategy[Command]:
    return st.builds(kind, **fields)


@st.composite
def fitting(draw: st.DrawFn, state: ClusterState) -> Command:
    """Draw a command that says what is so: epochs, revisions and incarnations that random ones never hit."""
    unit, node = draw(units), draw(nodes)
    row, place = state.rows.get(unit), state.nodes.get(node)
    grant = next(iter(row.grants.values()), None) if row is not None else None
    choices: list[Command] = []
    if place is not None:
        choices += [
            commands.SetNode(node=node, state=draw(st.sampled_from(NodeState)), since=place.since),
            commands.Fenced(
                node=node, boot=place.boot, proof=draw(st.sampled_from(Proof)), by=node, since=place.since
            ),
        ]
    if row is not None:
        instance, is_found = draw(small), node in row.found
        order = commands.NewGrant(unit=unit, instance=instance, node=node, in_place=is_found)
        choices.append(commands.Plan(revision=state.revision, grants=(order,), revokes=()))
        choices += [
            commands.ForgetFailures(unit=unit, node=where, count=fail_count.count)
            for where, fail_count in row.fail_counts.items()
        ]
        counts = tuple((where, fail_count.count) for where, fail_count in row.fail_counts.items())
        choices.append(commands.Retry(unit=unit, counts=counts))
        choices.append(commands.CountFailures(unit=unit, node=node, count=draw(small), reason="it did"))
    if grant is not None:
        revoke = commands.Revocation(unit=unit, instance=grant.instance, epoch=grant.epoch)
        choices += [
            commands.Plan(revision=state.revision, grants=(), revokes=(revoke,)),
            commands.Release(
                unit=unit,
                node=grant.node,
                epoch=grant.epoch,
                reason="it did",
                ending=draw(st.sampled_from(StopReason)),
                was_up=draw(st.booleans()),
                is_batch=draw(st.booleans()),
                rules_out_node=draw(st.booleans()),
            ),
            commands.StartLock(unit=unit, node=grant.node, epoch=grant.epoch, is_over=draw(st.booleans())),
            commands.UnitExited(
                unit=unit, node=grant.node, epoch=grant.epoch, has_failed=draw(st.booleans())
            ),
        ]
    return draw(st.sampled_from(choices or [commands.AddToken(token="spare", secret_hash=SECRET)]))


anything = st.one_of(
    builds(
        commands.AddToken,
        token=st.sampled_from(["t1", "t2"]),
        secret_hash=st.just(SECRET),
        node=nodes,
        role=st.sampled_from(RequestedRole),
    ),
    builds(commands.RotateKeys),
    builds(commands.RevokeToken, token=st.just("t1")),
    builds(
        commands.Join,
        token=st.sampled_from(["t1", "t2"]),
        secret_hash=st.just(SECRET),
        node=nodes,
        address=st.just("192.0.2.1"),
        port=st.just(8470),
        fingerprint=st.just("f"),
        role=st.sampled_from(RequestedRole),
    ),
    builds(
        commands.SetNode,
        node=nodes,
        state=st.sampled_from(NodeState),
        boot=st.sampled_from(["", "b1", "b2"]),
        has_watchdog=st.sampled_from([None, True, False]),
    ),
    builds(commands.ReportManager, node=nodes, is_unresponsive=st.booleans(), lacks_bus=st.booleans()),
    builds(
        commands.ReportLag,
        node=nodes,
        is_lagging=st.booleans(),
        misses_entries=st.booleans(),
        applied=st.integers(0, 50),
    ),
    builds(commands.DrainNode, node=nodes, is_drained=st.booleans()),
    builds(commands.RemoveNode, node=nodes),
    builds(commands.SetAddress, node=nodes, address=st.just("192.0.2.2"), serial=small),
    builds(commands.RestoreDesired, started=st.tuples(units), stopped=st.tuples(units)),
    reports(),
    builds(commands.AdoptSpec, unit=units, node=nodes),
    builds(commands.SetDesired, unit=units, desired=st.sampled_from(Desired), node=nodes),
    builds(commands.MoveUnit, unit=units, node=nodes),
    builds(
        commands.Release, unit=units, node=nodes, epoch=st.just(Epoch(1)), ending=st.sampled_from(StopReason)
    ),
    builds(
        commands.Observe,
        node=nodes,
        observations=st.lists(
            st.builds(
                commands.Observation, unit=units, active=st.sampled_from(["active", "inactive", "failed"])
            ),
            max_size=3,
        ).map(tuple),
        anchors=st.just(()) | st.tuples(units),
    ),
    st.builds(commands.Alarm, node=nodes, unit=units, text=st.just("something"), kind=...),
    builds(commands.ResetFailed, units=st.just(()) | st.tuples(units)),
    builds(NoteJobs, node=nodes, unit=units, note=st.builds(JobNote, refusal=st.sampled_from(["", "no"]))),
    builds(
        commands.ReportUnnamed, node=nodes, unnamed=st.tuples(units), named=st.just(()) | st.tuples(units)
    ),
    builds(commands.SetMask, unit=units, is_masked=st.booleans(), may_stop=st.booleans()),
    builds(NoteRun, unit=units, node=nodes, at_usec=st.integers(0, 9), epoch=st.integers(0, 9)),
    builds(AnchorGrants, node=nodes, units=st.tuples(units), removes_until=st.sampled_from((0, 9, 99))),
    builds(commands.StartProviders, unit=units, node=nodes, revision=st.just(0)),
    builds(
        ReportTimer,
        unit=units,
        node=nodes,
        next_run=st.builds(NextRun, service=units, due_usec=st.integers(0, 2), revision=st.just(0)),
        has_missed_run=st.booleans(),
    ),
    builds(
        ReportData,
        node=nodes,
        found=st.tuples(st.builds(Data, unit=units, local=st.just("/a"), is_certain=st.booleans())),
    ),
    builds(
        ReportDisks,
        node=nodes,
        disks=st.lists(
            st.builds(
                Disk,
                unit=units,
                path=st.sampled_from(["", "/dev/a"]),
                size_bytes=st.integers(0, 2),
                file_systems=st.lists(st.tuples(units, st.sampled_from("12")), max_size=1).map(tuple),
                held=st.sampled_from([(), ("naa.1",)]),
                may_write=st.booleans(),
            ),
            max_size=2,
        ).map(tuple),
    ),
    st.builds(
        commands.ReportDevices,
        node=nodes,
        targets=st.lists(nodes, unique=True).map(tuple),
        auxiliary=st.lists(nodes, unique=True).map(tuple),
        timeout_usec=st.integers(1, 10**9),
        delays=st.lists(st.tuples(nodes, st.integers(1, 10**9))).map(tuple),
    ),
    builds(
        commands.SetAttribute,
        node=nodes,
        name=st.sampled_from(["cpu", "name"]),
        value=st.sampled_from(["", "4"]),
        boot=st.sampled_from(["", "b1", "b2"]),
    ),
    builds(
        commands.SetTicket,
        ticket=st.sampled_from(["north", "south"]),
        verb=st.sampled_from(TicketVerb),
        at_usec=small,
    ),
    builds(commands.SetRole, node=nodes),
    builds(commands.PreferParent, nodes=st.tuples(nodes), parent=nodes),
    builds(commands.ConfirmPause, node=nodes, index=small),
    builds(commands.Pause, is_paused=st.booleans()),
    builds(
        commands.SetProperty,
        name=st.sampled_from(["Strategy", "Later"]),
        value=st.sampled_from(["", "minimal"]),
    ),
)


def founded() -> ClusterState:
    """Return a cluster of all nodes, whose units were reported."""
    state = ClusterState()
    state.apply(
        commands.InitCluster(
            cluster="c", cluster_id="id", node=NODES[0], address="192.0.2.1", port=8470, fingerprint="f"
        ),
        1,
    )
    for node in NODES[1:]:
        state.apply(commands.AddToken(token="t", secret_hash=SECRET), state.applied + 1)
        state.apply(
            commands.Join(
                token="t",
                secret_hash=SECRET,
                node=node,
                address="192.0.2.1",
                port=8470,
                fingerprint="f",
                role=RequestedRole.AUTOMATIC,
            ),
            state.applied + 1,
        )
    found = tuple(commands.SpecReport(unit=unit, spec=UnitSpec(unit=unit)) for unit in UNITS)
    for node in NODES:
        state.apply(commands.SetNode(node=node, state=NodeState.ONLINE, boot="b1"), state.applied + 1)
        state.apply(commands.ReportSpecs(node=node, reports=found), state.applied + 1)
    return state


@settings(max_examples=150, deadline=None)
@given(st.data())
def test_every_later_command_does_the_same_to_a_state_and_to_its_image(data: st.DataObject) -> None:
    state, imager = founded(), SnapshotEncoder()
    image = decode_state(encode_state(state))
    for _ in range(data.draw(st.integers(1, 25))):
        one = data.draw(anything | fitting(state))
        index = state.applied + 1
        change = state.apply(one, index)
        imager.applied(one, change)
        assert image.apply(one, index) == change
        assert image == state
        assert all(row.desired is commands.Desired.STOPPED for row in state.rows.values() if row.is_masked)
        if data.draw(st.booleans()):
            data.draw(st.integers(0, 2).map(lambda count: imager.prepare(state, count)))
            encoded = imager.encode(state)
            assert encoded == encode_state(state), f"{one} changed a row that the imager took for unchanged"
            image = decode_state(encoded)
            assert image == state


def test_rows_that_a_removal_touches_and_does_not_tell_of_are_written_anew() -> None:
    state, imager = founded(), SnapshotEncoder()
    unit, node = UNITS[0], NODES[1]
    for one in (
        commands.Observe(node=node, observations=(commands.Observation(unit=unit, active="active"),)),
        commands.ReportSpecs(node=node, reports=(commands.SpecReport(unit=unit, spec=None),)),
        commands.SetNode(node=node, state=NodeState.LEFT, boot="b1"),
        commands.RemoveNode(node=node),
    ):
        imager.applied(one, state.apply(one, state.applied + 1))
        assert imager.encode(state) == encode_state(state)


def test_so_are_instances_that_a_stop_reaches_and_the_next_start() -> None:
    state, imager = founded(), SnapshotEncoder()
    (db, web, _), node = UNITS, NODES[0]
    report = commands.SpecReport(unit=web, spec=UnitSpec(unit=web, requires=(db,), instances=None))
    seen = tuple(commands.Observation(unit=unit, active="active") for unit in (db, web))
    for one in (
        *(commands.ReportSpecs(node=name, reports=(report,)) for name in NODES),
        commands.Observe(node=node, observations=seen),
        *(
            commands.SetDesired(unit=db, desired=word, node=node)
            for word in (Desired.STOPPED, Desired.STARTED)
        ),
    ):
        imager.applied(one, state.apply(one, state.applied + 1))
        assert imager.encode(state) == encode_state(state)
        assert bool(state.rows[web].stopping) is (state.rows[db].desired is Desired.STOPPED)


def test_new_fields_of_a_row_go_last() -> None:
    """Their order is the format; the file of the first version has only the first few."""
    assert " ".join(field.name for field in fields(Row)).startswith(
        "unit spec reports desired revision grants pin failure has_been_up fail_counts homes observed found "
        "kept stopped_with causes start_locks may_fail_back lacks is_paused awaited oneshot_results "
        "done_for stopping"
    )


def test_new_fields_of_the_state_go_last() -> None:
    assert " ".join(field.name for field in fields(ClusterState)).startswith(
        "rows nodes alarms specs edges cluster cluster_id applied revision rotation tokens successor "
        "tickets is_paused properties level poweroff files pause_index mesh mesh_index applications sites "
        "recorded_facts last_number"
    )


def test_a_big_state_is_prepared_some_rows_at_a_time() -> None:
    state, imager = founded(), SnapshotEncoder()
    assert not imager.prepare(state, 2)
    assert imager.prepare(state, 1)
    assert imager.encode(state) == encode_state(state)


def test_specs_that_are_known_are_not_built_again() -> None:
    state = founded()
    known = state.specs
    image = decode_state(encode_state(state), known)
    assert image == state
    assert known.by_digest
    assert all(image.specs.get(text) is spec for text, spec in known.by_digest.items())


def test_the_first_version_is_read() -> None:
    """What it wrote; a change of the format that breaks this breaks the next start after an upgrade."""
    golden = GOLDEN / "model/format-1.state"
    assert decode_state(golden.read_bytes()) == founded()


def test_preferences_that_knew_no_comparison_are_read() -> None:
    request = Preference(attribute="rack", value="r1", score=7)
    state = founded()
    report = commands.SpecReport(unit=UNITS[0], spec=UnitSpec(unit=UNITS[0], prefer=(request,)))
    state.apply(commands.ReportSpecs(node=next(iter(state.nodes)), reports=(report,)), 9)
    now, before = map(msgpack.packb, (["rack", "r1", 7, "=", []], ["rack", "r1", 7]))
    data = encode_state(state)
    assert now in data
    assert decode_state(data.replace(now, before)) == state


@pytest.mark.parametrize("path", [(0,), (0, 2), (0, 3, 0), (1,), (1, 0, 0, 1)], ids=str)
def test_a_field_that_a_later_version_adds_is_malformed(path: tuple[int, ...]) -> None:
    """The paths lead to the head, the facts, a node, a row and a spec."""
    reader = msgpack.Unpacker(use_list=True, strict_map_key=False)
    reader.feed(encode_state(founded()))
    record = values = list(reader)
    assert decode_state(b"".join(map(msgpack.packb, values))) == founded()
    for place in path:
        record = record[place]
    if path == (1,):  # a row begins with its specs, and omits the defaults of later feature levels
        record += [0] * (1 + len(fields(Row)) - len(record))
    if path == (0, 3, 0):  # so does a node, and it never has its last field, which is derived
        record += [False] * (len(fields(NodeRow)) - 1 - len(record))
    record.append("new")
    with pytest.raises(MalformedError):
        decode_state(b"".join(map(msgpack.packb, values)))


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\1",
        msgpack.packb([2, 0, [], [], []]),
        msgpack.packb([1, 0, [], [["a"]], []]),
        encode_state(founded())[:-1],
        encode_state(founded()) + b"\xc1",
    ],
)
def test_anything_else_is_malformed(data: bytes) -> None:
    with pytest.raises(MalformedError):
        decode_state(data)
