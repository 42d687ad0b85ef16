# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-import``: how much ``synodctl import cib`` translates, and where the units then run.

The input is a directory of CIBs, such as cts/scheduler/xml of Pacemaker's source. Each primitive counts once
for each file, also within a clone or a bundle. It is *complete* if it has a unit, the import reports nothing
as incomplete for that unit, and the linter finds no error in it. It is also *independent* if that holds for
all units that it needs. No resource is started, and settings that are reported as dropped do not count.
A promotable resource also needs a complete unit for its role, and an agent that has the action promote.

The main figure is for the OCF agents in PACKAGES, which are downloaded but not installed. Fence devices
become no units, and other classes name a program that the CIB does not identify; both are listed separately.

A CIB is *compared* if it has a unit, and none of its units or resources is incomplete. Its fence devices do
not matter. The written files and commands run in the simulator through a start, and the loss and the return
of each node. Debian's crm_simulate does the same with the CIB (harness/crm_simulate.py). Both assume that
actions and fencing succeed, that two nodes keep the quorum, and that agents report the same on all nodes.

- ``agree_percent``: the compared CIBs in which every unit has the same nodes in every situation.
- ``silent``: the differences, each of a unit in a situation, that the import has not reported.
- ``spurious``: those that only the import has reported.
- ``refused``: the CIBs that are left out because crm_simulate rejects them.

The import follows Pacemaker 3.0. With RELEASE=bookworm, the changes of the scheduler since 2.1.5 count as
silent or spurious.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import command, peers
from harness.crm_simulate import Cib, CrmSimulate, RefusedError, Subject
from harness.results import last_line, table
from synod.base.errors import SynodError, UsageError
from synod.cli.verbs.imports.check import check
from synod.config.finding import Severity
from synod.config.verify.linter import verify
from synod.importers.cib.forecast import reported_attributes, source_of
from synod.importers.cib.load import Loaded, load_file
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.translate.annotate import translate
from synod.importers.cib.translate.machine import Machine
from synod.importers.cib.translate.ocf import agent_name
from synod.importers.cib.translate.starts import NEEDS
from synod.importers.cib.translate.translation import Translation
from synod.planner.core.facts import Role
from synod.sim.predict.series import Phase, Situation

PACKAGES = ("resource-agents", "pacemaker-resource-agents", "resource-agents-paf", "drbd-utils")
UNITS = Path(__file__).parents[2] / "units"
GOAL_PERCENT = 95
SHIPPED = "OCF agents of Debian"
INDEPENDENT = "complete"
DEPENDENT = "complete, but needs an incomplete unit"


def shipped_agents() -> dict[str, bool]:
    """Return ocf:PROVIDER:TYPE -> whether it has roles, for PACKAGES. Raises SynodError without them."""
    with tempfile.TemporaryDirectory() as directory:
        argv = ("apt-get", "download", *PACKAGES)
        if subprocess.run(argv, cwd=directory, capture_output=True, check=False).returncode:
            raise SynodError(f"'{' '.join(argv)}' has failed; try: apt-get update")
        for file in list(Path(directory).iterdir()):
            subprocess.run(("dpkg", "--extract", file, directory), check=True)
        return {
            f"ocf:{path.parent.name}:{path.name}": path.is_file() and b'name="promote"' in path.read_bytes()
            for path in Path(directory).glob("usr/lib/ocf/resource.d/*/*")
        }


def outcomes(path: Path, machine: Machine, shipped: Mapping[str, bool]) -> Iterator[tuple[str, str]]:
    """Import a CIB, and yield the kind of agent and the outcome for each of its primitives."""
    loaded = load_file(path)
    result = translate(loaded, machine)
    invalid = dict.fromkeys(_invalid_units(result), "error of verify")
    configured = loaded.inventory.all.values()
    for each in configured:
        if each.top.facts.is_promotable and not shipped.get(agent_name(each), True):
            invalid |= dict.fromkeys(result.of(each.facts.name), "promotable, but its agent has no roles")
    resources = {one.facts.name: one for one in configured if not one.top.facts.is_orphan}
    for element in (one for one in loaded.configuration.walk() if one.tag == "primitive"):
        one = resources.get(element.id)
        if one is None:
            yield "other agents", "not read"
        elif one.facts.is_device:
            is_known = not isinstance(machine.fence_metadata(one.agent[2] or ""), str)
            kinds = [
                kind
                for kind, remarks in result.report().items()
                for remark in remarks
                if remark.what.split()[:3] == ["fence", "device", element.id]
            ]
            yield f"{'installed' if is_known else 'other'} fence agents", next(iter(kinds), INDEPENDENT)
        else:
            yield SHIPPED if agent_name(one) in shipped else "other agents", _outcome(one, result, invalid)


def _outcome(one: Configured, result: Translation, invalid: Mapping[str, str]) -> str:
    units = [*result.of(one.facts.name), *result.of(one.facts.name, Role.PROMOTED)]
    bad = {*invalid, *result.incomplete_units}
    if units and bad.isdisjoint(units):
        needed = [name for unit in units for name in result.reach(unit, *NEEDS)]
        return INDEPENDENT if bad.isdisjoint(needed) else DEPENDENT
    reasons = {
        "in a bundle": one.is_bundled,
        "remote node": one.facts.is_connection,
        **{invalid[unit]: True for unit in units if unit in invalid},
        "agent or parameters": any(each.what == f"resource {one.facts.name}" for each in result.incomplete),
        "globally unique clone": any(each.what == f"clone {one.top.facts.id}" for each in result.incomplete),
    }
    return next((reason for reason, applies in reasons.items() if applies), "mandatory constraint")


def _invalid_units(result: Translation) -> set[str]:
    """Install the files beside the shipped templates, and return the units that have an error."""
    with tempfile.TemporaryDirectory() as directory:
        vendor = Path(directory, "usr/lib/systemd/system")
        vendor.mkdir(parents=True)
        for template in "synod-address@.service", "synod-ocf@.service", "synod-ocf-promoted@.service":
            shutil.copy(UNITS / template, vendor)
        for name, text in result.files.items():
            Path(directory, name).parent.mkdir(parents=True, exist_ok=True)
            Path(directory, name).write_text(text, encoding="utf-8")
        return {found.unit for found in verify(Path(directory)) if found.severity is Severity.ERROR}


def count(cibs: Path) -> dict[str, float]:
    """Print the table for a directory of CIBs, and return the figures. Raises SynodError."""
    paths = sorted(cibs.glob("*.xml"))
    if not paths:
        raise UsageError(f"'{cibs}' has no *.xml; set CIBS= to Pacemaker's cts/scheduler/xml")
    shipped = shipped_agents()
    with tempfile.TemporaryDirectory() as empty:  # the units of this machine must not change the result
        machine = Machine(Path(empty))
        counts = Counter(outcome for path in paths for outcome in outcomes(path, machine, shipped))
    totals = Counter(kind for kind, _ in counts.elements())
    percent = {key: 100 * number / totals[key[0]] for key, number in counts.items()}
    rows = [(*key, counts[key], percent[key]) for key in sorted(counts, key=lambda k: (k[0], -counts[k]))]
    print(*table(("resources with", "outcome", "number:d", "%:.1f"), rows), sep="\n")
    independent, dependent = (percent.get((SHIPPED, outcome), 0) for outcome in (INDEPENDENT, DEPENDENT))
    return {
        "files": len(paths),
        "resources": totals[SHIPPED],
        "goal_percent": GOAL_PERCENT,
        "complete_percent": round(independent + dependent, 1),
        "independent_percent": round(independent, 1),
    }


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The differences in one CIB. Each is a situation and a unit."""

    found: dict[tuple[Situation, str], str]
    """By crm_simulate, with the nodes of both sides."""
    reported: set[tuple[Situation, str]]
    """By the import. If it reports that its simulation has failed, that covers the missing situations."""


def judge(path: Path, machine: Machine, crm_simulate: CrmSimulate) -> Verdict | None:
    """Compare a CIB, or return None if it is not translated completely. Raises RefusedError."""
    loaded = load_file(path)
    result = translate(loaded, machine)
    if not result.units or any(not one.what.startswith("fence device ") for one in result.incomplete):
        return None
    source = source_of(loaded, result)
    checked = check(result, source)
    scenes = {one.situation: one.placement for one in checked.scenes}
    reported = {(one.situation, one.unit) for one in checked.differences}
    hosts = {node: host for host, node in result.nodes.items()}
    resources = {unit: _resource_of(unit, loaded, result) for unit in result.units}
    found = {}

    def compare(situation: Situation, before: Cib, lost: str = "") -> Cib:
        placement = scenes.get(situation, {})
        ours = {resources[unit]: {hosts[node] for node in nodes} for unit, nodes in placement.items()}
        after, theirs = crm_simulate.settle(before.without(lost), ours)
        for unit, resource in resources.items():
            if ours.get(resource) != theirs.get(resource, set()):
                sides = (" ".join(sorted(side.get(resource, ()))) or "-" for side in (ours, theirs))
                found[situation, unit] = "Synod {}, Pacemaker {}".format(*sides)
                reported.update([(situation, unit)] if situation not in scenes else ())
        return after

    attributes = dict(reported_attributes(loaded))
    idle = crm_simulate.read(path).healthy(attributes, result.shared_tickets, loaded.options.seconds)
    started = compare(Situation(Phase.START), idle)
    for node in source.nodes:
        compare(Situation(Phase.RETURN, node), compare(Situation(Phase.LOSS, node), started, hosts[node]))
    return Verdict(found=found, reported=reported)


def _resource_of(unit: str, loaded: Loaded, result: Translation) -> Subject:
    """Return the primitive, instance of a globally unique clone or bundle that a unit stands for."""
    base = result.bases.get(unit, unit)
    name = result.origins[base].id
    numbered = (
        one.facts.id
        for one in loaded.inventory.all.values()
        if one.facts.name == name and one.facts.is_unique
    )
    return Subject(next((one for one in numbered if result.of(one) == [base]), name), unit != base)


def agreement(paths: Sequence[Path], crm_simulate: CrmSimulate, log: Path) -> dict[str, float]:
    """Print the CIBs that differ, write each difference to ``log``, and return the figures."""
    verdicts, refused = {}, []
    with tempfile.TemporaryDirectory() as empty:
        machine = Machine(Path(empty))
        for path in paths:
            try:
                if verdict := judge(path, machine, crm_simulate):
                    verdicts[path.stem] = verdict
            except RefusedError as error:
                refused.append(f"{path.stem}: {error}")
    if not verdicts:
        raise SynodError("no CIB is translated completely and accepted by crm_simulate")
    rows, lines = [], list(refused)
    for name, one in verdicts.items():
        silent, spurious = one.found.keys() - one.reported, one.reported - one.found.keys()
        rows += [(name, len(one.found), len(silent), len(spurious))] if one.found or spurious else []
        for (situation, unit), text in one.found.items():
            mark = ", SILENT" if (situation, unit) in silent else ""
            lines.append(f"{name}: {unit} after {situation}: {text}{mark}")
        lines += sorted(f"{name}: {unit} after {situation}: spurious" for situation, unit in spurious)
    log.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    print("", *table(("CIB", "differences:d", "silent:d", "spurious:d"), rows), f"Details: {log}", sep="\n")
    return {
        "compared": len(verdicts),
        "agree_percent": round(100 * sum(not one.found for one in verdicts.values()) / len(verdicts), 1),
        "silent": sum(row[2] for row in rows),
        "spurious": sum(row[3] for row in rows),
        "refused": len(refused),
    }


def measure(options: argparse.Namespace) -> int:
    """Print the tables and the last line."""
    figures = count(options.cibs)
    with tempfile.TemporaryDirectory() as directory:
        paths, log = sorted(options.cibs.glob("*.xml")), options.output / "import-differences.txt"
        figures |= agreement(paths, CrmSimulate.of_release(options.release, Path(directory)), log)
    print(last_line("import", figures))
    return 0


def main() -> int:
    """Run the measurement."""
    parser = command.make_parser("bench-import", "How much of a CIB is imported, and how well.", "bench")
    parser.add_argument("cibs", type=Path, help="a directory of CIBs")
    peers.add_option(parser)
    return command.run(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
