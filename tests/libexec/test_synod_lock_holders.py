# SPDX-License-Identifier: LGPL-2.1-or-later
"""libexec/synod-lock-holders and host/lock_files.py, with real sockets and processes."""

import asyncio
import os
import select
import signal
import socket
from pathlib import Path

import pytest

from synod.host import lock_groups
from synod.host.lock_files import LockFiles
from synod.host.systemd.cgroup import CGROUP_ROOT, hierarchies
from synod.model.local_locks import LocalLock
from synod.model.locks import LockRequest
from tests.paths import ROOT

LOCKS = [LocalLock(request=LockRequest(id=number, name="x")) for number in (1, 2, 3)]


async def test_all_processes_with_an_overdue_lock_are_killed_and_no_others(tmp_path: Path) -> None:
    files, closed = LockFiles(tmp_path), asyncio.Queue[int]()
    files.take_over(closed.put_nowait)
    overdue, revoked = map(files.create, LOCKS[:2])
    *holders, spared = [
        await asyncio.create_subprocess_exec("sleep", "60", pass_fds=[descriptor])
        for descriptor in (overdue, overdue, revoked)
    ]
    os.close(overdue)
    os.close(revoked)
    files.update(LOCKS[0].granted(7).lost("why", 0).overdue())
    files.update(LOCKS[1].granted(7).lost("why", 0))
    async with asyncio.timeout(30):
        killer = await asyncio.create_subprocess_exec(ROOT / "libexec/synod-lock-holders", tmp_path)
        assert [await one.wait() for one in (killer, *holders)] == [0, -signal.SIGKILL, -signal.SIGKILL]
        assert await closed.get() == 1
        spared.terminate()
        assert (await spared.wait(), await closed.get()) == (-signal.SIGTERM, 2)


async def test_the_next_agent_finds_the_open_descriptors_and_repeats_no_notice(tmp_path: Path) -> None:
    files = LockFiles(tmp_path)
    held, closed, damaged = map(files.create, LOCKS)
    files.update(LOCKS[0].granted(7))
    os.close(closed)
    (tmp_path / "3.json").write_text("{")
    found = [(lock.request.id, lock.token, lock.is_enforced) for lock in LockFiles(tmp_path).take_over()]
    assert found == [(1, 7, True), (3, -1, True)]
    assert os.read(held, 100) == b"granted 7\n"
    assert not select.select([held], [], [], 0)[0]
    os.close(held)
    os.close(damaged)


async def test_only_a_close_ends_a_lock_whatever_happens_to_its_socket(tmp_path: Path) -> None:
    files = LockFiles(tmp_path)
    with (
        socket.socket(fileno=files.create(LOCKS[0])) as shut,
        socket.socket(fileno=files.create(LOCKS[1])) as connected,
        socket.socket(fileno=files.create(LOCKS[2])) as unlinked,
    ):
        shut.shutdown(socket.SHUT_RDWR)
        connected.connect(str(tmp_path / "1.lock"))
        (tmp_path / "3.lock").unlink()
        for lock in LOCKS * 600:  # more than a socket queues
            files.update(lock.granted(7))
        files.forget_closed()
        assert list(files.open) == [1, 2, 3]
        assert unlinked.recv(100, socket.MSG_DONTWAIT) == b"granted 7\n"
    files.forget_closed()
    assert not files.open


@pytest.mark.root
@pytest.mark.parametrize("hierarchy", hierarchies(CGROUP_ROOT), ids=lambda path: path.name)
async def test_a_daemon_in_the_control_group_keeps_the_lock_until_it_is_killed(
    tmp_path: Path, hierarchy: Path
) -> None:
    group, closed = hierarchy / f"{lock_groups.PREFIX}{os.getpid()}", asyncio.Queue[int]()
    first, pipe = LockFiles(tmp_path), asyncio.subprocess.PIPE
    holder = await asyncio.create_subprocess_exec(
        "sh", "-c", "read go; setsid -f sleep 60", stdin=pipe, stdout=pipe
    )
    assert holder.stdin is not None
    assert holder.stdout is not None
    descriptor = first.create(LOCKS[0], str(group))
    with pytest.raises(ProcessLookupError):
        lock_groups.enter(str(group), holder.pid, 12345)
    lock_groups.enter(str(group), holder.pid, 0)
    lock_groups.enter(f"{group}/nested", holder.pid, 0)
    os.close(descriptor)
    async with asyncio.timeout(30):
        holder.stdin.write(b"go\n")
        while holder.returncode is None:  # noqa: ASYNC110 (wait() would wait for the daemon's output too)
            await asyncio.sleep(0.01)
        files = LockFiles(tmp_path)
        assert len(files.take_over(closed.put_nowait)) == 1
        files.update(LOCKS[0].granted(7).lost("why", 0).overdue())
        killer = await asyncio.create_subprocess_exec(ROOT / "libexec/synod-lock-holders", tmp_path)
        assert (await holder.stdout.read(), await closed.get(), await killer.wait()) == (b"", 1, 0)
    assert not group.exists()


async def test_a_bound_lock_is_open_until_its_path_is_another_object(tmp_path: Path) -> None:
    directory, path, other = (tmp_path / name for name in ("locks", "object", "other"))
    for one in path, other:
        one.touch()
    granted, waiting = (
        LocalLock(request=LockRequest(id=number, name="x", path=str(path)), inode=path.stat().st_ino)
        for number in (1, 2)
    )
    files = LockFiles(directory)
    descriptors = list(map(files.create, (granted, waiting)))
    files.update(granted.granted(7))
    for descriptor in descriptors:
        os.close(descriptor)
    successor = LockFiles(directory)
    assert [lock.token for lock in successor.take_over()] == [7]
    other.replace(path)
    successor.forget_closed()
    assert not successor.open


@pytest.mark.parametrize("record", ["{", '{"field_of_a_later_release": 1}', None])
async def test_a_bound_lock_without_a_readable_record_is_open_until_its_path_is_gone(
    tmp_path: Path, record: str | None
) -> None:
    directory, path = tmp_path / "locks", tmp_path / "object"
    path.touch()
    lock = LocalLock(request=LockRequest(id=1, name="x", path=str(path)), inode=path.stat().st_ino)
    files = LockFiles(directory)
    descriptor = files.create(lock)
    files.update(lock.granted(7))
    os.close(descriptor)
    (directory / "1.json").unlink()
    if record is not None:
        (directory / "1.json").write_text(record)
    successor = LockFiles(directory)
    assert [one.is_bound for one in successor.take_over()] == [True]
    path.unlink()
    successor.forget_closed()
    assert not successor.open
    assert not list(directory.iterdir())
