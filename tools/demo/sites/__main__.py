# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo-sites``: boots two clusters and an arbitrator, runs the scenarios, and draws their timeline.

The exit status is 0 if every check passed, and otherwise as in synodctl(1). The nodes are always removed.
"""

import argparse
import sys
import time

from demo.console import BrokenPromiseError, Console
from demo.record import Recording
from demo.sites import timeline
from demo.sites.scenarios import CLOCK_HOURS, SCENARIOS, Session
from harness import chart, command
from harness.clocks import shift_agent_clock
from harness.cluster import clock
from harness.sites.ours import Ours
from harness.sites.testbed import NORTH, SOUTH
from synod.base.errors import SynodError


def main() -> int:
    """Run the demo."""
    description = "Show and check tickets between sites."
    parser = command.make_parser("demo-sites", description, "demo-sites", release="trixie")
    return command.run(parser, _present)


def _present(options: argparse.Namespace) -> int:
    recording = Recording(nodes=(), subtitle="", labels={})
    console = Console(recording, sys.stdout, is_terminal=sys.stdout.isatty())
    console.heading("Synod: a ticket between two clusters of three nodes, with an arbitrator")
    console.quote(("The first run builds a Debian image for the nodes, which takes a minute or two.",))
    begin, picture = time.monotonic(), options.output / "timeline.svg"
    with Ours.boot("demosites", release=options.release, deb=options.deb) as bed:
        console.step("seven systemd containers have booted", time.monotonic() - begin)
        _prepare(bed, console)
        session = Session(bed, console)
        try:
            for title, scenario in SCENARIOS:
                console.begin(title, clock())
                scenario(session)
            console.promise(not bed.overlap_sec(), "in the whole demo, units never ran at both sites")
        except BrokenPromiseError as error:
            failure = SynodError(f"a check failed: {error}")
            failure.add_note(bed.cluster.diagnostics())
            raise failure from error
        finally:
            chart.save(timeline.draw(bed, recording.scenarios), picture)
    console.summary((("the whole demo", f"{time.monotonic() - begin:.1f} s"), ("timeline", str(picture))))
    console.success(f"all {sum(len(scenario.kept) for scenario in recording.scenarios)} checks passed")
    return 0


def _prepare(bed: Ours, console: Console) -> None:
    begin = time.monotonic()
    for node in bed.nodes[SOUTH]:
        shift_agent_clock(bed.cluster, node, f"+{CLOCK_HOURS}h")
    bed.link()
    bed.install()
    console.step("the sites are linked, and north has db.service and web.service", time.monotonic() - begin)
    ping = bed.cluster.ok(bed.nodes[NORTH][0], "ping", "-qc3", "-i0.2", bed.nodes[SOUTH][0])
    console.quote((f"From north to south: {ping.splitlines()[-1]}",))


if __name__ == "__main__":
    sys.exit(main())
