# SPDX-License-Identifier: LGPL-2.1-or-later
"""The address that init chooses, in a network namespace whose host name has the address 10.9.0.1."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.paths import SRC

pytestmark = pytest.mark.root

SCRIPT = """set -e
hostname here; mount --bind "$1" /etc/hosts
ip link add one type veth peer two
for link in lo one two; do ip link set $link up; done
ip address add fd00::2/64 dev one nodad; ip route add default via fd00::1
ip address add "$2/24" dev one
PYTHONPATH=$4 "$3" -c 'from synod.agent.member.enrollment import own_address; print(own_address(None))'
"""


@pytest.mark.parametrize(("configured", "chosen"), [("10.9.0.1", "10.9.0.1"), ("10.9.0.2", "fd00::2")])
def test_a_stale_entry_in_etc_hosts_is_ignored(tmp_path: Path, configured: str, chosen: str) -> None:
    (tmp_path / "hosts").write_text("10.9.0.1 here\n")
    shell = ("unshare", "--net", "--uts", "--mount", "sh", "-c", SCRIPT, "sh")
    argv = (*shell, tmp_path / "hosts", configured, sys.executable, SRC)
    assert subprocess.check_output(argv, text=True, timeout=60) == f"{chosen}\n"
