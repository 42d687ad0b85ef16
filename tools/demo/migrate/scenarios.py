# SPDX-License-Identifier: LGPL-2.1-or-later
"""The steps of the demo: PROCEDURE of synod-from-pacemaker(7), and then a power loss."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from demo.console import Console
from demo.migrate import testbed
from demo.migrate.testbed import CLIENT, DB, SERVERS
from demo.record import Command
from harness.cluster import NODES, Cluster, clock, join_all

_SPARE, _HOME = SERVERS


@dataclass
class Session:
    """Runs commands on the nodes, and prints the commands and the checks."""

    cluster: Cluster
    console: Console
    pids: set[str] = field(default_factory=set)
    """The processes of PostgreSQL under Pacemaker."""

    def type(self, node: str, line: str, *, is_shown: bool = True) -> str:
        """Run and print a shell command in /root, which must succeed; return its output."""
        begin = clock()
        said = self.cluster.ok(node, "sh", "-ec", f"cd /root; exec 2>&1; {line}")
        done = Command(node=node, text=line, begin=begin, end=clock(), status=0, stdout=said, stderr="")
        self.console.command(done)
        self.console.quote(filter(None, said.splitlines()) if is_shown else ())
        return said

    def check_undisturbed(self, unit: str) -> None:
        """Check that PostgreSQL has its first processes, within ``unit``, and that no request has failed."""
        testbed.wait_written(self.cluster)
        found, results = testbed.processes(self.cluster, _HOME), testbed.requests(self.cluster).values()
        pids = ", ".join(sorted(self.pids, key=int))
        self.console.promise(found == dict.fromkeys(self.pids, unit), f"the processes {pids} are in {unit}")
        self.console.promise(all(results), f"{sum(results)} of {len(results)} requests have succeeded")


def _show_pacemaker(session: Session) -> None:
    session.type(CLIENT, "crm_mon --one-shot --exclude=all --include=resources")
    testbed.wait_written(session.cluster)
    session.pids = set(testbed.processes(session.cluster, _HOME))
    session.check_undisturbed("pacemaker.service")


def _import(session: Session) -> None:
    cluster = session.cluster
    join_all(cluster, is_fast=False)
    session.console.quote(("The nodes have formed a cluster with synodctl init and synodctl join.",))
    session.type(CLIENT, "synodctl pause")
    session.type(CLIENT, "crm_attribute --name maintenance-mode --update true && crm_resource --wait")
    session.type(CLIENT, "cibadmin --query >cib.xml")
    session.type(CLIENT, "synodctl import cib cib.xml --handover --to new >commands")
    cluster.ok(CLIENT, "tar", "-C", "/root/new", "-cf", "/root/new.tar", "etc")
    for node in NODES:
        cluster.path(node, "/root/new.tar").write_bytes(cluster.path(CLIENT, "/root/new.tar").read_bytes())
        session.type(node, "tar -C / -xf new.tar --no-overwrite-dir && systemctl daemon-reload")


def _adopt(session: Session) -> None:
    plan = session.type(_HOME, "synodctl handover plan")
    session.console.promise("moves postgres" in plan and "restart" not in plan, "the plan has no restart")
    for node in NODES:
        session.type(node, "synodctl handover prepare", is_shown=False)
    session.type(CLIENT, "sh -ev commands")
    session.cluster.wait(
        lambda: all(row["health"] == "ok" for row in session.cluster.rows().values()), "all units are active"
    )
    session.type(CLIENT, "synodctl list-units")
    session.check_undisturbed(DB)


def _remove_pacemaker(session: Session) -> None:
    for node in NODES:
        session.type(node, "systemctl disable --now pacemaker corosync", is_shown=False)
    for node in NODES:
        session.type(node, "synodctl handover finish")
    session.type(CLIENT, "synodctl resume")
    for node in NODES:
        session.type(node, "apt-get --yes remove pacemaker corosync", is_shown=False)
    session.check_undisturbed(DB)
    started = [node for node in NODES if session.cluster.journal(node, "--quiet", f"_SYSTEMD_UNIT={DB}")]
    session.console.promise(started == [_HOME], f"the database's unit has only run on {_HOME}")


def _cut_power(session: Session) -> None:
    cluster, console = session.cluster, session.console
    cluster.cut_power(_HOME)
    console.step("the client writes again", testbed.wait_written(cluster))
    session.type(CLIENT, "synodctl list-units")
    console.promise(cluster.active(DB) == [_SPARE], f"the database runs on {_SPARE}")
    written = {number for number, is_written in testbed.requests(cluster).items() if is_written}
    stored = set(testbed.query(cluster, "select number from orders"))
    console.promise(written <= stored, f"it has all {len(written)} acknowledged rows")


SCENARIOS: Final[tuple[tuple[str, Callable[[Session], None]], ...]] = (
    ("Pacemaker runs a file system, PostgreSQL and an address, and a client writes", _show_pacemaker),
    ("The configuration is imported", _import),
    ("Synod adopts the running resources", _adopt),
    ("Pacemaker is removed", _remove_pacemaker),
    (f"{_HOME} loses power", _cut_power),
)
