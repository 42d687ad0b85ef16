# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-planner``: the processor time of a plan, for both front ends of the planner.

The first table times the Pacemaker front end, which only ``synodctl import cib`` runs, against Debian's
crm_simulate. Both plan the same generated clusters: chains of ten resources, each ordered after and
colocated with the one before. ``cold`` starts everything, ``steady`` has nothing to do, ``lost`` has lost
the first node. crm_simulate parses XML every time, so the table also has its time for parsing alone, and the
time of ``synodctl import cib --plan`` for the same file. ``different`` counts the resources that the two
start on different nodes; it is -1 if crm_simulate exceeded its time limit.

The other tables time the planner that the leader runs (planner/units): after an entry that touches one unit,
after the loss of a node, and with all units to place. The chart shows how a node's loss grows with the units
that it ran.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from xml.etree import ElementTree

from harness import command, peers
from harness.crm_simulate import CrmSimulate
from harness.results import last_line, table
from synod.base.ids import Epoch, NodeName, UnitName
from synod.base.node_map import NodeMap
from synod.importers.cib.load import load
from synod.importers.cib.parse.document import parse
from synod.importers.cib.scheduler.outcome import Plan
from synod.importers.cib.scheduler.schedule import plan
from synod.model.commands import Desired, NodeState
from synod.model.rows import Grant, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.core.facts import Cluster
from synod.planner.units.plan import concerned
from synod.planner.units.plan import plan as leader_plan

SIZES = ((16, 500), (32, 2000), (64, 5000))
STATES = ("cold", "steady", "lost")
CHAIN = 10
ROUNDS = 3
CURVE = (32, 2000, CHAIN)
"""Nodes, units and chain length of the cluster in the chart."""
SHARES = (1, 2, 4, 8, 16, 32)
"""How many chains the lost node ran."""
AGENTS = ((3, 1000, 1), (3, 1000, 10), (32, 2000, 10))
"""Nodes, units and chain length of the clusters that the leader plans."""
LIMIT_SECONDS = 60
"""Of processor time, after which crm_simulate is given up; what it took until then counts."""
READ_MAX = 2000
"""Up to how many resources it is measured what reading the file costs."""
COLUMNS = {
    "ours_s": "ours s:.3f",
    "ours_mib": "MiB:.0f",
    "crm_s": "crm s:.2f",
    "crm_mib": "MiB:.0f",
    "ratio": "ratio:.1f",
    "different": "different:d",
    "crm_reads_s": "crm reads s:.2f",
    "command_s": "our command s:.2f",
    "command_mib": "MiB:.0f",
}
"""Figure -> its column in the first table."""

_DIGEST = "f2317cad3d54cec5d7d7aa7d0bf35cf8"
"""Of no parameters: what the resources were started with."""
_WORD = 'class="ocf" provider="pacemaker" type="Dummy"'


def document(nodes: int, count: int, state: str, *, is_whole: bool = True) -> str:
    """Write a cluster as a CIB; the whole one also says of each resource on which nodes it does not run."""
    home = [number // CHAIN % nodes for number in range(count)]
    lines = [
        '<cib admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" validate-with="pacemaker-3.0">',
        '<configuration><crm_config><cluster_property_set id="o">',
        '<nvpair id="o-f" name="stonith-enabled" value="true"/>',
        "</cluster_property_set></crm_config><nodes>",
        *(f'<node id="{node + 1}" uname="node{node:02}"/>' for node in range(nodes)),
        '</nodes><resources><primitive id="fence" class="stonith" type="fence_xvm"/>',
        *(f'<primitive id="r{number:04}" {_WORD}/>' for number in range(count)),
        "</resources><constraints>",
        *(
            f'<rsc_order id="o{number}" first="r{number - 1:04}" then="r{number:04}"/>'
            f'<rsc_colocation id="c{number}" rsc="r{number:04}" with-rsc="r{number - 1:04}" '
            'score="INFINITY"/>'
            for number in range(count)
            if number % CHAIN
        ),
        '</constraints><rsc_defaults><meta_attributes id="d">',
        '<nvpair id="d-s" name="resource-stickiness" value="100"/></meta_attributes></rsc_defaults>',
        "</configuration><status>",
    ]
    for node in range(nodes):
        is_up = state != "lost" or node > 0
        lines.append(
            f'<node_state id="{node + 1}" uname="node{node:02}" in_ccm="{is_up}" expected="member" '
            f'crmd="{"online" if is_up else "offline"}" join="{"member" if is_up else "down"}">'
            f'<lrm id="{node + 1}"><lrm_resources>'
        )
        if state != "cold":
            lines += _history(node, home, is_whole=is_whole)
        lines.append("</lrm_resources></lrm></node_state>")
    return "\n".join([*lines, "</status></cib>"])


def _home(chain: int, nodes: int, chains: int) -> int:
    if not chains:
        return chain % nodes
    return 0 if chain < chains else 1 + chain % (nodes - 1)


def _history(node: int, home: Sequence[int], *, is_whole: bool) -> Iterator[str]:
    if node == 1:
        yield _record("fence", 'class="stonith" type="fence_xvm"', "start", 0, 1)
    for number, place in enumerate(home):
        if place == node:
            yield _record(f"r{number:04}", _WORD, "start", 0, number + 2)
        elif is_whole:
            yield _record(f"r{number:04}", _WORD, "monitor", 7, number + 2)


def _record(name: str, agent: str, task: str, code: int, call: int) -> str:
    key = f"{call}:1:{code}:00000000-0000-0000-0000-000000000000"
    return (
        f'<lrm_resource id="{name}" {agent}><lrm_rsc_op id="{name}_last_0" operation_key="{name}_{task}_0" '
        f'operation="{task}" crm_feature_set="3.16.2" transition-key="{key}" '
        f'transition-magic="0:{code};{key}" call-id="{call}" rc-code="{code}" op-status="0" interval="0" '
        f'op-digest="{_DIGEST}"/></lrm_resource>'
    )


def facts(nodes: int, count: int, state: str) -> Cluster:
    """Return what the planner is told of the same cluster."""
    cluster = load(parse(document(nodes, count, state, is_whole=False).encode())).cluster
    known = dict.fromkeys(node.name for node in cluster.nodes)
    for one in cluster.resources:
        one.known = known if state != "cold" else {}
    return cluster


def ours(size: tuple[int, int], state: str) -> tuple[float, float, dict[str, str]]:
    """Return seconds, MiB and what starts where; to be called in a process of its own."""
    cluster = facts(*size, state)
    seconds = clock(partial(plan, cluster))
    status = Path("/proc/self/status").read_text()  # rusage would count the parent's memory as well
    peak = int(status.partition("VmHWM:")[2].split()[0]) / 1024
    return seconds, peak, starts(plan(cluster))


def starts(found: Plan) -> dict[str, str]:
    """Return which resources start where."""
    return {one.resource: one.node for one in found.actions if one.task == "start"}


def run(*argv: str | Path) -> tuple[float, float, str]:
    """Run a program; return its seconds of processor time, its MiB and what it says."""
    with tempfile.TemporaryFile("w+") as output:
        process = subprocess.Popen(
            [os.fspath(part) for part in argv], stdout=output, stderr=subprocess.DEVNULL
        )
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        output.seek(0)
        return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024, output.read()


def theirs(peer: CrmSimulate, path: Path) -> tuple[float, float, dict[str, str] | None]:
    """Return the same of crm_simulate; no placement when it was given up."""
    limit = ("prlimit", f"--cpu={LIMIT_SECONDS}")
    seconds, peak, text = run(*limit, *peer.command, "-R", "-x", path, "--output-as=xml")
    if not text.rstrip().endswith("</pacemaker-result>"):
        return seconds, peak, None
    root = ElementTree.fromstring(text)
    if root.find("status[@code='0']") is None:
        raise SystemExit(f"crm_simulate refuses the cluster: {text[-300:]}")
    return (
        seconds,
        peak,
        {
            action.get("resource", ""): action.get("dest") or action.get("node", "")
            for action in root.iter("rsc_action")
            if action.get("action") in ("start", "move", "restart")
        },
    )


def compare(size: tuple[int, int], state: str, peer: CrmSimulate) -> dict[str, float]:
    """Plan one cluster with both."""
    path = peer.directory / "cib.xml"
    path.write_text(document(*size, state))
    with ProcessPoolExecutor(max_workers=1, mp_context=get_context("spawn")) as other:
        our_seconds, our_peak, our_starts = other.submit(ours, size, state).result()
    their_seconds, their_peak, their_starts = theirs(peer, path)
    moved = set(our_starts.items()) ^ set((their_starts or {}).items())
    row = {
        "ours_s": our_seconds,
        "ours_mib": our_peak,
        "crm_s": their_seconds,
        "crm_mib": their_peak,
        "ratio": their_seconds / our_seconds,
        "different": -1 if their_starts is None else len(moved),
    }
    if size[1] <= READ_MAX:
        argv = (sys.executable, "-m", "synod", "import", "cib", path, "--plan", "--json=short")
        row["crm_reads_s"] = run(*peer.command, "-x", path)[0]
        row["command_s"], row["command_mib"], _ = run(*argv)
    return row


def agent(nodes: int, count: int, chain: int, share: int = 0) -> dict[str, float]:
    """Return the leader's ms for placing ``all`` units, for ``nothing`` to do, and for a ``lost`` node.

    The lost node ran ``share`` chains; by default as many as the others.
    """
    state = ClusterState(cluster="c", cluster_id="i", revision=1)
    names = [NodeName(f"node{number:02}") for number in range(nodes)]
    units = [UnitName(f"u{number:04}.service") for number in range(count)]
    for name in names:
        state.nodes[name] = NodeRow(
            name=name, address=name, port=1, fingerprint="f", state=NodeState.ONLINE, boot="1"
        )
    for number, unit in enumerate(units):
        spec = UnitSpec(unit=unit, colocate_with=(units[number - 1],) if number % chain else ())
        reports = NodeMap(dict.fromkeys(names, state.specs.add(spec)))
        state.rows[unit] = Row(unit=unit, spec=spec, reports=reports, desired=Desired.STARTED)
        state.edges.replace(None, spec)
    found = {"all": clock(partial(_plan_as_leader, state, units)) * 1e3}
    for number, unit in enumerate(units):
        node = names[_home(number // chain, nodes, share)]
        state.rows[unit].grants[0] = Grant(instance=0, node=node, epoch=Epoch(number + 1))
        state.rows[unit].homes[0] = node
    found["nothing"] = clock(partial(_plan_as_leader, state, units[:1])) * 1e3
    state.nodes[names[0]].state = NodeState.LOST
    for row in state.rows.values():
        if row.grant_on(names[0]) is not None:
            row.grants.clear()
    return found | {"lost": clock(partial(_plan_as_leader, state, units)) * 1e3}


def _plan_as_leader(state: ClusterState, touched: Sequence[UnitName]) -> None:
    """Make the call of engine/cluster/planning.py; a change of a node touches all units."""
    leader_plan(state, concerned(state, touched))


def clock(call: Callable[[], object]) -> float:
    """Return the least processor time of some calls."""
    times = []
    for _ in range(ROUNDS):
        begin = time.process_time()
        call()
        times.append(time.process_time() - begin)
    return min(times)


def measure_leader(output: Path) -> dict[str, float]:
    """Print the leader's tables and draw the chart; return the figures."""
    # Imported late: matplotlib would add to the peak memory of the processes that compare() starts.
    from harness import chart

    figures, rows = {}, []
    for cluster in AGENTS:
        spent = agent(*cluster)
        rows.append((*cluster, spent["nothing"], spent["lost"], spent["all"]))
        name = "x".join(map(str, cluster))
        figures |= {f"agent_{key}_{name}_ms": round(value, 2) for key, value in spent.items()}
    print("\nThe planner that the leader runs, in ms:")
    print(
        *table(("nodes:d", "units:d", "chain:d", "one unit:.1f", "lost node:.1f", "all:.1f"), rows), sep="\n"
    )
    curve = {share * CHAIN: agent(*CURVE, share)["lost"] for share in SHARES}
    print("", *table(("units on the lost node:d", "ms:.1f"), curve.items()), sep="\n")
    title = f"The leader's plan after the loss of a node: {CURVE[1]} units on {CURVE[0]} nodes"
    axes = ("units on the lost node", "ms of processor time")
    print(f"chart: {chart.save(chart.curve(title, axes, curve), output / 'planner.svg')}", flush=True)
    return figures | {f"replan_{count}_ms": round(value, 2) for count, value in curve.items()}


def measure(options: argparse.Namespace) -> int:
    """Print the tables and the last line."""
    figures, ratios, rows = {}, {}, []
    print("The front end of 'synodctl import cib', which no leader runs, against crm_simulate:")
    with tempfile.TemporaryDirectory(prefix="synod-bench-", dir="/var/tmp") as directory:
        peer = CrmSimulate.of_release(options.release, Path(directory))
        for size in [size for size in SIZES if size[1] <= options.resources]:
            for state in STATES:
                name = f"{state}_{size[0]}x{size[1]}"
                print(f"{name} ...", flush=True)
                row = compare(size, state, peer)
                rows.append((name, *map(row.get, COLUMNS)))
                ratios[name] = round(row.pop("ratio"), 1)
                figures |= {f"{name}_{key}": round(value, 3) for key, value in row.items()}
    print(*table(("cluster", *COLUMNS.values()), rows), sep="\n")
    figures |= measure_leader(options.output)
    print(last_line("planner", figures, ratios))
    return 0


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser("bench-planner", "What a plan costs.", "bench")
    parser.add_argument("--resources", type=int, default=SIZES[-1][1], help="leave out larger clusters")
    peers.add_option(parser)
    return command.run(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
