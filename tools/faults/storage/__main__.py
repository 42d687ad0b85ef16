# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-storage``: injects faults into the recipes of synod-storage(7), on nodes with own kernels.

Without a selection it plays PLAN. Otherwise it plays rounds, each of which has each selected kind of fault
once for each selected recipe. In every other trial of the plan, and in every other round, a process in a
private mount namespace uses the file system. The exit status is 1 if any trial has a problem
(verdict.py); its journals are saved in the output directory. Prints a table and, last, one JSON object.
"""

import argparse
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from itertools import chain, count, cycle, islice
from pathlib import Path
from typing import Final, NamedTuple

from faults.storage import gfs2
from faults.storage.kinds import KINDS, Kind
from faults.storage.mutations import MUTATIONS, Mutation
from faults.storage.recipes import RECIPES, Recipe
from faults.storage.testbed import Testbed, installed
from faults.storage.trial import play
from faults.storage.verdict import Trial, figures
from harness import command
from harness.cluster import Cluster, clock
from harness.results import last_line, table
from harness.witness import journal
from synod.base.errors import SynodError, UsageError

_PAUSES: Final = "paused,paused-clock,paused-failing-device"
PLAN: Final = {
    "iscsi-lvm+reserved": f"move,power,partition,both-networks,{_PAUSES},paused,paused-clock,whole-network",
    "iscsi-lvm+multipath": f"move,power,vanished-disk,storage-network,both-networks,{_PAUSES},whole-network",
    "iscsi-lvm+unreserved": f"power,{_PAUSES}",
    "local-disk": "power,reboot,paused-clock,whole-network",
    "postgresql-pair": "move,power,link,link-then-power,paused,paused-clock",
    "postgresql-ocf": "move,power,link,paused-clock",
    "redis-drbd": f"move,power,storage-network,vanished-disk,{_PAUSES}",
    "mariadb-drbd": f"move,power,link-then-power,{_PAUSES}",
    "iscsi-lvm": "move,power,partition,vanished-disk,reboot,power-all",
    "nfs": "move,power,partition,both-networks,hung-disk",
}
"""The kinds that each recipe gets by default. A whole round would take twice as long."""
_ROUNDS: Final = 2
_COLUMNS: Final = ("recipe", "fault", "namespace", "pause/s:.1f", "writes:d", "lost:d", "outcome")


class Step(NamedTuple):
    """A trial that is to be played."""

    recipe: Recipe
    kind: Kind
    has_namespace: bool


def main() -> int:
    """Play the trials that the command line selects."""
    parser = command.make_parser("faults-storage", "Faults of disks and their nodes.", "faults-storage")
    parser.add_argument("--deb", type=Path, help="package of Synod (default: the newest in build/)")
    parser.add_argument(
        "--trials", type=command.positive, help=f"default: the plan, or {_ROUNDS} rounds of a selection"
    )
    parser.add_argument("--recipes", default="", help="only these, by name and separated by commas")
    parser.add_argument("--kinds", default="", help="only these, by name and separated by commas")
    parser.add_argument("--without", default="", help="take this protection out of Synod; see mutations.py")
    return command.run(parser, _record)


def planned() -> list[Step]:
    """Return the trials of PLAN."""
    return [
        Step(recipe, kind, number % 2 == 0)
        for recipe in command.select(RECIPES, ",".join(PLAN), "recipe")
        for number, kind in enumerate(command.select(KINDS, PLAN[recipe.name], "kind"), 1)
    ]


def schedule(recipes: Sequence[Recipe], kinds: Sequence[Kind], trials: int | None) -> list[Step]:
    """Return the first ``trials`` of endless rounds, sorted by recipe, because each needs its own lab."""
    pairs = [(recipe, kind) for kind in kinds for recipe in recipes if kind.applies_to(recipe)]
    if not pairs:
        raise UsageError("none of these recipes can have these faults; try without RECIPES=")
    steps = (Step(*pair, number % 2 == 0) for number in count() for pair in pairs)
    return sorted(islice(steps, trials or _ROUNDS * len(pairs)), key=lambda step: recipes.index(step.recipe))


def _record(options: argparse.Namespace) -> int:
    recipes, kinds, trials, mutation = options.recipes, options.kinds, options.trials, None
    if options.without:
        mutation, *others = command.select(MUTATIONS, options.without, "mutation")
        if others:
            raise UsageError("WITHOUT= takes a single name")
        recipes, kinds, trials = recipes or mutation.recipes, kinds or mutation.kinds, trials or 1
    steps, faults = _select(recipes, kinds, trials)
    played, total = [], len(steps) + len(faults)
    for trial in chain(_play_all(steps, mutation, options), _play_gfs2(faults, options)):
        played.append(trial)
        pause = "" if trial.pause_sec is None else f", pause {trial.pause_sec:.1f} s"
        name = f"{len(played)}/{total} {trial.recipe} {trial.kind} ({trial.duration_sec:.0f} s)"
        print(f"{name}: {_outcome(trial)}{pause}", flush=True)
    print("", *table(_COLUMNS, map(_row, played)), sep="\n")
    print(last_line("faults-storage", figures(played), {}), flush=True)
    return 1 if any(trial.problems for trial in played) else 0


def _select(recipes: str, kinds: str, trials: int | None) -> tuple[list[Step], list[gfs2.Fault]]:
    """GFS2 has faults of its own, so it is played only if it is the only recipe."""
    if not (recipes or kinds or trials):
        return planned(), []
    if recipes == gfs2.NAME:
        return [], list(islice(cycle(command.select(gfs2.FAULTS, kinds, "kind")), trials or gfs2.TRIALS))
    steps = schedule(
        command.select(RECIPES, recipes, "recipe"), command.select(KINDS, kinds, "kind"), trials
    )
    return steps, []


def _play_gfs2(faults: Sequence[gfs2.Fault], options: argparse.Namespace) -> Iterator[Trial]:
    cluster: Cluster | None = None
    with ExitStack() as stack:
        for number, fault in enumerate(faults):
            if cluster is None:
                stack.close()
                cluster = stack.enter_context(gfs2.installed(options.deb))
            since = clock()
            trial = gfs2.play(cluster, fault, number)
            if trial.problems:
                _save_journals(cluster, since, options.output / f"{number + 1}-{gfs2.NAME}-{fault.name}")
                cluster = None
            yield trial


def _play_all(
    steps: Sequence[Step], mutation: Mutation | None, options: argparse.Namespace
) -> Iterator[Trial]:
    """Play the trials one after another. A lab is reused for as long as its trials are good."""
    bed: Testbed | None = None
    with ExitStack() as stack:
        for number, (recipe, kind, has_namespace) in enumerate(steps, 1):
            if bed is None or bed.recipe is not recipe:
                stack.close()
                try:
                    bed = stack.enter_context(installed(recipe, options.deb, mutation))
                except SynodError as error:
                    bed = None
                    yield Trial(recipe=recipe.name, kind=kind.name, error=f"cannot install: {error}")
                    continue
            since = clock()
            trial = play(bed, kind, has_namespace=has_namespace)
            if trial.problems:
                _save_journals(bed.cluster, since, options.output / f"{number}-{recipe.name}-{kind.name}")
                bed = None
            yield trial


def _outcome(trial: Trial) -> str:
    if trial.problems:
        return f"FAILED: {'; '.join(trial.problems)}"
    if trial.recipe == gfs2.NAME:
        return "waited for a quorum" if trial.waited_for_copy else "went on"
    return "waited for its data" if trial.waited_for_copy else f"runs on {trial.mounted_on[0]}"


def _row(trial: Trial) -> tuple[object, ...]:
    lost = len(trial.lost) if trial.lost or trial.is_compared else "unknown"
    namespace = "yes" if trial.has_namespace else "no"
    return trial.recipe, trial.kind, namespace, trial.pause_sec, trial.acknowledged, lost, _outcome(trial)


def _save_journals(cluster: Cluster, since: int, directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    for node in cluster.lab.state.nodes:
        with suppress(SynodError):
            text = cluster.read_journal(node, journal.text_command, since)
            (directory / f"{node}.txt").write_text(text, encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main())
