# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make bench-failover``: moves a group, and kills nodes and services, under Synod and Pacemaker.

Prints a table and, as the last line, one JSON object; the chart goes to build/bench/. The exit status is 0
if everything was measured and Synod never ran a unit twice, and 1 otherwise. If the run could not begin, the
exit status is as in synodctl(1). Without Debian's packages of Pacemaker, the tool prints a notice and
measures only Synod, and no promotion. The labs are also removed on SIGTERM and Ctrl-C; after a SIGKILL, the
next run removes them.
"""

import argparse
import statistics
import sys
import tempfile
import textwrap
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bench import cib_import
from bench.failover import move, pair, primary, trial
from bench.failover.figures import (
    ADDRESS_START,
    CRASH,
    FENCED,
    FENCED_ADDRESS,
    MOVE,
    MOVE_OVERHEAD,
    PAIR,
    PLAIN,
    PRIMARY,
    PRIMARY_LEFT,
    PROMOTION,
    UNFENCED,
    UNFENCED_ADDRESS,
    Figures,
)
from bench.failover.ours import ADDRESS_UNIT, GROUP, PLAIN_APP, PLAIN_UNIT, Ours, OursFast
from bench.failover.pacemaker import Pacemaker
from bench.failover.promotion import Database, OurDatabase, PacemakerDatabase
from bench.failover.system import GROUP_ADDRESS, GROUP_UNITS, TIMER_SEC, UNITS, System
from harness import chart, command, jobs, keepalived, peers
from harness.cluster import boot
from harness.pacemaker import MONITOR_SEC
from harness.packages import PACEMAKER, PACEMAKER_AND_POSTGRESQL
from harness.results import Measure
from harness.witness import journal
from harness.witness.copies import Overlap, overlaps
from synod.base.errors import SynodError

_KEYS: Final = (MOVE, UNFENCED, CRASH, FENCED, PROMOTION, PAIR, PRIMARY)
_REASON_CHARACTERS_MAX: Final = 160
_NOTES: Final = f"""\
Runs alternate on one machine. The clock starts when the node's link goes down or the process is killed; a
unit is active when PID 1 of its node says so. The client asks for the address every 10 ms.
synod has its default settings, and synod_fast has LeaseSec=5s. The killed service has a dependent, also
under plain systemd, and both are killed at the same phases of systemd's timers.
The clock of a move starts before the administrator's command is executed.
A promotion uses pgsqlms and the fence device. Its client tries the address every 20 ms.
A pair has two machines and one address, with AllowOverlap=yes or under keepalived. The power losses are
spread over the second between two of keepalived's advertisements.
A primary is the one of three nodes that has a file. The promotions are spread over the interval of the check
for it, which both systems run every {primary.INTERVAL_SEC} s, with rise and fall {primary.COUNT}."""
_NOTES_OF_PACEMAKER: Final = f"""\
Without a fence device Pacemaker runs with stonith-enabled=false: it has no proof that a silent node is dead,
and one that is only cut off keeps its copy. Synod waits until the node's watchdog must have ended the copy.
Pacemaker turns Restart= off and looks after a service every {MONITOR_SEC} s; kills are spread over that.
Its group has the same mount and service as resources of the class systemd, and IPaddr2 for the address.
With the fence device it runs with stonith-action=off, as Synod does. All else are the packages' defaults."""


@dataclass(slots=True, kw_only=True)
class Bench:
    """A run: who takes part, and what was seen."""

    rounds: int
    systems: list[System] = field(default_factory=list)
    replies: dict[str, Path] = field(default_factory=dict)
    figures: Figures = field(default_factory=Figures)
    led: dict[str, int] = field(default_factory=dict)
    """How many of the nodes that died were the one that decides for the others, by system."""
    waits: list[dict[str, float]] = field(default_factory=list)
    """For each of Synod's moves, the seconds before each job; see ``jobs.waits``."""
    trouble: str = ""
    """Why the other system dropped out."""
    imported: dict[str, float] = field(default_factory=dict)
    """The figures of bench-import, if it has run."""

    def moves(self) -> None:
        """Let each system move the group from node to node, in turn. The lease has no part in a move."""
        replies = {name: path.with_suffix(".group") for name, path in self.replies.items()}

        def move_group(system: System, number: int) -> None:
            if isinstance(system, OursFast):
                return
            if number == 0:
                system.start_group()
                clients.enter_context(system.start_client(replies[system.name], GROUP_ADDRESS))
            begin, seconds = move.move_group(system, replies[system.name])
            self.figures.add(MOVE, system.name, seconds)
            if isinstance(system, Ours):
                self.waits.append(jobs.waits(jobs.read_jobs(system.cluster, GROUP, begin), begin))
                self.figures.add(MOVE_OVERHEAD, system.name, sum(self.waits[-1].values()))
            self.print_progress(number, MOVE, system.name, seconds)
            if number == self.rounds - 1:
                system.stop_group()

        with ExitStack() as clients:
            self.in_turn(move_group)

    def power_losses(self, measure: Measure, address: Measure) -> None:
        """Let each system lose the pair's node, in turn."""

        def lose_power(system: System, number: int) -> None:
            outage = trial.lose_power(system, self.replies[system.name])
            self.figures.add(measure, system.name, outage.pair)
            self.figures.add(address, system.name, outage.address)
            if isinstance(system, Ours):
                self.figures.add(ADDRESS_START, system.name, trial.last_start(system, ADDRESS_UNIT))
            self.led[system.name] = self.led.get(system.name, 0) + outage.led
            self.print_progress(number, measure, system.name, outage.pair, "it led" if outage.led else "")

        self.in_turn(lose_power)

    def crashes(self) -> None:
        """Let each system lose db's process, in turn; and systemd alone one of a service of its own."""
        # Pacemaker finds out at its next look, hence its kills are spread over the time between two.
        spread = [(number + 0.5) / self.rounds * MONITOR_SEC for number in range(self.rounds)]
        phases = {Pacemaker.name: spread}

        def kill_process(system: System, number: int) -> None:
            if isinstance(system, OursFast):
                return  # the lease has no part in a restart
            on_timer = number / self.rounds * TIMER_SEC
            seconds = trial.kill_process(system, phases.get(system.name, []), float(MONITOR_SEC), on_timer)
            self.figures.add(CRASH, system.name, seconds)
            self.print_progress(number, CRASH, system.name, seconds)
            if isinstance(system, Ours):
                holder = system.holder()
                system.cluster.ok(holder, "systemctl", "start", PLAIN_APP)
                self.figures.add(CRASH, PLAIN, trial.kill_alone(system, holder, PLAIN_UNIT, on_timer))

        self.in_turn(kill_process)

    def promotions(self) -> None:
        """Let each system lose the primary's node, in turn, while the other system is idle."""

        def lose_primary(system: System, number: int) -> None:
            assert isinstance(system, Database)
            seconds, led = system.lose_primary()
            self.figures.add(PROMOTION, system.name, seconds)
            self.print_progress(number, PROMOTION, system.name, seconds, "it led" if led else "")
            if number < self.rounds - 1:
                system.rebuild_standby()

        self.in_turn(lambda system, _: system.settle(), rounds=1)
        self.in_turn(lose_primary)

    def in_turn(self, action: Callable[[System, int], None], rounds: int | None = None) -> None:
        """Do the same with each system, round after round; whoever Synod is compared with may drop out."""
        for number in range(self.rounds if rounds is None else rounds):
            for system in tuple(self.systems):
                try:
                    action(system, number)
                except SynodError as error:
                    print(*system.journal_tail(), sep="\n", flush=True)
                    if isinstance(system, Ours):
                        raise
                    self.systems.remove(system)
                    self.trouble = str(error)
                    print(f"{system.name} drops out: {error}", flush=True)

    def print_progress(
        self, number: int, measure: Measure, system: str, seconds: float, note: str = ""
    ) -> None:
        """Print a measurement at once."""
        text = f"round {number + 1} of {self.rounds}: {measure.name:<9} {system:<10} {seconds:7.3f} s"
        print(f"{text}  {note}".rstrip(), flush=True)


def main() -> int:
    """Run the benchmark."""
    parser = command.make_parser(
        "bench-failover", "How long failover takes.", "bench", release=peers.RELEASE
    )
    parser.add_argument("--rounds", type=command.positive, default=5, help="runs of each kind (default: 5)")
    names = ",".join(key.name for key in _KEYS)
    parser.add_argument("--keys", default="", help=f"what to measure (default: {names})")
    parser.add_argument("--cibs", type=Path, help="also count what is imported of the CIBs in a directory")
    return command.run(parser, _measure)


def _measure(options: argparse.Namespace) -> int:
    begin, keys = time.monotonic(), command.select(_KEYS, options.keys, "key")
    bench = Bench(rounds=options.rounds, imported=cib_import.count(options.cibs) if options.cibs else {})
    absence, doubles = "", {}
    if any(key not in (PROMOTION, PAIR, PRIMARY) for key in keys):
        if absence := _absence_of_pacemaker(options.release):
            print(f"Pacemaker is not measured: {absence}", flush=True)
        doubles = _measure_units(bench, keys, options, has_pacemaker=not absence)
    if PROMOTION in keys and not absence:  # the package of pgsqlms depends on Pacemaker
        _measure_promotions(bench, options)
    if PAIR in keys:
        _measure_pairs(bench, options)
    if PRIMARY in keys:
        _measure_primaries(bench, options)
    return _report(bench, doubles, absence, options.output, time.monotonic() - begin)


def _measure_units(
    bench: Bench, keys: list[Measure], options: argparse.Namespace, *, has_pacemaker: bool
) -> dict[str, list[Overlap]]:
    """Measure the keys other than promotion; return the units that ran twice at once, by system."""
    loses_power = UNFENCED in keys or FENCED in keys
    with ExitStack() as stack:
        bench.systems = [
            kind(stack.enter_context(boot(kind.lab_name, release=options.release, deb=options.deb)))
            for kind in ((Ours, OursFast) if loses_power else (Ours,))
        ]
        if has_pacemaker:
            peer = boot(Pacemaker.lab_name, release=options.release, packages=PACEMAKER)
            bench.systems.append(Pacemaker(stack.enter_context(peer)))
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="synod-bench-")))
        bench.replies = {system.name: scratch / system.name for system in bench.systems}
        bench.in_turn(lambda system, _: system.set_up(), rounds=1)
        if MOVE in keys:
            bench.moves()
        for system in bench.systems:
            stack.enter_context(system.start_client(bench.replies[system.name]))
        if UNFENCED in keys:
            bench.power_losses(UNFENCED, UNFENCED_ADDRESS)
        if CRASH in keys:
            bench.crashes()
        if FENCED in keys:
            bench.in_turn(lambda system, _: system.enable_fencing(), rounds=1)
            bench.power_losses(FENCED, FENCED_ADDRESS)
        units = [*UNITS, *GROUP_UNITS]
        return {one.name: overlaps(one.cluster.copies(units, one.begin)) for one in bench.systems}


def _measure_promotions(bench: Bench, options: argparse.Namespace) -> None:
    """Boot nodes that have PostgreSQL, measure, and save their journals in the output directory."""

    def save_journals(system: System) -> None:
        for node in system.cluster.members:
            text = system.cluster.read_journal(node, journal.text_command)
            (options.output / f"promotion-{system.name}-{node}.log").write_text(text, encoding="utf-8")

    peers.announce(
        options.release, PACEMAKER_AND_POSTGRESQL, "pacemaker", "resource-agents-paf", "postgresql"
    )
    with ExitStack() as stack:
        bench.systems = []
        for kind, deb in ((OurDatabase, options.deb), (PacemakerDatabase, None)):
            lab = boot(kind.lab_name, release=options.release, packages=PACEMAKER_AND_POSTGRESQL, deb=deb)
            bench.systems.append(kind(stack.enter_context(lab)))
            stack.callback(save_journals, bench.systems[-1])
        bench.in_turn(lambda system, _: system.set_up(), rounds=1)
        bench.promotions()


def _measure_pairs(bench: Bench, options: argparse.Namespace) -> None:
    """Boot two machines for Synod and two for keepalived, and let each pair lose its holder, in turn."""
    peers.announce(options.release, keepalived.PACKAGES, "keepalived")
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="synod-bench-")))
        ours = boot(pair.OurPair.lab_name, 2, release=options.release, deb=options.deb)
        theirs = boot(pair.KeepalivedPair.lab_name, 2, release=options.release, packages=keepalived.PACKAGES)
        pairs = [
            kind(stack.enter_context(lab), scratch / kind.name)
            for kind, lab in ((pair.OurPair, ours), (pair.KeepalivedPair, theirs))
        ]
        for one in pairs:
            one.set_up()
            stack.enter_context(one.start_client())
        for number in range(bench.rounds):
            for one in pairs:
                seconds = one.lose_power((number + 0.5) / bench.rounds)
                bench.figures.add(PAIR, one.name, seconds)
                bench.print_progress(number, PAIR, one.name, seconds)


def _measure_primaries(bench: Bench, options: argparse.Namespace) -> None:
    """Boot three machines for Synod and three for keepalived, and change the primary of each, in turn."""
    peers.announce(options.release, keepalived.PACKAGES, "keepalived")
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="synod-bench-")))
        ours = boot(primary.OurFollower.lab_name, release=options.release, deb=options.deb)
        theirs = boot(
            primary.KeepalivedFollower.lab_name, release=options.release, packages=keepalived.PACKAGES
        )
        followers = [
            kind(stack.enter_context(lab), scratch / kind.name)
            for kind, lab in ((primary.OurFollower, ours), (primary.KeepalivedFollower, theirs))
        ]
        for one in followers:
            stack.enter_context(one.set_up())
        for number in range(bench.rounds):
            for one in followers:
                left, served = one.switch_over((number + 0.5) / bench.rounds)
                bench.figures.add(PRIMARY, one.name, served)
                bench.figures.add(PRIMARY_LEFT, one.name, left)
                bench.print_progress(number, PRIMARY, one.name, served)


def _report(bench: Bench, doubles: dict[str, list[Overlap]], absence: str, output: Path, took: float) -> int:
    """Print and draw what was seen; return the exit status."""
    print("", *bench.figures.table(), "", sep="\n")
    if bench.waits:
        print("synod: the overhead of a move, as the median wait before each job:")
        for job in bench.waits[0]:
            print(f"    {statistics.median(one[job] for one in bench.waits):.3f} s  {job}")
    for system, found in doubles.items():
        died = sum(len(bench.figures.of(one).get(system, ())) for one in (UNFENCED, FENCED))
        led = f"of the {died} nodes that died {bench.led[system]} led; " if died else ""
        print(f"{system}: {led}units that ran twice at once: {len(found) or 'none'}")
        for overlap in found:
            print(f"    {overlap}")
    print(_NOTES)
    print(f"Pacemaker is not measured: {absence}" if absence else _NOTES_OF_PACEMAKER)
    picture = chart.save(chart.dots(bench.figures), output / "failover.svg")
    print(f"chart: {picture}; all of it took {took:.0f} s")
    more: dict[str, int | float | str] = {f"{name}_overlaps": len(found) for name, found in doubles.items()}
    more |= {f"{system}_leaders_lost": count for system, count in bench.led.items()}
    if bench.imported:
        more["imported"] = bench.imported["complete_percent"]
        more["imported_independent"] = bench.imported["independent_percent"]
    if absence:
        more["pacemaker_absent"] = absence
    broken = doubles.get(Ours.name, []) + doubles.get(OursFast.name, [])
    if bench.trouble:
        more["pacemaker_trouble"] = bench.trouble
        print(f"bench-failover: Pacemaker dropped out: {bench.trouble}", file=sys.stderr)
    if broken:
        print(f"bench-failover: Synod has broken its promise: {broken[0]}", file=sys.stderr)
    print(bench.figures.result(more), flush=True)
    return 1 if broken or bench.trouble else 0


def _absence_of_pacemaker(release: str) -> str:
    """Return why Pacemaker cannot be measured, nothing if it can; the first time it takes half a minute."""
    try:
        peers.announce(release, PACEMAKER, "pacemaker", "corosync")
    except SynodError as error:
        reason = textwrap.shorten(str(error), _REASON_CHARACTERS_MAX, placeholder=" ...")
        return f"no nodes with {', '.join(PACEMAKER)}: {reason}"
    return ""


if __name__ == "__main__":
    sys.exit(main())
