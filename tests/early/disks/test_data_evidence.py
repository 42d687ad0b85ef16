# SPDX-License-Identifier: LGPL-2.1-or-later
"""The looks at real processes, in a mount namespace with an empty /var/lib, /var/log and /srv.

tests/nodes/units/test_data.py has Debian's services.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from synod.early.disks.storage import Kind, Storage
from synod.early.mount_table import Mount
from tests.paths import ROOT

SET_UP = 'for d in var/lib var/log srv; do mkdir -p "$0/$d"; mount --bind "$0/$d" /$d; done; exec "$@"'
LOOK = """
import json, subprocess, sys
from synod.early.disks import data
script, order, guarded = json.loads(sys.argv[1])
service = subprocess.Popen(["sh", "-ec", script + "; echo; read end"], stdin=-1, stdout=-1, cwd="/")
assert service.stdout.readline()
data.processes_by_unit = lambda: {"db.service": [service.pid]}
print(json.dumps(data.Looker().look({"orders": [order], "guarded": guarded})))
"""
ORDER = {"unit": "db.service", "look": 1, "state": [], "writable": [], "named": [], "user": ""}
ORDER |= {"is_batch": True, "since_usec": 1 << 62, "mounted": []}
DB = "mkdir -p /var/lib/db/sub; "
OLD = "echo x >{0}; touch -d yesterday {0}"


def look(script: str, guarded: tuple[str, ...] = (), **order: object) -> dict[str, Any]:
    """Run a script as the service, and return the fields of the result that are set."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as disk:
        argv = ("unshare", "--mount", "sh", "-ec", SET_UP, disk, sys.executable, "-Bc", LOOK)
        environment = {"PYTHONPATH": str(ROOT / "src"), "PATH": os.environ["PATH"]}
        out = subprocess.check_output((*argv, json.dumps([script, ORDER | order, guarded])), env=environment)
    (found,) = json.loads(out)
    return {key: value for key, value in found.items() if value and key not in ORDER}


CERTAIN = {
    "an open file": (DB + "exec 3<>/var/lib/db/table", {}),
    "the log of a database": (DB + "exec 3<>/var/lib/db/0001.log", {}),
    "StateDirectory= before the start": ("true", {"state": ["/var/lib/db"]}),
    "a link": (DB + "ln -s ../var/lib/db /srv/link", {"state": ["/srv/link"]}),
    "the working directory of Redis": (DB + "cd /var/lib/db", {"writable": ["/var/lib/db"]}),
    "a working directory with files": (DB + "cd /var/lib/db; " + OLD.format("sub/queue"), {}),
    "a file that is closed again": (DB + "sleep 0.1; echo x >/var/lib/db/sub/f", {"named": ["/var/lib/db"]}),
    "a volume of a container": (
        DB + "mkdir /srv/in; exec unshare --mount sh -ec "
        "'mount --bind /var/lib/db /srv/in; exec 3<>/srv/in/table; echo; read end'",
        {},
    ),
}
NO_DATA = {
    "a file that is only read": (DB + "touch /var/lib/db/page; exec 3</var/lib/db/page", {}),
    "logs": ("mkdir /srv/logs; exec 3>>/var/log/web 4>>/srv/logs/access 5>>/srv/web.log", {}),
    "a temporary file": (DB + "exec 3<>/var/lib/db/body; rm /var/lib/db/body", {}),
    "a cache, a lock and a FIFO": (
        DB + "cd /var/lib/db; mkdir cache; mkfifo pipe; exec 3<>cache/a 4<>db.lock 5<>pipe",
        {},
    ),
    "memory": (DB + "mount -t tmpfs none /var/lib/db; exec 3<>/var/lib/db/f", {"state": ["/var/lib/db"]}),
    "a detached mount": (
        DB + "mount -t tmpfs none /srv; mkdir /srv/a; exec 3<>/srv/a/f; umount -l /srv",
        {},
    ),
    "the code of an application": ("cd /srv; mkdir app; cd app; " + OLD.format("main.py"), {}),
    "a path that does not exist": ("true", {"writable": ["/var/lib/db"], "named": ["/srv/db"]}),
    "the directory of another user": (DB + "chown 4711 /var/lib/db", {"user": "4712"}),
}


@pytest.fixture
def device(tmp_path: Path) -> Iterator[str]:
    (tmp_path / "image").write_bytes(bytes(4 << 20))
    made = subprocess.run(("losetup", "-f", "--show", tmp_path / "image"), stdout=-1, text=True, check=False)
    if made.returncode:
        pytest.skip("there is no loop device")
    yield made.stdout.strip()
    subprocess.run(("losetup", "-d", made.stdout.strip()), check=True)


@pytest.mark.root
@pytest.mark.slow
class TestLooks:
    @pytest.mark.parametrize("case", CERTAIN)
    def test_what_shows_that_a_service_writes_data(self, case: str) -> None:
        script, order = CERTAIN[case]
        assert look(script, **order) == {"local": "/var/lib/db", "is_certain": True}

    @pytest.mark.parametrize("case", NO_DATA)
    def test_what_is_no_data(self, case: str) -> None:
        script, order = NO_DATA[case]
        assert look(script, **order) == {}

    @pytest.mark.parametrize("order", [{"user": "4711"}, {"writable": ["/var/lib/db"]}], ids=str)
    def test_what_shows_that_it_may(self, order: dict[str, Any]) -> None:
        assert look(DB + "chown 4711 /var/lib/db", **order) == {"local": "/var/lib/db"}

    def test_a_mount_of_the_cluster_is_not_local_whether_it_is_up_or_not(self) -> None:
        up = DB + "mount -t tmpfs none /var/lib/db; exec 3<>/var/lib/db/table"
        assert look(up, ("/var/lib/db",)) == {"remote": "/var/lib/db"}
        assert look(DB + "true", ("/var/lib/db",), state=["/var/lib/db"]) == {"remote": "/var/lib/db"}

    def test_a_block_device_that_is_open_for_writing_is_shared(self, device: str) -> None:
        assert look(f"exec 3<>{device}") == {"shared": device}
        assert look(f"exec 3<{device} 4<>/dev/null") == {}

    def test_so_is_what_a_resource_agent_has_mounted_for_writing(self, device: str) -> None:
        def mounted(how: str) -> dict[str, Any]:
            return look(f"{DB}ln -s /var/lib/db /srv/db; {how}", ("/srv/db",), mounted=["/srv/db"])

        subprocess.run(("mkfs.ext4", "-q", device), check=True)
        assert mounted(f"mount {device} /srv/db") == {"shared": device}
        for how in "true", f"mount -r {device} /srv/db", "mount -t tmpfs none /srv/db":
            assert mounted(how) == {}

    def test_drbd_is_exempt(self, device: str) -> None:
        number = os.stat(device).st_rdev  # noqa: PTH116
        entry = f"/sys/dev/block/{os.major(number)}:{os.minor(number)}"
        pose = f"{DB}mount -t tmpfs none /sys/dev/block; mkdir {entry}; echo 147:0 >{entry}/dev; "
        subprocess.run(("mkfs.ext4", "-q", device), check=True)
        assert look(f"{pose}exec 3<>{device}") == {}
        assert look(f"{pose}mount {device} /var/lib/db", ("/var/lib/db",), mounted=["/var/lib/db"]) == {}

    @pytest.mark.parametrize(
        ("script", "reason"),
        [
            ("ln -s db /var/lib/db", "Too many levels of symbolic links"),
            (": >/var/lib/db", "Not a directory"),
        ],
    )
    def test_a_directory_that_cannot_be_read_is_named(self, script: str, reason: str) -> None:
        fault = f"/var/lib/db cannot be read ({reason})"
        assert look(script, state=["/var/lib/db"]) == {"local": "/var/lib/db", "fault": fault}

    @pytest.mark.skipif(not os.access("/dev/fuse", os.W_OK), reason="there is no FUSE")
    def test_so_is_one_that_hangs(self) -> None:
        options = "fd=7,rootmode=40000,user_id=0,group_id=0"  # nobody serves that descriptor
        script = DB + f"exec 7<>/dev/fuse; mount -i -t fuse -o {options} none /var/lib/db"
        assert look(script, state=["/var/lib/db"])["fault"] == "/var/lib/db cannot be read (no answer)"


CHILDREN = """
import json, os, signal, sys
from synod.early.disks import data
from synod.early.mount_table import read_text
looker, order = data.Looker(), json.loads(sys.argv[1])
def look(*orders):
    faults = [one["fault"] for one in looker.look({"orders": orders, "guarded": []})]
    child = int(read_text(f"/proc/self/task/{os.getpid()}/children"))
    print(json.dumps([faults, child]))
    return child
look(order)
os.kill(child := look(order), signal.SIGKILL)
os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
look(order)
look({"unit": "malformed.service", "look": 1}, order)
"""


def test_one_child_makes_the_looks_until_it_ends_or_fails() -> None:
    argv = (sys.executable, "-Bc", CHILDREN, json.dumps(ORDER))
    out = subprocess.check_output(argv, env={"PYTHONPATH": str(ROOT / "src")}, stderr=subprocess.DEVNULL)
    faults, children = zip(*map(json.loads, out.splitlines()), strict=True)
    assert faults == ([""], [""], [""], ["its data cannot be read (the look failed)", ""])
    assert children[0] == children[1] != children[2] != children[3]


TABLE = """\
1 0 0:30 / / rw - overlay overlay rw
2 1 0:40 / /srv/nfs rw - nfs4 filer:/export/a rw
3 1 0:40 / /srv/guarded rw - nfs4 filer:/export/b rw
4 1 0:41 / /srv/pages ro - nfs4 other:/pages ro
5 1 4000:1 / /srv/gfs rw - gfs2 /dev/sdx1 rw
6 1 4000:2 / /srv/disk rw - ext4 /dev/sdx2 rw
7 1 4000:2 /db /var/lib/db rw - ext4 /dev/sdx2 rw
8 1 4000:3 / /srv/own rw - xfs /dev/sdx3 rw
9 1 0:42 / /srv/pool rw - zfs tank rw
10 1 0:43 / /srv/merged rw - overlay overlay rw"""
KINDS = {
    Kind.LOCAL: ("/var/lib/other", "/srv/own/a", "/srv/pool", "/srv/nfs2"),
    Kind.SHARED: ("/srv/nfs/a", "/srv/gfs"),
    Kind.CLUSTER: ("/srv/guarded/a", "/srv/disk", "/var/lib/db/a", "/srv/down/a"),
    Kind.NONE: ("/srv/pages", "/srv/merged/a"),
}


def test_the_kinds_of_storage() -> None:
    storage = Storage(list(map(Mount, TABLE.split("\n"))), ["/srv/guarded", "/srv/disk", "/srv/down"])
    expected = {path: kind for kind, paths in KINDS.items() for path in paths}
    assert {path: storage.of_path(path) for path in expected} == expected
