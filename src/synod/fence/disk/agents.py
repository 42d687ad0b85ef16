# SPDX-License-Identifier: LGPL-2.1-or-later
"""fence_synod_sbd and fence_synod_scsi, which pass their input to synod-fence-disk.service.

So the sandbox of synod-fenced needs no access to disks. The request is a line of JSON with ``agent`` and
``options``, and the reply has the ``status``, the ``output`` and the error ``text`` of the fence agent.
"""

import json
import socket
import sys
from collections.abc import Iterable
from typing import Final, NoReturn

from synod.early.standard_streams import ensure_standard_streams
from synod.host.paths import Paths

SBD, SCSI = "fence_synod_sbd", "fence_synod_scsi"
SUMMARIES: Final = {
    SBD: "Resets a node by a message on a shared disk, through sbd",
    SCSI: "Cuts a node off from shared disks by SCSI reservations, and resets it",
}
BOOT_OPTION: Final = "synod_boot"
"""Synod sets this option, if an agent has it, to the boot of the node that a cluster asks about."""
TIMEOUT_OPTION: Final = "synod_timeout"
"""Likewise for TimeoutSec=, in seconds."""
STATUS_OFF: Final = 2
SILENCE_PREFIX: Final = "silence="
"""With STATUS_OFF, the output is this and a number of seconds; see rule 6 in method.py."""

# Name, type, default, description.
_OPTIONS: Final = (
    ("action", "string", "", "Fencing action"),
    ("plug", "string", "", "Name of the node"),
    ("devices", "string", "", "Paths of the disks, separated by commas"),
    ("watchdog", "string", "/dev/watchdog", "Watchdog device"),
    (BOOT_OPTION, "string", "", "Set by Synod"),
    (TIMEOUT_OPTION, "second", "", "Set by Synod"),
)
_SCSI_OPTIONS: Final = (("watchdog_timeout", "second", "5", "Seconds without a disk until the reset"),)


def metadata(agent: str) -> str:
    """Return the output of the action "metadata"."""
    parameters = "".join(
        f'<parameter name="{name}" required="{int(name == "devices")}"><shortdesc>{text}</shortdesc>'
        f'<content type="{kind}" default="{default}"/></parameter>\n'
        for name, kind, default, text in (*_OPTIONS, *(_SCSI_OPTIONS if agent == SCSI else ()))
    )
    actions = "".join(f'<action name="{name}"/>' for name in ("off", "status", "metadata"))
    return (
        f'<resource-agent name="{agent}" shortdesc="{SUMMARIES[agent]}">\n'
        "<longdesc>See synod-fence-disk(8).</longdesc>\n"
        f"<parameters>\n{parameters}</parameters>\n<actions>{actions}</actions>\n</resource-agent>"
    )


def read_options(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return options as the agents' library reads them: the last line wins, and quotes are removed."""
    return {name.strip().replace("-", "_"): value.strip().strip('"') for name, value in pairs}


def _main(agent: str) -> NoReturn:
    ensure_standard_streams()
    if sys.argv[1:]:
        sys.exit(f"{agent}: this program is run only by synod-fenced; see synod-fence-disk(8)")
    options = read_options(line.partition("=")[::2] for line in sys.stdin)
    if options.get("action") == "metadata":
        sys.stdout.write(metadata(agent) + "\n")
        sys.exit(0)
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(Paths.from_environment().fence_disk_socket))
            connection.sendall(json.dumps({"agent": agent, "options": options}).encode() + b"\n")
            reply = json.loads(connection.makefile("rb").readline())
    except (OSError, ValueError):
        sys.exit("this node does not watch the disks; try: systemctl enable --now synod-fence-disk.service")
    sys.stdout.write(reply["output"])
    sys.stderr.write(reply["text"] + "\n")
    sys.exit(reply["status"])


def sbd_main() -> NoReturn:
    """Run fence_synod_sbd."""
    _main(SBD)


def scsi_main() -> NoReturn:
    """Run fence_synod_scsi."""
    _main(SCSI)
