# SPDX-License-Identifier: LGPL-2.1-or-later
"""The administrator's one-time steps: form a cluster, fill a database, annotate the units.

PostgreSQL is Debian's own package with its own unit; a drop-in of two lines puts it under the cluster.
"""

from demo.console import Console
from demo.record import Command
from demo.testbed import DB, UNITS, WEB, Testbed
from harness.cluster import FAST_LEASE_SEC, LEASE_FILE, NODES, set_lease
from synod.base.errors import SynodError
from synod.lab import fence

DATABASE_CONF = "/etc/postgresql/15/main/conf.d/demo.conf"
LISTENING = "listen_addresses = '*'\n"

_ACCESS = "host shop web 10.77.0.0/24 trust"
"""The network of the lab exists on this machine only and for as long as the demo runs."""

_SQL = (
    "CREATE ROLE web LOGIN",
    "CREATE DATABASE shop",
    r"\connect shop",
    "CREATE TABLE item (name text PRIMARY KEY, count integer NOT NULL)",
    "GRANT SELECT ON item TO web",
    "INSERT INTO item VALUES ('chair', 12), ('lamp', 5), ('table', 3)",
)


def found_cluster(testbed: Testbed, console: Console) -> None:
    """Make one cluster of the nodes."""
    first, *others = NODES
    set_lease(testbed.cluster)
    console.quote((f"{LEASE_FILE}: LeaseSec={FAST_LEASE_SEC}, for the fastest takeover",))
    fence.install(testbed.cluster.lab, "Action=off")
    console.quote((f"/{fence.DEVICE.strip('/')}: a fence device that can power off each node",))
    init = ("synodctl", "init", "--name", "demo", "--address", "10.77.0.1")
    console.command(_succeed(testbed.run(first, init)))
    for node in others:
        token = _succeed(testbed.run(first, ("synodctl", "token"))).stdout.strip()
        join = _succeed(testbed.run(node, ("synodctl", "join", first, "--token", token)))
        console.command(join, shown=f"ssh {first} synodctl token | synodctl join {first}")
    text = "all nodes see each other online"
    console.step(text, testbed.cluster.wait(testbed.cluster.is_settled, text))


def fill_database(testbed: Testbed, console: Console) -> None:
    """Give PostgreSQL on the first node something to tell, and let the other nodes ask it."""
    node = NODES[0]
    sql = _succeed(testbed.run(node, psql(*(f"--command={command}" for command in _SQL))))
    console.command(sql, shown="psql: create the database 'shop' with a table 'item' of three rows")
    testbed.cluster.lab.write(node, DATABASE_CONF, LISTENING)
    _succeed(testbed.run(node, ("sh", "-c", f"echo '{_ACCESS}' >>/etc/postgresql/15/main/pg_hba.conf")))


def annotate(testbed: Testbed, console: Console) -> None:
    """Install the annotated units on all nodes and hand them to the cluster."""
    # Both by name: systemctl does not wait for what a stop takes along.
    stopped = [
        _succeed(done)
        for done in testbed.run_everywhere(("systemctl", "disable", "--now", "postgresql.service", DB))
    ]
    _show_slowest(console, stopped)
    for file in testbed.install_files():
        console.quote((f"/{file}",))
    # Every node would start web when it boots: the cluster sees to it that one does.
    enabled = testbed.run_everywhere(("systemctl", "enable", "--no-reload", WEB))
    _show_slowest(console, list(map(_succeed, enabled)))
    verified = console.command(_succeed(testbed.run(NODES[0], ("synodctl", "verify"))))
    console.quote(verified.stdout.splitlines())
    _show_slowest(console, list(map(_succeed, testbed.run_everywhere(("systemctl", "daemon-reload")))))
    console.step(
        "every node has reported its annotated units",
        testbed.cluster.wait(
            lambda: all(_is_reported(testbed, unit) for unit in UNITS), "every node has reported the units"
        ),
    )


def psql(*options: str) -> tuple[str, ...]:
    """Return the program that runs SQL as the database's superuser, up to the first error."""
    return ("runuser", "-u", "postgres", "--", "psql", "--quiet", "--set=ON_ERROR_STOP=1", *options)


def _is_reported(testbed: Testbed, unit: str) -> bool:
    """Return whether all nodes know that all nodes have the unit: whichever leads, it can place it."""
    return all(sorted(testbed.cluster.show(unit, node).get("reports", ())) == list(NODES) for node in NODES)


def _show_slowest(console: Console, done: list[Command]) -> None:
    longest = max(done, key=lambda command: command.seconds)
    console.command(longest, where="all nodes")


def _succeed(done: Command) -> Command:
    if done.status != 0:
        last = (done.stderr or done.stdout).strip().rpartition("\n")[2]
        raise SynodError(f"{done.node}: {done.text}: exit status {done.status}: {last}")
    return done
