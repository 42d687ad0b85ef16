# SPDX-License-Identifier: LGPL-2.1-or-later
"""Ends the users of a file system, for mount_proof.py. An ordinary stop does not need this module."""

import contextlib
import glob
import os
import select
import signal
import time
from collections.abc import Callable, Iterator

from synod.early.agent_call import call
from synod.early.mount_holders import Holders, describe, detach, namespaces, open_files, other_pids
from synod.early.mount_table import is_within, read_text, top_mount, with_submounts
from synod.early.system_calls import pidfd_open, pidfd_send_signal

AGENT_SEC = 5
# Each round has its signals, and the seconds to wait. An interactive shell ignores SIGTERM, but not SIGHUP.
# SIGKILL is repeated for the processes that were forked meanwhile.
ROUNDS = (
    ((signal.SIGTERM, signal.SIGHUP, signal.SIGCONT), 2),
    ((signal.SIGKILL,), 1),
    ((signal.SIGKILL,), 1),
)
PROTECTED_GROUPS = ("/synod.service\n", "/synod-watchdog.service\n")


@contextlib.contextmanager
def pidfd(pid: int) -> Iterator[int]:
    """Open a process, so that no signal reaches a later process with its PID. Raises OSError."""
    fd = pidfd_open(pid)
    try:
        yield fd
    finally:
        os.close(fd)


def is_protected(pid: int) -> bool:
    """Return whether the node depends on this process. Raises OSError if it has exited."""
    return pid == 1 or read_text(f"/proc/{pid}/cgroup").endswith(PROTECTED_GROUPS)


def busy_users(path: str) -> Holders:
    """Return the users of the mounts at and below a path, and of the copies that an unmount would remove."""
    own, *others = namespaces()
    top = top_mount(own.table, path)
    mounts = with_submounts(own.table, top) if top else []
    for namespace in others:
        copy = top_mount(namespace.table, path)
        below = with_submounts(namespace.table, copy) if copy else []
        mounts += [one for one in below if any(one.groups & ours.groups for ours in mounts)]
    ids, devices = {mount.id for mount in mounts}, {mount.device for mount in mounts}
    pids = [pid for pid in other_pids() if not ids.isdisjoint(open_files(pid, devices).values())]
    return Holders(pids, [], tuple(_kernel_users(path)))


def _kernel_users(path: str) -> Iterator[str]:
    """Describe the loop devices and swap areas whose files are below a path."""
    for file in sorted(glob.glob("/sys/block/loop*/loop/backing_file")):
        with contextlib.suppress(OSError):  # it has been detached
            if is_within(read_text(file), path):
                yield f"the loop device /dev/{file.split('/')[3]}"
    with contextlib.suppress(OSError):  # a kernel without swap
        for line in read_text("/proc/swaps").split("\n")[1:-1]:
            if is_within(name := line.split()[0].replace("\\040", " "), path):
                yield f"the swap file {name!a}"


def _signal(pids: list[int], signals: tuple[signal.Signals, ...], seconds: float) -> None:
    """Signal processes, and wait for their end."""
    with contextlib.ExitStack() as stack:
        signalled = []
        for pid in pids:
            with contextlib.suppress(OSError):
                process = stack.enter_context(pidfd(pid))
                if not is_protected(pid):
                    print(f"<4>Sending {signals[0].name} to {describe(pid)}.")
                    for number in signals:
                        pidfd_send_signal(process, number)
                    signalled.append(process)
        deadline = time.monotonic() + seconds
        for process in signalled:
            poll = select.poll()
            poll.register(process)
            poll.poll(max(deadline - time.monotonic(), 0) * 1000)


def end_holders(holders: Holders, find: Callable[[], Holders]) -> Holders:
    """End the processes as ROUNDS says, and unmount the mounts. Return what is left."""
    for signals, seconds in ROUNDS:
        pids = holders.pids
        for namespace, mount in () if pids else holders.mounts:
            print(f"<4>Unmounting {Holders([], [(namespace, mount)])}.")
            if not detach(namespace, mount) and 1 not in namespace.pids:
                pids = [*pids, *namespace.pids]  # the mount ends with the namespace
        _signal(sorted(set(pids)), signals, seconds)
        holders = find()
        if not holders:
            return holders
    if holders.pids or not any(detach(*one) for one in list(holders.mounts)):
        return holders
    return find()


def may_end(unit: str, holders: Holders) -> bool:
    """Report the holders to the agent, and return whether it allows ending them."""
    return call("mount-busy", {"unit": unit, "users": str(holders)}, AGENT_SEC)[0]


def free_busy(unit: str, path: str) -> None:
    """End the processes that keep a path from being unmounted, if the agent agrees."""
    if not (users := busy_users(path)):
        print(f"No process uses {unit}. Look for NFS exports: exportfs -v")
    elif may_end(unit, users):
        end_holders(users, lambda: busy_users(path))
