# SPDX-License-Identifier: LGPL-2.1-or-later
# SPDX-License-Identifier: LGPL-2.1-or-later
"""Lets the writes to a reserved iSCSI disk wait for the end of an outage.

By default, iSCSI fails them after two minutes, and the file system discards what was not synced. That gains
nothing here: the I/O check notices a hung disk earlier, and the reservation rejects a write that is late.
Any other timeout is the choice of the administrator or of multipathd, and stays.

Source: iscsid.conf, node.session.timeo.replacement_timeout; the kernel's scsi_transport_iscsi.c.
"""

import contextlib
import glob
from collections.abc import Sequence

from synod.early.disks.device import Device

DEFAULT_SEC = "120"
PATIENT_SEC = "2000000"
"""23 days, which still fit the kernel's count of ticks. Unlike "off", it shows who has set it."""


def set_patience(paths: Sequence[Device], *, is_held: bool) -> None:
    """Set the timeout of a disk's sessions. With several paths, a lost one must fail."""
    old, new = (DEFAULT_SEC, PATIENT_SEC) if is_held and len(paths) == 1 else (PATIENT_SEC, DEFAULT_SEC)
    for path in paths:
        for name in glob.glob(f"/sys/class/block/{path.name}/device/../../iscsi_session/*/recovery_tmo"):
            # A session without a connection refuses the change. A held disk is checked again soon.
            with contextlib.suppress(OSError), open(name, "r+b", buffering=0) as file:
                if file.read().decode().strip() == old:
                    file.write(new.encode())
