# SPDX-License-Identifier: LGPL-2.1-or-later
"""Data of an unknown version is named as such, and stays as it is. Each case edits real files."""

import asyncio
import contextlib
import json
import re
import sqlite3
import struct
import zlib
from dataclasses import replace

import msgpack
import pytest

from synod.agent.member.degraded import message_id_of
from synod.agent.recovery.backup import decode_backup, encode_backup
from synod.agent.recovery.stored_versions import require_known
from synod.base.codec import MalformedError
from synod.base.errors import UnknownVersionError
from synod.base.messages import MessageId
from synod.fence.core.protocol import Device
from synod.fenced.history import History, Record
from synod.fenced.seen_on import SeenOn
from synod.host import unit_files
from synod.host.paths import Paths
from synod.log.protocol.effects import Persist
from synod.log.protocol.entries import Entry, ReqId
from synod.log.wal import frames, inspect, snapshots
from synod.model.levels import SUPPORTED_LEVEL
from synod.model.snapshot import encode_state
from tests.agent.test_main import agent, status
from tests.stored.archives import unpack

NEWER_STATE = msgpack.packb([99, 0, [], [], []])
NEWER_JSON = json.dumps({"format": 2, "items": []})


def edit_json(change):
    def edit(path):
        value = json.loads(path.read_text())
        change(value)
        path.write_text(json.dumps(value))

    return edit


def write(data):
    return lambda path: path.write_bytes(data if isinstance(data, bytes) else data.encode())


def append(path, data):
    path.write_bytes(path.read_bytes() + data)


def raise_format(path):
    data = bytearray(path.read_bytes())
    end = 12 + int.from_bytes(data[10:12])
    data[8:10] = (99).to_bytes(2)
    data[end : end + 4] = zlib.crc32(data[:end]).to_bytes(4)
    path.write_bytes(data)


def copy_of_newer_log(path):
    path.parent.mkdir()
    path.write_bytes((path.parents[1] / "log/wal").read_bytes())
    raise_format(path)


def add_kind_of_frame(path):
    number = inspect.check(path).frames + 1
    crc = zlib.crc32(struct.pack(">IBQ", 0, 9, number))
    append(path, struct.pack(">4sIIBQ", b"\xf5SyF", 0, crc, 9, number))


def add_field_of_write(path):
    append(path, frames.encode_frame(inspect.check(path).frames + 1, [msgpack.packb([None, None, [], 1])]))


def add_command(path):
    log = inspect.check(path)
    index, request = log.last.index + 1, ReqId(client="node2", boot="newer", seq=1)
    entry = Entry(index=index, term=log.last.term, payload=msgpack.packb([60_000]), req=request)
    persist = Persist(
        seq=0, truncate_from=None, hard_state=replace(log.hard_state, commit=index), entries=(entry,)
    )
    append(path, frames.encode_frame(log.frames + 1, [frames.encode_writes(persist)]) + b"torn")


def replace_state(make):
    def edit(path):
        log = inspect.check(path.with_name("wal"))
        snapshots.stage(path.with_name("wal"), log.identity, replace(log.snapshot, state=make(log.state)))
        (staged,) = path.parent.glob("wal.snapshot?*")
        staged.replace(path)

    return edit


def raise_user_version(path):
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version = 99")


EDITS = {
    "membership.json:field": edit_json(lambda value: value.update(zone="a")),
    "membership.json:role": edit_json(lambda value: value["members"][1].update(role="observer")),
    "membership.json:format": write(NEWER_JSON),
    "tls/node.pem:block": lambda path: append(
        path, b"-----BEGIN NEW KEY-----\nAA==\n-----END NEW KEY-----\n"
    ),
    "tls/gossip.key:tag": write(msgpack.packb([99, b"secret"])),
    "log/wal:format": raise_format,
    "log/wal:frame": add_kind_of_frame,
    "log/wal:field": add_field_of_write,
    "log/wal:command": add_command,
    "log/wal.snapshot:format": raise_format,
    "log/wal.snapshot:state": replace_state(lambda _: NEWER_STATE),
    "etcd/wal:format": copy_of_newer_log,
    "recovery:state": write(NEWER_STATE),
    "history/events.db:format": raise_user_version,
    "fence-checks.json:format": write(NEWER_JSON),
    "files-installed.json:format": write(NEWER_JSON),
    "files-undo.json:format": write(NEWER_JSON),
}


@pytest.fixture
def stored(tmp_path_factory):
    """The directory has a short name, because the path of a socket is limited."""
    return unpack("784dc62c", "snapshot", tmp_path_factory.mktemp("s"))


def edited(stored, case):
    path = stored.paths("node1").state / case.partition(":")[0]
    EDITS[case](path)
    return path


def assert_is_named(text, path):
    assert f"'{path}' is of an unknown version" in text
    assert not re.search(r"\n|damaged|delete|remove|leave|join|restore|Error", text.replace(str(path), ""))


@pytest.mark.parametrize("case", EDITS)
def test_a_file_is_named_and_no_file_is_changed(stored, case):
    path, before = edited(stored, case), stored.digests()
    with pytest.raises(UnknownVersionError) as raised:
        require_known(stored.paths("node1"))
    assert_is_named(str(raised.value), path)
    assert message_id_of(raised.value) is MessageId.DEGRADED
    assert stored.digests() == before


def test_a_higher_feature_level_is_an_unknown_version(stored):
    paths = stored.paths("node1")
    edit = replace_state(lambda state: encode_state(replace(state, level=SUPPORTED_LEVEL + 1)))
    edit(paths.log / "wal.snapshot")
    with pytest.raises(UnknownVersionError, match=f"feature level {SUPPORTED_LEVEL + 1}"):
        require_known(paths)


@pytest.mark.parametrize("name", sorted({case.partition(":")[0] for case in EDITS} - {"etcd/wal"}))
def test_a_damaged_file_is_not_taken_for_an_unknown_version(stored, name):
    path = stored.paths("node1").state / name
    path.write_bytes((path.read_bytes() if path.exists() else NEWER_STATE)[:3])
    require_known(stored.paths("node1"))


@pytest.mark.slow
@pytest.mark.parametrize("case", ["log/wal:command", "history/events.db:format"])
def test_an_agent_reports_the_file_even_if_a_newer_agent_has_run_in_this_boot(stored, case):
    paths, path, before = stored.paths("node1"), edited(stored, case), stored.digests()
    paths.runtime.mkdir(parents=True)
    paths.checked_version.write_text("99.0")
    with agent(paths):
        assert_is_named(status(paths)["trouble"], path)
    assert stored.digests() == before


@pytest.mark.parametrize("case", ["files-installed.json:format", "files-undo.json:format"])
def test_no_unit_file_is_installed_over_such_a_record(stored, case):
    paths, path, before = stored.paths("node1"), edited(stored, case), stored.digests()
    with pytest.raises(UnknownVersionError) as raised:
        unit_files.replace(paths, {"new.service": b"[Service]\n"})
    assert_is_named(str(raised.value), path)
    assert (stored.digests(), list(paths.local_units.glob("*"))) == (before, [])


def test_a_backup_is_refused(stored):
    backup, _ = decode_backup((stored.directory / "node1/root/cluster.backup").read_bytes())
    with pytest.raises(MalformedError, match=r"^it is of an unknown version.*; upgrade Synod$"):
        decode_backup(encode_backup(replace(backup, state=NEWER_STATE)))


async def test_the_fence_daemon_works_without_saving(tmp_path, caplog):
    paths = Paths(root=tmp_path)
    paths.fence_history.parent.mkdir(parents=True)
    for path in (paths.fence_history, paths.fence_seen_on):
        path.write_text(NEWER_JSON)
    history, seen_on = History(paths.fence_history), SeenOn(paths.fence_seen_on)
    device = Device(name="pdu", node="a", agent="fence_test", address="pdu", timeout_usec=1, digest="d")
    history.add(Record(node="a", action="off", program="test", uid=0, pid=1, requested_usec=1))
    seen_on.add(device)
    await asyncio.gather(history.flush(), seen_on.flush())
    assert (len(await history.records()), seen_on.lacks(device)) == (1, False)
    for path in (paths.fence_history, paths.fence_seen_on):
        (line,) = (text for text in caplog.messages if path.name in text)
        assert_is_named(line, path)
        assert path.read_text() == NEWER_JSON
