# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which starts adopt a resource, and which processes belong to it. tests/nodes has the control groups."""

import pytest

from synod.host.paths import Paths
from synod.ocf import handover
from synod.ocf.handover import Process, Record
from tests.ocf.conftest import UNIT, finish, stop


def prepare(host, identities=(), *, needs_restart=False):
    host.state.touch()
    paths = Paths(root=host.root)
    handover.write_record(
        UNIT, paths, Record(resource="x", identities=[*identities], needs_restart=needs_restart)
    )
    return paths


@pytest.mark.parametrize("code", [1, 6, 7])
def test_only_the_first_successful_start_adopts(host, code):
    paths = prepare(host)
    host.faulty(f"monitor) exit {code};;")
    assert finish(host.begin("run"))[0] == code
    host.faulty("")
    runner = host.start()
    assert host.actions() == "monitor monitor"
    assert not paths.adoption_restart(UNIT).exists()
    assert stop(runner)[0] == 0
    assert not host.state.exists()
    host.state.touch()
    host.start()
    assert host.actions().endswith("monitor stop monitor start monitor")


@pytest.mark.parametrize("record", [{"needs_restart": True}, {"identities": ["0@0"]}])
def test_an_unknown_daemon_keeps_running_until_its_restart(host, record):
    paths = prepare(host, **record)
    host.faulty("")
    runner = host.start()
    assert host.actions() == "monitor"
    assert paths.adoption_restart(UNIT).exists()
    stop(runner)
    host.start()
    assert not paths.adoption_restart(UNIT).exists()


def test_descendants_are_selected_but_no_process_of_another_unit():
    rows = [
        (2, 1, "pacemaker.service", "db"),
        (3, 4, "pacemaker.service", ""),
        (4, 2, "session-c1.scope", ""),
        (5, 2, "libpod-1.scope", "db"),
        (6, 1, "pacemaker.service", "db2"),
        (7, 1, "session-2.scope", ""),
        (8, 1, "session-2.scope", ""),
    ]
    processes = {
        pid: Process(pid=pid, parent=parent, name="", identity=f"{pid}@9", group=f"/a/{unit}", resource=name)
        for pid, parent, unit, name in rows
    }
    assert [one.pid for one in handover.select(processes, "db", ["7@9", "8@1"])] == [2, 3, 4, 7]
