# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shows a takeover from a virtual machine that is paused, and from one whose kernel hangs.

A container is the only voter. A QEMU guest with a hardware watchdog joins it, and runs an exclusive unit.
The unit writes to a serial port, so that all times come from this machine's clock. The guest's journal
is in console.log in the output directory.
"""

import argparse
import sys
import time
from typing import Final

from faults.guest import image
from faults.guest.machine import ADDRESS, NAME, TICKS, WAIT_SEC, Guest, boot_guest
from harness import command
from harness.cluster import Cluster, boot, join_all
from synod.base.errors import SynodError
from synod.base.usec import USEC_PER_SEC

VOTER: Final = "node1"
UNIT: Final = "tick.service"
LEASE_SEC: Final = 30
"""Long enough for the agent's pauses under emulation."""
TIMEOUT_SEC: Final = 24
"""Long enough that the reset comes after the lease's end, so a leader that did not wait would fail."""
STARTED: Final = "/run/tick-started"
_UNIT_FILE: Final = f"[X-Synod]\nPrefer={NAME}:10\nStickiness=100\n[Service]\n"
_TICK: Final = "ExecStart=perl -e 'while (1) { syswrite STDOUT, 1; select undef, undef, undef, 0.1 }'\n"
# Timer interrupts are slow under emulation, and a Python thread that waits for another causes many.
_EMULATION: Final = f"[Service]\nTimeoutStartSec={WAIT_SEC}\nTimerSlackNSec=20ms\n"
FILES: Final = {
    f"etc/systemd/system/{UNIT}": f"{_UNIT_FILE}{_TICK}StandardOutput=file:{TICKS}\n",
    "etc/synod/synod.conf": f"[Cluster]\nLeaseSec={LEASE_SEC}\nAddress={ADDRESS}\n",
    "etc/systemd/system/synod.service.d/emulation.conf": _EMULATION,
}


def say(text: str) -> None:
    """Print a result at once."""
    print(text, flush=True)


def set_up(cluster: Cluster, guest: Guest) -> None:
    """Let the guest join, and start the unit there."""
    own = f"{_UNIT_FILE}ExecStartPre=touch {STARTED}\nExecStart=sleep infinity\n"
    cluster.write_units({UNIT: own}, (VOTER,))
    join_all(cluster, is_fast=False)
    address = cluster.lab.state.address(VOTER)
    guest.ok(f"ping -c 1 -w 30 {address}; systemctl start synod.service multi-user.target")
    token = cluster.ok(VOTER, "synodctl", "token")
    # After a timeout the outcome is unknown, and the next wait decides.
    guest.ok(f"synodctl join {address} --role satellite --token {token} || [ $? = 124 ]")
    cluster.wait(
        lambda: NAME in cluster.show(UNIT, VOTER).get("reports", ()), "the guest reports the unit", poll=0.5
    )
    cluster.ok(VOTER, "synodctl", "start", UNIT)
    wait_for_unit(cluster, guest)
    say(guest.ok("uname -sr; synodctl status | grep Hardware"))
    say(cluster.ok(VOTER, "synodctl", "bounds"))


def start_watchdog(cluster: Cluster, guest: Guest) -> None:
    """Start the device as synod.conf(5) says, while the agent runs. The driver takes only whole seconds."""
    asked = TIMEOUT_SEC * USEC_PER_SEC - USEC_PER_SEC // 2
    guest.ok(f"echo RuntimeWatchdogSec={asked}us >>/etc/systemd/system.conf; systemctl daemon-reload")

    def is_recorded() -> bool:
        rows = cluster.status(VOTER)["nodes"]
        return any(row["hardware_watchdog_usec"] == TIMEOUT_SEC * USEC_PER_SEC for row in rows)

    cluster.wait(is_recorded, "the log has the driver's timeout", poll=0.5)
    say(cluster.ok(VOTER, "sh", "-c", "synodctl status | grep Hardware; synodctl bounds"))


def wait_for_unit(cluster: Cluster, guest: Guest) -> None:
    """Wait until the unit runs in the guest."""
    since = time.time()
    cluster.wait(lambda: guest.last_tick > since + 1, "the unit runs in the guest")
    cluster.path(VOTER, STARTED).unlink(missing_ok=True)


def wait_for_takeover(cluster: Cluster) -> float:
    """Return when the unit starts on the voter, in seconds since 1970."""
    started = cluster.path(VOTER, STARTED)
    cluster.wait(started.exists, "the voter takes the unit over")
    return started.stat().st_mtime


def pause(cluster: Cluster, guest: Guest) -> None:
    """Pause the guest until its unit was taken over. Neither watchdog covers that (docs/safety.md, 3.5)."""
    wait_for_unit(cluster, guest)
    before = float(guest.ok("cat /proc/uptime").split()[0])
    guest.control("stop")
    paused = time.time()
    taken = wait_for_takeover(cluster)
    guest.control("cont")
    resumed = time.time()
    seen = float(guest.ok("cat /proc/uptime").split()[0]) - before
    cluster.wait(lambda: cluster.states(VOTER)[NAME] == "online", "the guest returns", poll=0.5)
    returned = time.time()
    guest.ok(f"! systemctl is-active {UNIT}")
    say(
        f"Pause: takeover after {taken - paused:.1f} s. The guest's clock advanced by {seen:.1f} s, and "
        f"nothing reset it. After the pause, the unit ran twice for {guest.last_tick - resumed:.1f} s, and "
        f"the guest was online after {returned - resumed:.1f} s."
    )
    if guest.last_tick - resumed > LEASE_SEC:
        raise SynodError("the resumed guest must stop the unit within its lease")
    cluster.wait(
        lambda: cluster.run(VOTER, "synodctl", "move", UNIT, NAME).returncode == 0,
        "the guest can run the unit again",
        poll=2,
    )


def hang(cluster: Cluster, guest: Guest) -> None:
    """Halt the guest's kernel: with panic=0, SysRq c loops for ever (the kernel's admin-guide/sysrq)."""
    wait_for_unit(cluster, guest)
    bound = cluster.request(VOTER, "bounds")[0]["lease_usec"] / USEC_PER_SEC
    guest.begin("echo c >/proc/sysrq-trigger")
    reset = guest.wait_for_watchdog() - guest.last_tick
    taken = wait_for_takeover(cluster) - guest.last_tick
    say(
        f"Hang: with a lease of {LEASE_SEC} s and a timeout of {TIMEOUT_SEC} s, the hardware reset the "
        f"guest after {reset:.1f} s. Takeover after {taken:.1f} s; the bound is {bound:.1f} s."
    )
    if not LEASE_SEC < reset < taken <= bound:
        raise SynodError("expected the lease's end, the reset, the takeover and the bound in this order")


def work(options: argparse.Namespace) -> int:
    """Run both faults within one boot of the guest."""
    image.fetch_kernel(options.output)
    with (
        boot("guest", 1, release=options.release, deb=options.deb) as cluster,
        boot_guest(cluster.lab.state, options.output, FILES) as guest,
    ):
        cluster.wait_sec = WAIT_SEC
        try:
            for step in (set_up, start_watchdog, pause, hang):
                say(f"{time.strftime('%T')} {step.__name__}")
                step(cluster, guest)
        finally:
            (options.output / f"{VOTER}.log").write_text(cluster.diagnostics(), encoding="utf-8")
    return 0


if __name__ == "__main__":
    parser = command.make_parser("faults-guest", __doc__, "faults-guest", release="bookworm")
    sys.exit(command.run(parser, work))
