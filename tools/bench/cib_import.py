# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-import``: how many resources ``synodctl import cib`` translates without a hand-written line.

The input is a directory of CIBs, such as cts/scheduler/xml of Pacemaker's source. Each primitive counts once
for each file, also within a clone or a bundle. It is *complete* if it has a unit, the import reports nothing
as incomplete for that unit, and the linter finds no error in it. It is also *independent* if that holds for
all units that it needs. No resource is started, and settings that are reported as dropped do not count.
A promotable resource also needs a complete unit for its role, and an agent that has the action promote.

The main figure is for the OCF agents in PACKAGES, which are downloaded but not installed. Fence devices
become no units, and other classes name a program that the CIB does not identify; both are listed separately.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path

from harness import command
from harness.results import last_line, table
from synod.base.errors import SynodError, UsageError
from synod.config.finding import Severity
from synod.config.verify.linter import verify
from synod.importers.cib.load import load_file
from synod.importers.cib.parse.resources import Configured
from synod.importers.cib.translate.annotate import translate
from synod.importers.cib.translate.machine import Machine
from synod.importers.cib.translate.ocf import agent_name
from synod.importers.cib.translate.starts import NEEDS
from synod.importers.cib.translate.translation import Translation
from synod.planner.core.facts import Role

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


def measure(options: argparse.Namespace) -> int:
    """Print the table and the last line."""
    print(last_line("import", count(options.cibs)))
    return 0


def main() -> int:
    """Run the measurement."""
    parser = command.make_parser("bench-import", "How much of a CIB is imported.", "bench")
    parser.add_argument("cibs", type=Path, help="a directory of CIBs")
    return command.run(parser, measure)


if __name__ == "__main__":
    sys.exit(main())
