# SPDX-License-Identifier: LGPL-2.1-or-later
"""Each call against the kernel, on whichever interpreter runs the tests."""

import os
import select
import signal
import subprocess

import pytest

from synod.early.system_calls import memfd_create, pidfd_open, pidfd_send_signal, seal, spawn_in_session


def test_a_sealed_file_cannot_be_changed():
    with os.fdopen(memfd_create("record"), "r+b", buffering=0) as file:
        assert not os.get_inheritable(file.fileno())
        file.write(b"text")
        seal(file.fileno())
        for change in (lambda: os.pwrite(file.fileno(), b"x", 0), lambda: file.truncate(1)):
            with pytest.raises(PermissionError):
                change()
        assert os.pread(file.fileno(), 9, 0) == b"text"


def test_a_pidfd_signals_its_process_and_no_later_one():
    with subprocess.Popen(["sleep", "infinity"]) as child:
        pidfd = pidfd_open(child.pid)
        assert not os.get_inheritable(pidfd)
        assert not select.select([pidfd], [], [], 0)[0]
        pidfd_send_signal(pidfd, signal.SIGKILL)
        assert select.select([pidfd], [], [])[0]
    assert child.returncode == -signal.SIGKILL
    with pytest.raises(ProcessLookupError):
        pidfd_send_signal(pidfd, signal.SIGKILL)
    os.close(pidfd)
    with pytest.raises(OverflowError):
        pidfd_open(os.getpid() + (1 << 32))


def test_a_spawned_program_leads_a_session_and_ignores_no_signal_of_python(tmp_path):
    script = b'echo "$NAME"; cut -d" " -f6 /proc/$$/stat >&2; grep SigIgn /proc/$$/status'
    with (tmp_path / "output").open("wb") as file:
        pid = spawn_in_session([b"/bin/sh", b"-c", script], [b"NAME=a=\xff"], file.fileno())
    assert os.waitpid(pid, 0)[1] == 0
    name, session, _, ignored = (tmp_path / "output").read_bytes().split()
    assert (name, int(session)) == (b"a=\xff", pid)
    assert not int(ignored, 16) & (1 << signal.SIGPIPE - 1 | 1 << signal.SIGXFSZ - 1)


def test_a_program_that_cannot_be_spawned_is_named():
    with pytest.raises(FileNotFoundError, match="/nowhere"):
        spawn_in_session([b"/nowhere"], [], 2)
    with pytest.raises(ValueError, match="null byte"):
        spawn_in_session([b"/bin/true"], [b"NAME=cut\0off"], 2)
