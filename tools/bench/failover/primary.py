# SPDX-License-Identifier: LGPL-2.1-or-later
"""An address that follows the primary of a database that fails over by itself, under Synod and keepalived.

The primary is the node that has a certain file. Both systems run the same check with the same interval and
counts. A round demotes the primary, waits until the address is gone, and promotes the next node. The check
notes when it runs, so that both systems get each change at the same phase of their interval.
"""

from abc import ABC, abstractmethod
from pathlib import Path
from typing import ClassVar, Final

from bench.failover import trial
from bench.failover.figures import KEEPALIVED
from bench.failover.ours import ADDRESS_UNIT
from bench.failover.system import ADDRESS, PREFIX_LENGTH
from harness import keepalived
from harness.cluster import NODES, Cluster, clock, join_all
from harness.results import OURS
from harness.witness.outside import Client
from synod.base.errors import SynodError

INTERVAL_SEC: Final = 1
COUNT: Final = 2
"""The number of equal results in a row that change a node's state: keepalived's rise and fall."""
_PROGRAM: Final = "/usr/local/sbin/is-primary"
_CHECK: Final = "#!/bin/sh\n[ -e /run/primary ]\nstatus=$?\necho $$ >/run/checked\nexit $status\n"
# Says when it changes the role, since that is when the clock starts.
_CHANGE: Final = """import os, sys, time
last = os.stat("/run/checked").st_mtime_ns
while os.stat("/run/checked").st_mtime_ns == last:
    time.sleep(0.005)
time.sleep(float(sys.argv[2]))
print(time.time_ns() // 1000)
os.mknod("/run/primary") if sys.argv[1] == "promote" else os.unlink("/run/primary")"""
_SILENCE_USEC: Final = 1_000_000
"""The client has had no reply for this time when the next node is promoted."""
_UNITS: Final = {
    "primary.target": f"""[X-Synod]
Instances=all
NodeCheck=primary
HealthCheck={_PROGRAM}
HealthCheckIntervalSec={INTERVAL_SEC}
HealthCheckRise={COUNT}
HealthCheckThreshold={COUNT}
""",
    f"{ADDRESS_UNIT}.d/bench.conf": "[X-Synod]\nWants=primary.target\nWhere=primary=1\n",
}


class Follower(ABC):
    """Three machines, and the system that keeps the address on the primary."""

    name: ClassVar[str]
    lab_name: ClassVar[str]

    def __init__(self, cluster: Cluster, replies: Path) -> None:
        self.cluster = cluster
        self._replies = replies
        self._primary = NODES[0]

    @abstractmethod
    def start(self) -> None:
        """Configure the machines, and start the check and the address."""

    def set_up(self) -> Client:
        """Make the first node the primary, start the system, and return the running client."""
        self.cluster.everywhere("sh", "-c", f"cat >{_PROGRAM}; chmod 755 {_PROGRAM}", stdin=_CHECK)
        self.cluster.ok(self._primary, "touch", "/run/primary")
        self.start()
        return Client(self.cluster.lab, Path(__file__).with_name("client.py"), ADDRESS, output=self._replies)

    def switch_over(self, phase: float) -> tuple[float, float]:
        """Change the primary, each time at a fraction of the interval after a check.

        Return the seconds from the demotion to the client's last reply, and from the promotion to its next.
        Raises SynodError unless the new primary alone has the address.
        """
        cluster = self.cluster
        self._wait_until_served(clock())
        demoted_at = self._change("demote", phase)
        cluster.wait(
            lambda: self._last_reply() < clock() - _SILENCE_USEC,
            f"{self.name}: the address leaves the former primary",
            trial.RECOVERY_SEC,
            poll=0.25,
        )
        left_at = self._last_reply()
        self._primary = NODES[(NODES.index(self._primary) + 1) % len(NODES)]
        promoted_at = self._change("promote", phase)
        served_at = self._wait_until_served(promoted_at)
        holders = [node for node in NODES if f" {ADDRESS}/" in cluster.ok(node, "ip", "-4", "address")]
        if holders != [self._primary]:
            raise SynodError(f"{self.name}: {self._primary} is the primary, but {holders} have the address")
        return (left_at - demoted_at) / 1e6, (served_at - promoted_at) / 1e6

    def _change(self, verb: str, phase: float) -> int:
        argv = ("/usr/bin/python3", "-ISc", _CHANGE, verb, str(phase * INTERVAL_SEC))
        return int(self.cluster.ok(self._primary, *argv))

    def _last_reply(self) -> int:
        return max(trial.read_replies(self._replies), default=0)

    def _wait_until_served(self, since: int) -> int:
        """Return the time of the first reply after ``since``."""
        what = f"{self.name}: the primary serves the client"
        self.cluster.wait(lambda: self._last_reply() > since, what, trial.RECOVERY_SEC, poll=0.5)
        return min(usec for usec in trial.read_replies(self._replies) if usec > since)


class OurFollower(Follower):
    """Synod with an exclusive address, which needs a grant."""

    name: ClassVar[str] = OURS
    lab_name: ClassVar[str] = "bfp"

    def start(self) -> None:
        """Form the cluster, and start the address."""
        join_all(self.cluster, is_fast=False)
        self.cluster.write_units(_UNITS)
        self.cluster.wait_reported(("primary.target", ADDRESS_UNIT))
        self.cluster.ok(NODES[0], "synodctl", "start", "--wait", ADDRESS_UNIT)


class KeepalivedFollower(Follower):
    """Debian's keepalived with a tracked script."""

    name: ClassVar[str] = KEEPALIVED
    lab_name: ClassVar[str] = "bfq"

    def start(self) -> None:
        """Configure and start keepalived."""
        script = keepalived.Script(path=_PROGRAM, interval_sec=INTERVAL_SEC, rise=COUNT, fall=COUNT)
        keepalived.start(self.cluster, [f"{ADDRESS}/{PREFIX_LENGTH}"], script)
