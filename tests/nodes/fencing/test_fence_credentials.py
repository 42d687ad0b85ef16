# SPDX-License-Identifier: LGPL-2.1-or-later
"""The password of a fence device comes from a credential of systemd, as synod.fence(5) describes."""

import pytest

from harness.cluster import Cluster
from synod.lab import fence
from tests.nodes.labs import BOTH_RELEASES, needs

pytestmark = pytest.mark.system

DROP_IN = "/etc/systemd/system/synod-fenced.service.d"
PASS = f"""set -e
mkdir -p {DROP_IN}
printf '[Service]\\n%s=pdu\\n' $0 >{DROP_IN}/pdu.conf
systemctl daemon-reload
systemctl restart synod-fenced.service
"""


@BOTH_RELEASES
@needs(nodes=1)
def test_plain_and_encrypted_credentials(new_lab: Cluster) -> None:
    machine = new_lab
    fence.install(machine.lab)
    password = fence.start(machine.lab.name).token

    def shell(*words: str) -> None:
        machine.ok("node1", "sh", "-ec", *words)

    def problem() -> str:
        done = machine.run("node1", "fencectl", "verify")
        return done.stdout + done.stderr if done.returncode else ""

    shell(f"sed -i 's/^password=.*/[Credentials]\\npassword=pdu/' {fence.DEVICE}")
    shell(PASS, "LoadCredential")
    assert "systemd has passed no credential" in problem()

    shell(f"mkdir -p /etc/credstore /etc/credstore.encrypted; echo {password} >/etc/credstore/pdu")
    shell(PASS, "LoadCredential")
    assert problem() == ""
    shell("echo wrong >/etc/credstore/pdu")
    assert problem() == ""
    shell(PASS, "LoadCredential")
    assert "exited with 1" in problem()

    shell("rm /etc/credstore/pdu")
    shell(f"echo {password} | systemd-creds encrypt - /etc/credstore.encrypted/pdu")
    shell(PASS, "LoadCredentialEncrypted")
    journal = machine.journal("node1", "-u", "synod-fenced.service")
    assert problem() == "", journal
    assert password not in journal

    # With an absolute path, a missing credential keeps the daemon from starting at all.
    shell(f"printf '[Service]\\nLoadCredential=pdu:/missing\\n' >{DROP_IN}/pdu.conf")
    shell("systemctl daemon-reload; systemctl stop synod-fenced.service")
    assert "synod-fenced.service fails to start" in problem()
