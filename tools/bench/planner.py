# SPDX-License-Identifier: LGPL-2.1-or-later
"""Measures what a plan costs, against Pacemaker's scheduler (``make bench-planner``).

Both plan the same generated clusters: chains of ten resources, each after the one before it and on its node.
``cold`` starts everything, ``steady`` finds nothing to do, ``lost`` has lost the first node. Pacemaker is
Debian's crm_simulate, whose scheduler reads the whole state as XML each time; ours plans from the facts that
it is given. So the table also has what crm_simulate takes to read the file, and what ``synodctl import cib
--plan`` takes for the same file, which it has to read as well. ``different`` counts the resources that the
two start in different places, -1 when crm_simulate was given up. Then the curve: what the loss of a node
takes when only that is looked at again which ran there, and when everything is. In the end what the leading
agent spends on annotated units, which it plans after every entry of the log that touches them.
"""

import argparse
import json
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

from synod.base.ids import Epoch, NodeName, UnitName
from synod.importers.cib.load import load
from synod.importers.cib.parse.document import parse
from synod.model.commands import Desired, NodeState
from synod.model.rows import Grant, NodeRow, Row
from synod.model.spec import UnitSpec
from synod.model.state import ClusterState
from synod.planner.core.facts import Cluster
from synod.planner.pacemaker.components import Parts
from synod.planner.pacemaker.outcome import Plan
from synod.planner.pacemaker.schedule import plan
from synod.planner.units.plan import plan as engine_plan

SIZES = ((16, 500), (32, 2000), (64, 5000))
STATES = ("cold", "steady", "lost")
CHAIN = 10
ROUNDS = 3
CURVE = (32, 2000)
"""Nodes and resources of the clusters for the curve."""
SHARES = (1, 2, 4, 8, 16, 32)
"""How many chains the lost node ran."""
AGENTS = ((3, 1000, 1), (3, 1000, 10), (32, 2000, 10))
"""Nodes, units and the length of their chains for the agent's plans."""
LIMIT_SECONDS = 60
"""Of processor time, after which crm_simulate is given up; what it took until then counts."""
READ_MAX = 2000
"""Up to how many resources it is measured what reading the file costs."""
COLUMNS = {
    "ours_s": ("  ours s", 3), "ours_mib": ("  MiB", 0), "crm_s": ("   crm s", 2), "crm_mib": ("  MiB", 0),
    "ratio": ("ratio", 1), "different": ("different", 0), "crm_reads_s": ("crm reads s", 2),
    "command_s": ("our command s", 2), "command_mib": ("  MiB", 0),
}  # fmt: skip
"""Figure -> its title and digits."""

_DIGEST = "f2317cad3d54cec5d7d7aa7d0bf35cf8"
"""Of no parameters: what the resources were started with."""
_WORD = 'class="ocf" provider="pacemaker" type="Dummy"'


def document(nodes: int, count: int, state: str, *, is_whole: bool = True, chains: int = 0) -> str:
    """Write a cluster as a CIB; the whole one also says of each resource on which nodes it does not run.

    With ``chains`` the first node runs so many, otherwise all nodes run as many.
    """
    home = [_home(number // CHAIN, nodes, chains) for number in range(count)]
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
            for number in range(count) if number % CHAIN
        ),
        '</constraints><rsc_defaults><meta_attributes id="d">',
        '<nvpair id="d-s" name="resource-stickiness" value="100"/></meta_attributes></rsc_defaults>',
        "</configuration><status>",
    ]  # fmt: skip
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


def facts(nodes: int, count: int, state: str, chains: int = 0) -> Cluster:
    """Return what the planner is told of the same cluster."""
    cluster = load(parse(document(nodes, count, state, is_whole=False, chains=chains).encode())).cluster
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
    return {deed.resource: deed.node for deed in found.actions if deed.task == "start"}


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


def theirs(path: Path) -> tuple[float, float, dict[str, str] | None]:
    """Return the same of crm_simulate; no placement when it was given up."""
    limit = ("prlimit", f"--cpu={LIMIT_SECONDS}")
    seconds, peak, text = run(*limit, "crm_simulate", "-R", "-x", path, "--output-as=xml")
    if not text.rstrip().endswith("</pacemaker-result>"):
        return seconds, peak, None
    root = ElementTree.fromstring(text)
    if root.find("status[@code='0']") is None:
        raise SystemExit(f"crm_simulate refuses the cluster: {text[-300:]}")
    return seconds, peak, {
        action.get("resource", ""): action.get("dest") or action.get("node", "")
        for action in root.iter("rsc_action") if action.get("action") in ("start", "move", "restart")
    }  # fmt: skip


def compare(size: tuple[int, int], state: str, directory: Path) -> dict[str, float]:
    """Plan one cluster with both."""
    path = directory / "cib.xml"
    path.write_text(document(*size, state))
    with ProcessPoolExecutor(max_workers=1, mp_context=get_context("spawn")) as other:
        our_seconds, our_peak, our_starts = other.submit(ours, size, state).result()
    their_seconds, their_peak, their_starts = theirs(path)
    moved = set(our_starts.items()) ^ set((their_starts or {}).items())
    row = {
        "ours_s": our_seconds, "ours_mib": our_peak, "crm_s": their_seconds, "crm_mib": their_peak,
        "ratio": their_seconds / our_seconds, "different": -1 if their_starts is None else len(moved),
    }  # fmt: skip
    if size[1] <= READ_MAX:
        command = (sys.executable, "-m", "synod", "import", "cib", path, "--plan", "--json=short")
        row["crm_reads_s"] = run("crm_simulate", "-x", path)[0]
        row["command_s"], row["command_mib"], _ = run(*command)
    return row


def curve() -> Iterator[tuple[int, float, float]]:
    """Yield how many resources a lost node ran, and the time to replan them, and to replan everything."""
    for chains in SHARES:
        cluster = facts(*CURVE, "lost", chains)
        parts = Parts(cluster)
        yield chains * CHAIN, clock(partial(parts.lose, ["node00"])), clock(partial(plan, cluster))


def agent(nodes: int, count: int, chain: int) -> dict[str, float]:
    """Return the ms that an agent's plans take: one unit looked at, a node lost, and all units to place."""
    state = ClusterState(cluster="c", cluster_id="i", revision=1)
    names = [NodeName(f"node{number:02}") for number in range(nodes)]
    units = [UnitName(f"u{number:04}.service") for number in range(count)]
    for name in names:
        state.nodes[name] = NodeRow(
            name=name, address=name, port=1, fingerprint="f", state=NodeState.ONLINE, boot="1"
        )
    for number, unit in enumerate(units):
        spec = UnitSpec(unit=unit, colocate_with=(units[number - 1],) if number % chain else ())
        reports = dict.fromkeys(names, state.specs.add(spec))
        state.rows[unit] = Row(unit=unit, spec=spec, reports=reports, desired=Desired.STARTED)
        state.edges.replace(None, spec)
    found = {"all": clock(partial(engine_plan, state, units)) * 1e3}
    for number, unit in enumerate(units):
        node = names[number // chain % nodes]
        state.rows[unit].grants[0] = Grant(instance=0, node=node, epoch=Epoch(number + 1))
        state.rows[unit].homes[0] = node
    found["nothing"] = clock(partial(engine_plan, state, units[:1])) * 1e3
    state.nodes[names[0]].state = NodeState.LOST
    for row in state.rows.values():
        if row.grant_on(names[0]) is not None:
            row.grants.clear()
    return found | {"lost": clock(partial(engine_plan, state, units)) * 1e3}


def clock(call: Callable[[], object]) -> float:
    """Return the least processor time of some calls."""
    times = []
    for _ in range(ROUNDS):
        begin = time.process_time()
        call()
        times.append(time.process_time() - begin)
    return min(times)


def draw(points: Sequence[tuple[int, float, float]]) -> str:
    """Draw the curve as SVG."""
    width, height, left, bottom = 640, 320, 60, 40
    most, slowest = max(point[0] for point in points), max(max(point[1:]) for point in points)
    lines = []
    for column, colour, title in ((1, "#1a7f37", "what ran there"), (2, "#8c959f", "everything")):
        places = [
            (left + 560 * point[0] / most, 20 + (height - bottom - 20) * (1 - point[column] / slowest))
            for point in points
        ]
        text = " ".join(f"{x:.1f},{y:.1f}" for x, y in places)
        lines += [
            f'<polyline points="{text}" fill="none" stroke="{colour}" stroke-width="2"/>',
            f'<text x="{places[-1][0]:.0f}" y="{places[-1][1] - 6:.0f}" text-anchor="end">{title}</text>',
        ]
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" '
        'font-size="12"><rect width="100%" height="100%" fill="white"/>',
        *lines,
        f'<text x="{left}" y="{height - 8}">resources on the lost node, 0 to {most}</text>',
        f'<text x="4" y="14">ms of CPU, up to {slowest * 1e3:.0f}</text></svg>\n',
    ])  # fmt: skip


def main() -> None:
    """Print a table for people and, as the last line, one JSON object for comparison."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--resources", type=int, default=SIZES[-1][1], help="leave out larger clusters")
    parser.add_argument("--output", type=Path, default=Path("build/bench"), help="where the chart goes")
    options = parser.parse_args()
    ratios: dict[str, float] = {}
    figures: dict[str, float] = {}
    print(f"{'cluster':>14}", *(f"{title:>{len(title)}}" for title, _ in COLUMNS.values()))
    with tempfile.TemporaryDirectory(prefix="synod-bench-", dir="/var/tmp") as directory:
        for size in [size for size in SIZES if size[1] <= options.resources]:
            for state in STATES:
                name, row = f"{state}_{size[0]}x{size[1]}", compare(size, state, Path(directory))
                cells = [
                    f"{row[key]:>{len(title)}.{digits}f}" if key in row else " " * len(title)
                    for key, (title, digits) in COLUMNS.items()
                ]
                print(f"{name:>14}", *cells, flush=True)
                ratios[name] = round(row.pop("ratio"), 1)
                figures |= {f"{name}_{key}": round(value, 3) for key, value in row.items()}
    points = list(curve())
    print("\nresources on the lost node, ms for what belongs to them, ms for everything")
    for count, part, whole in points:
        print(f"{count:>14} {part * 1e3:8.1f} {whole * 1e3:8.1f}")
        figures[f"replan_{count}_ms"] = round(part * 1e3, 2)
    print("\nunits on nodes, in chains of: ms for one unit, for a lost node, for all")
    for cluster in AGENTS:
        spent = agent(*cluster)
        print(f"{cluster[1]:>5} on {cluster[0]:>2}, {cluster[2]:>2}:", *(
            f"{spent[key]:8.1f}" for key in ("nothing", "lost", "all")
        ))  # fmt: skip
        name = "x".join(map(str, cluster))
        figures |= {f"agent_{key}_{name}_ms": round(value, 2) for key, value in spent.items()}
    options.output.mkdir(parents=True, exist_ok=True)
    (options.output / "planner.svg").write_text(draw(points))
    print(json.dumps({"bench": "planner", "ratios": ratios, "figures": figures}))


if __name__ == "__main__":
    main()
