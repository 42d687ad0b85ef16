# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod-address with an address that Pacemaker has added, in namespaces of its own."""

import subprocess

import pytest

from tests.paths import ROOT

SCRIPT = """
mount -t tmpfs none /run
mkdir /run/synod-handover
touch /run/synod-handover/synod-address@192.0.2.5-24.service
ip link add e0 up type veth peer e1
ip link set e1 up
ip address add 192.0.2.5/24 dev e0
SYNOD_INTERFACE=$1 "$0" start 192.0.2.5-24 >&2 || echo failed
"$0" stop 192.0.2.5-24 >&2
ip -o -4 address show e0 | wc -l
ls /run/synod-handover | wc -l
"""


@pytest.mark.root
@pytest.mark.parametrize(("interface", "output"), [("e0", ["0", "0"]), ("e1", ["failed", "1", "1"])])
def test_a_stop_removes_the_address_and_its_record_only_after_an_adoption(interface, output):
    argv = ("unshare", "--net", "--mount", "sh", "-ec", SCRIPT, ROOT / "libexec/synod-address", interface)
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=30)
    assert done.stdout.split() == output, done.stderr
