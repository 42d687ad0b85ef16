# SPDX-License-Identifier: LGPL-2.1-or-later
"""fence_synod_libvirt: a fence agent that reports a guest as off only if it cannot continue.

fence_virsh reports every state but a few as off, so its report proves nothing about a guest that was off
before the request. libvirt also tells why a guest is shut off. Source: virsh(1), "domstate" and "dominfo".
"""

import os
import subprocess
import sys
from typing import Final, NoReturn

from synod.early.standard_streams import ensure_standard_streams
from synod.fence.disk.agents import STATUS_OFF, read_options

NAME: Final = "fence_synod_libvirt"
METADATA: Final = f"""\
<resource-agent name="{NAME}" shortdesc="Switches a virtual machine through libvirt">
<longdesc>See synod.fence(5).</longdesc>
<parameters>
<parameter name="action"><shortdesc>Fencing action</shortdesc><content type="string"/></parameter>
<parameter name="plug"><shortdesc>Name or UUID of the domain</shortdesc><content type="string"/></parameter>
<parameter name="uri" required="1"><shortdesc>URI of the hypervisor</shortdesc><content type="string"/>
</parameter>
</parameters>
<actions><action name="on"/><action name="off"/><action name="status"/><action name="metadata"/></actions>
</resource-agent>"""

_SHUT_OFF: Final = "shut off"
_ENDED: Final = ("shutdown", "destroyed", "crashed", "failed", "daemon", "unknown")
"""The reasons that leave no memory to continue from. "unknown" follows each start of libvirt's daemon."""


def _virsh(options: dict[str, str], command: str, *flags: str) -> str:
    if not (options.get("uri") and options.get("plug")):
        sys.exit("the options uri= and plug= are required")
    argv = ("virsh", f"--connect={options['uri']}", command, *flags, "--domain", options["plug"])
    try:
        done = subprocess.run(
            argv,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
            env=os.environ | {"LC_ALL": "C"},
        )
    except OSError as error:
        sys.exit(f"cannot run virsh: {error.strerror}; install libvirt's clients")
    if done.returncode:
        sys.exit(" ".join(done.stderr.split()) or f"virsh {command} has failed")
    return done.stdout.strip()


def _is_off(options: dict[str, str]) -> bool:
    """Ask for the state of the guest. Exit if it does not run here, but may run later or elsewhere."""
    state, _, reason = _virsh(options, "domstate", "--reason").removesuffix(")").partition(" (")
    if state != _SHUT_OFF:
        return False
    if reason == "unknown" and "Managed save: no" not in " ".join(_virsh(options, "dominfo").split()):
        reason = "saved"
    if reason not in _ENDED:
        sys.exit(f"the domain is {_SHUT_OFF} ({reason}), so it may continue later or on another host")
    return True


def main() -> NoReturn:
    """Run the action that standard input names."""
    ensure_standard_streams()
    if sys.argv[1:]:
        sys.exit(f"{NAME}: this program is run only by synod-fenced; see synod.fence(5)")
    options = read_options(line.partition("=")[::2] for line in sys.stdin)
    match options.get("action"):
        case "metadata":
            sys.stdout.write(METADATA + "\n")
        case "status":
            sys.exit(STATUS_OFF if _is_off(options) else 0)
        case "off" if not _is_off(options):
            _virsh(options, "destroy")
        case "on" if _is_off(options):
            _virsh(options, "start")
        case action if action not in ("off", "on"):
            sys.exit(f"{NAME} has no action '{action}'")
    sys.exit(0)
