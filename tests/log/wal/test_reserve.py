# SPDX-License-Identifier: LGPL-2.1-or-later
"""The reserve, on a real file system that another process keeps full."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from synod.log.wal import reserve

SCRIPT = """
import contextlib, pathlib, sys
from synod.base.errors import StorageError
from synod.host.paths import Paths
from synod.host.runtime_files import GateFiles, Grant
from synod.log.wal import reserve
from synod.log.wal.wal import Wal, create
from tests.log.wal.samples import MINE, write

paths = Paths(root=pathlib.Path(sys.argv[1]))
files, directory, path = GateFiles(paths), paths.runtime, paths.runtime / "log"
files.prepare()
create(path, MINE)
wal, _ = Wal.open(path, MINE)
assert not reserve.shortage(directory, 1 << 20)
reserve.refill(directory, 1 << 20)
with contextlib.suppress(OSError), open(paths.root / "fill", "wb", buffering=0) as fill:
    while True:
        fill.write(bytes(4096))
assert "only 0 KiB left, besides the agent's reserve of 1024 KiB" in reserve.shortage(directory, 1 << 20)
files.write_grant(Grant(unit="db.service", instance=0, epoch=1, incarnation="boot"))
count = 0
with contextlib.suppress(StorageError):
    while True:
        wal.append([write(count + 1, payload=b"z" * 10_000)])
        count += 1
assert count > 90, count
try:
    reserve.require_room(directory)
except StorageError:
    (paths.root / "fill").unlink()
reserve.require_room(directory)
assert not (paths.root / "fill").exists()
wal.close()
assert len(Wal.open(path, MINE)[1].durable.entries) == count
"""


@pytest.mark.root
def test_grants_and_entries_are_written_until_the_reserve_is_used_up(tmp_path: Path) -> None:
    script = 'mount -t tmpfs -o size=8m none "$1" && exec "$2" -Bc "$3" "$1"'
    argv = ("unshare", "--mount", "sh", "-c", script, "sh", str(tmp_path), sys.executable, SCRIPT)
    subprocess.run(argv, env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}, timeout=60, check=True)


def test_another_error_costs_no_reserve(tmp_path: Path) -> None:
    reserve.refill(tmp_path, 2 * reserve.STEP_BYTES)
    with pytest.raises(FileNotFoundError):
        reserve.write_with(tmp_path, (tmp_path / "missing").read_bytes)
    assert (tmp_path / reserve.FILE).stat().st_size == 2 * reserve.STEP_BYTES
