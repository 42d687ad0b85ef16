# SPDX-License-Identifier: LGPL-2.1-or-later
"""The clones of a shared file system, as the guides of Red Hat and SUSE have them."""

from pathlib import Path

from tests.importers.cib.imported import Imported, cib, primitive

CONTROLD = '<primitive id="dlm" class="ocf" provider="pacemaker" type="controld"/>'


def test_controld_lvmlockd_and_a_file_system(root: Path) -> None:
    volume = primitive(
        "lv", "LVM-activate", vgname="vg", vg_access_mode="lvmlockd", activation_mode="shared"
    )
    mount = primitive("fs", "Filesystem", device="/dev/vg/lv", directory="/srv/shared", fstype="gfs2")
    group = f'<group id="g">{CONTROLD}{primitive("lvmlockd", "lvmlockd")}{volume}{mount}</group>'
    found = Imported(root, cib(f'<clone id="c">{group}</clone>'))
    assert "Upholds=synod-dlm.service" in found.files["etc/systemd/system/dlm.target"]
    assert found.lines("lvmlockd.service", "RefuseManualStop", "Instances", "Requires") == [
        "RefuseManualStop=no",
        "Instances=3",
        "Requires=dlm.target",
    ]
    assert found.lines("srv-shared.mount", "Type", "Instances") == ["Type=gfs2", "Instances=3"]
