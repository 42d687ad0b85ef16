# SPDX-License-Identifier: LGPL-2.1-or-later
"""Finds what a test has left in a lab: differences from the new cluster, and tracebacks in the journals."""

from collections.abc import Callable, Collection
from typing import Final

from harness.cluster import Cluster, at_once, clock
from harness.witness import journal
from synod.base.errors import SynodError
from synod.lab.process import wait_until
from synod.model.state import ClusterState

_CONVERGE_SEC: Final = 5.0
"""How long the agents get to notice the last steps of a test. If they need longer, that costs a boot."""
_CONFIGURED_FIELDS: Final = (
    "address",
    "voting_role",
    "is_drained",
    "attributes",
    "runtime_attributes",
    "cluster_attributes",
    "lease_usec",
    "preferred_parent",
)
"""The fields of a node that an administrator or a resource agent sets."""
_OBSERVED_FIELDS: Final = ("state", "has_watchdog", "fences", "is_avoided")

# Each line of the output is a fact. The daemons of Synod and systemd are left out of the units, because
# several start on demand.
_MACHINE: Final = """uname -n
ip -brief -4 address | sed 's/@if[0-9]*//'
ip route
ip rule
nft list tables
find /etc/synod /etc/systemd /run/synod/synod.conf.d /run/systemd/system /run/systemd/system-generators \\
    -type l -print -o -type f -exec cksum {} + 2>/dev/null
grep -E ' /(mnt|srv|run/synod|var/lib/synod)' /proc/1/mounts
systemctl list-units --plain --no-legend --type=service --state=running,activating,deactivating |
    cut -d' ' -f1 | grep -Ev '^(synod|systemd)-[a-z]*[.]service'
"""


def _of_nodes(state: ClusterState, fields: Collection[str]) -> set[str]:
    return {
        f"{name}: {field} {value}"
        for name, node in state.nodes.items()
        for field in fields
        if (value := getattr(node, field))
    }


def configuration(cluster: Cluster, varying: Collection[str] = ()) -> set[str]:
    """Describe members, roles, drains, attributes, properties and tickets, as all agents that answer do.

    ``varying`` names fields of a node to leave out.
    """

    def of_agent(node: str) -> set[str]:
        try:
            state = cluster.state(node)
        except SynodError:  # the node is off, or no member
            return set()
        return {
            f"paused {state.is_paused}",
            *(f"property {name}={value}" for name, value in state.properties.items()),
            *(f"ticket {name}" for name in state.tickets),
            *_of_nodes(state, set(_CONFIGURED_FIELDS) - set(varying)),
        }

    return set().union(*at_once(of_agent, cluster.lab.state.nodes))


def facts(cluster: Cluster) -> set[str]:
    """Describe the machines and their cluster in lines. Raises SynodError if a node does not answer.

    What only records the past is left out: the leader, epochs, tokens, the history and the journals.
    """
    lab = cluster.lab

    def of_machine(node: str) -> set[str]:
        lines = lab.exec(node, ("sh", "-c", _MACHINE), check=False).stdout.splitlines()
        status, data = cluster.ask(node, "status")
        lines += [f"status {status}", f"voters {sorted((data or {}).get('voters', ()))}"]
        lines += [f"sees {name} {state}" for name, state in cluster.states(node).items()]
        return {f"{node}: {' '.join(line.split())}" for line in lines}

    found = set().union(*at_once(of_machine, lab.state.nodes))
    state = cluster.state()
    found |= configuration(cluster) | _of_nodes(state, _OBSERVED_FIELDS) | {f"members {cluster.members}"}
    found |= {f"alarm {alarm['text']}" for alarm in cluster.status().get("alarms", ())}
    for name, row in state.rows.items():
        if row.reports or row.grants or row.desired == "started":
            found.add(f"unit {name} known to {sorted(row.reports)}, granted {len(row.grants)} times")
            found |= {f"unit {name} is started"} if row.desired == "started" else set()
    return found


def differences(describe: Callable[[Cluster], set[str]], cluster: Cluster, new: set[str]) -> list[str]:
    """Return how a description differs from ``new``: "+FACT" and "-FACT", or why it cannot be read."""
    found: list[str] = []

    def is_as_new() -> bool:
        now = describe(cluster)
        found[:] = sorted(f"{'+' if fact in now else '-'}{fact}" for fact in now ^ new)
        return not found

    try:
        wait_until(is_as_new, timeout=_CONVERGE_SEC, poll=0.2)
    except SynodError as error:
        return [str(error)]
    return found


class Journals:
    """The journals of all nodes of a lab, including those that are off."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._since = 0
        self._reported: set[str] = set()

    def check(self) -> None:
        """Fail if a unit of Synod has logged a traceback since the last call."""
        since, self._since = self._since, clock()
        found = "".join(at_once(lambda node: self._read(node, since), self._cluster.lab.state.nodes))
        assert not found, f"a traceback in the journal:\n{found}"

    def _read(self, node: str, since: int) -> str:
        """Return the messages of Synod's units from the first new traceback on."""
        options = "--all", "--output-fields=MESSAGE,_SYSTEMD_UNIT"
        lines = []
        for entry in journal.entries(self._cluster.read_journal(node, journal.reader, since, *options)):
            unit, text, cursor = entry.get("_SYSTEMD_UNIT", ""), str(entry.get("MESSAGE")), entry["__CURSOR"]
            if unit.startswith("synod") and cursor not in self._reported and (lines or "Traceback" in text):
                self._reported.add(cursor)
                lines.append(f"{node} {unit}: {text}\n")
        return "".join(lines)
