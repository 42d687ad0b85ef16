# SPDX-License-Identifier: LGPL-2.1-or-later
import shutil
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest

from synod.base.errors import LostError, StorageError
from synod.base.ids import Index, NodeName, Term
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Durable, HardState
from synod.log.protocol.membership import Configuration
from synod.log.protocol.snapshot import Heard, Snapshot
from synod.log.wal import snapshots
from synod.log.wal.frames import Identity
from synod.log.wal.wal import Wal, create
from tests.log.wal.power_loss import Power
from tests.log.wal.samples import MINE, NAMES, write
from tests.paths import GOLDEN

ITEMS = [write(1), write(2), write(3), write(4, term=2), write(5, term=2)]


def snapshot(index: int, term: int = 1) -> Snapshot:
    heard = Heard(client=NAMES[0], boot="boot", last=index, window=bytes(127) + b"\7")
    return Snapshot(
        index=Index(index),
        term=Term(term),
        configuration=Configuration.of(voters=NAMES[:3]),
        requests=(heard,),
        state=b"state after %d" % index * 100,
    )


def make(path: Path, items: Sequence[Persist] = ITEMS) -> Wal:
    create(path, MINE)
    wal, _ = Wal.open(path, MINE)
    wal.append(items)
    return wal


def save(wal: Wal, path: Path, item: Snapshot) -> None:
    snapshots.stage(path, MINE, item)
    wal.begin_after(item)


def recover(path: Path) -> Durable:
    wal, recovered = Wal.open(path, MINE)
    wal.close()
    return recovered.durable


def indices(durable: Durable) -> list[int]:
    return [entry.index for entry in durable.entries]


def test_the_log_begins_anew_after_a_snapshot(tmp_path: Path) -> None:
    path = tmp_path / "log"
    with make(path) as wal:
        before = path.stat().st_size
        save(wal, path, snapshot(3))
        assert path.stat().st_size < before
        wal.append([write(6, term=3)])
        save(wal, path, snapshot(5, term=2))
        wal.append([write(7, term=3)])
    found = recover(path)
    assert found.snapshot == snapshot(5, term=2)
    assert indices(found) == [6, 7]
    assert found.hard_state == HardState(term=Term(3), vote=NAMES[1])
    assert sorted(item.name for item in tmp_path.iterdir()) == ["log", "log.snapshot"]


@pytest.mark.parametrize("item", [snapshot(9), snapshot(3, term=2)], ids=["beyond", "in conflict"])
def test_a_snapshot_that_the_log_does_not_hold_leaves_nothing_of_it(tmp_path: Path, item: Snapshot) -> None:
    path = tmp_path / "log"
    with make(path) as wal:
        save(wal, path, item)
        wal.append([write(item.index + 1, term=4)])
    found = recover(path)
    assert (found.snapshot, indices(found)) == (item, [item.index + 1])


def test_a_log_of_the_first_format_is_read_and_goes_on(tmp_path: Path) -> None:
    """The file was written by the first version, before there were snapshots."""
    path = tmp_path / "log"
    shutil.copy(GOLDEN / "wal/format-1.wal", path)
    found = recover(path)
    assert found.snapshot is None
    assert [(entry.index, entry.term) for entry in found.entries] == [(1, 1), (2, 1), (3, 2)]
    wal, _ = Wal.open(path, MINE)
    with wal:
        wal.append([write(4, term=2)])
        save(wal, path, snapshot(3, term=2))
    assert indices(recover(path)) == [4]


# Power cuts


def cut_everywhere(
    tmp_path: Path,
    patch: pytest.MonkeyPatch,
    prepare: Callable[[Path], Callable[[], object]],
    check: Callable[[Path], None],
) -> int:
    """Cut the power after each system call of an action; return how many there are."""
    for calls in range(1, 1000):
        place = tmp_path / str(calls)
        (place / "before").mkdir(parents=True)
        action = prepare(place / "before" / "log")
        power = Power(place / "before", patch)
        is_cut = power.run(action, calls)
        for left in power.leave(place / "after"):
            check(left / "log")
        power.close()
        if not is_cut:
            return calls - 1
    raise AssertionError("it does not end")


@pytest.mark.parametrize(
    ("item", "left"),
    [
        (snapshot(3), [4, 5]),
        (snapshot(9), []),
        (snapshot(3, term=2), []),
    ],
)
def test_a_power_cut_at_any_moment_leaves_the_state_before_or_after(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, item: Snapshot, left: list[int]
) -> None:
    hard_state = HardState(term=Term(2), vote=NAMES[1])

    def check(path: Path) -> None:
        for _ in range(2):  # the start itself must change nothing
            found = recover(path)
            assert found.hard_state == hard_state
            if found.snapshot is None:
                assert indices(found) == [1, 2, 3, 4, 5]
            else:
                assert (found.snapshot, indices(found)) == (item, left)
        wal, _ = Wal.open(path, MINE)
        with wal:
            following = (left or [item.index])[-1] + 1 if found.snapshot is not None else 6
            wal.append([write(following, term=3)])
        assert indices(recover(path))[-1] == following

    def saving(path: Path) -> Callable[[], object]:
        wal = make(path)
        return lambda: save(wal, path, item)

    count = cut_everywhere(tmp_path, monkeypatch, saving, check)
    assert count >= 10  # two files, each written, synced, renamed, and its name synced


def test_a_power_cut_in_the_start_after_a_power_cut_is_harmless(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted(path: Path) -> Callable[[], object]:
        make(path).close()
        snapshots.stage(path, MINE, snapshot(3))
        (path.parent / "log.snapshot.new").rename(path.parent / "log.snapshot")
        return lambda: recover(path)

    def check(path: Path) -> None:
        found = recover(path)
        assert (found.snapshot, indices(found)) == (snapshot(3), [4, 5])

    assert cut_everywhere(tmp_path, monkeypatch, interrupted, check) > 5


def test_a_power_cut_in_a_second_snapshot_leaves_one_of_the_two(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def second(path: Path) -> Callable[[], object]:
        wal = make(path)
        save(wal, path, snapshot(2))
        return lambda: save(wal, path, snapshot(4, term=2))

    def check(path: Path) -> None:
        found = recover(path)
        assert (found.snapshot, indices(found)) in [(snapshot(2), [3, 4, 5]), (snapshot(4, term=2), [5])]

    cut_everywhere(tmp_path, monkeypatch, second, check)


# Snapshots that were lost or damaged


@pytest.fixture
def saved(tmp_path: Path) -> Path:
    path = tmp_path / "log"
    with make(path) as wal:
        save(wal, path, snapshot(3))
    return path


def damaged(whole: bytes) -> Iterator[bytes]:
    """Yield the file cut off at each byte, and with one bit flipped in each byte."""
    for at, byte in enumerate(whole):
        yield whole[:at]
        yield whole[:at] + bytes([byte ^ 1 << at % 8]) + whole[at + 1 :]


def test_a_damaged_snapshot_is_refused_in_one_line(saved: Path) -> None:
    path = snapshots.snapshot_of(saved)
    whole = path.read_bytes()
    for broken in damaged(whole):
        path.write_bytes(broken)
        with pytest.raises(LostError, match=r"^'[^\n]*log.snapshot' cannot be used: [^\n]*join again$"):
            Wal.open(saved, MINE)
    path.write_bytes(whole)
    assert recover(saved).snapshot == snapshot(3)


def test_a_log_without_its_snapshot_is_refused(saved: Path) -> None:
    snapshots.snapshot_of(saved).unlink()
    with pytest.raises(LostError, match=r"after entry 3, but '.*log.snapshot' is missing; .*join again"):
        Wal.open(saved, MINE)


def test_an_old_copy_of_the_snapshot_is_refused(saved: Path) -> None:
    old = snapshots.snapshot_of(saved).read_bytes()
    wal, _ = Wal.open(saved, MINE)
    with wal:
        save(wal, saved, snapshot(4, term=2))
    snapshots.snapshot_of(saved).write_bytes(old)
    with pytest.raises(LostError, match=r"after entry 4, but .* ends with entry 3: one of the files is"):
        Wal.open(saved, MINE)


def test_the_snapshot_of_another_node_is_refused(saved: Path) -> None:
    snapshots.stage(saved, Identity(cluster="testbed", node=NodeName("n9")), snapshot(4, term=2))
    (saved.parent / "log.snapshot.new").replace(snapshots.snapshot_of(saved))
    with pytest.raises(LostError, match="belongs to node 'n9' of cluster 'testbed', not to 'n1'"):
        Wal.open(saved, MINE)


def test_a_new_log_does_not_begin_with_the_snapshot_of_an_old_one(saved: Path) -> None:
    saved.unlink()
    create(saved, MINE)
    assert recover(saved) == Durable()


def test_a_log_that_was_replaced_while_somebody_waited_for_it_stays_in_use(tmp_path: Path) -> None:
    path = tmp_path / "log"
    with make(path) as wal:
        save(wal, path, snapshot(3))
        with pytest.raises(StorageError, match="is in use by another process"):
            Wal.open(path, MINE)
