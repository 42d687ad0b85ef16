# SPDX-License-Identifier: LGPL-2.1-or-later
"""libexec/synod-mount-users with real mounts and processes, in mount and PID namespaces of their own."""

import subprocess

import pytest

from tests.paths import SRC

pytestmark = pytest.mark.root

# Prints the survivors. The unmount succeeds only if all users have ended.
TRIAL = """import os, subprocess, sys
sys.path.insert(0, sys.argv[1])
from synod.early.mount_users import end_users, mounts_at
def shell(script): subprocess.run(["sh", "-ec", script], check=True)
def start(script, *prefix):
    child = subprocess.Popen([*prefix, "sh", "-ec", script + "; echo; read x"], stdin=-1, stdout=-1)
    assert child.stdout.readline()
    return child
shell("mkdir top; mount -t tmpfs top top; mount --make-shared top")
os.chdir("top")
shell("mkdir -p source/inner 'a b' 'a b2'")
children = {"covered": start("cd 'a b'")}
shell("mount --bind source 'a b'; mount -t tmpfs inner 'a b/inner'")
children |= {
    "source": start("cd source; exec 3>file"),
    "neighbour": start("cd 'a b2'"),
    "private": start("cd 'a b'", "unshare", "--mount"),
    "directory": start("cd 'a b'; trap '' TERM HUP"),
    "deleted": start("exec 3>'a b/gone'; rm 'a b/gone'"),
    "below": start("cd 'a b/inner'"),
    "sandbox": start("cd 'a b'", "unshare", "--mount", "--propagation=slave"),
}
path = os.path.abspath(b"a b")
end_users(path, mounts_at("self", path))
shell("umount -R 'a b'")
print(*(name for name, child in children.items() if child.poll() is None))
"""


def test_only_the_users_of_a_bind_mount_are_ended(tmp_path):
    alone = ("unshare", "--mount", "--pid", "--kill-child", "--mount-proc")
    argv = (*alone, "/usr/bin/python3", "-c", TRIAL, SRC)
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.splitlines()[-1] == "covered source neighbour private"
