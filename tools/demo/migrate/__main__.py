# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo-migrate``: boots a Pacemaker cluster, and migrates it while a client writes to its database.

The exit status is 0 if every check passed, and otherwise as in synodctl(1). The nodes are always removed.
"""

import argparse
import sys
import time

from demo.console import BrokenPromiseError, Console
from demo.migrate import testbed
from demo.migrate.scenarios import SCENARIOS, Session
from demo.record import Recording
from harness import command, disk
from harness.cluster import boot, clock
from harness.packages import PACEMAKER_AND_POSTGRESQL
from synod.base.errors import SynodError


def main() -> int:
    """Run the demo."""
    description = "Show and check a migration from Pacemaker."
    parser = command.make_parser("demo-migrate", description, "demo-migrate", release="trixie")
    return command.run(parser, _present)


def _present(options: argparse.Namespace) -> int:
    recording = Recording(nodes=(), subtitle="", labels={})
    console = Console(recording, sys.stdout, is_terminal=sys.stdout.isatty())
    console.heading("Synod: a migration from Pacemaker without a restart")
    console.quote(("The first run builds a Debian image for the nodes, which takes a few minutes.",))
    begin = time.monotonic()
    with (
        disk.loop_device(testbed.LABEL) as device,
        boot(
            "migrate", release=options.release, packages=PACEMAKER_AND_POSTGRESQL, deb=options.deb
        ) as cluster,
    ):
        cluster.wait_sec = cluster.command_sec = 90
        console.step("three systemd containers have booted", time.monotonic() - begin)
        testbed.set_up(cluster, device)
        session = Session(cluster, console)
        try:
            for title, scenario in SCENARIOS:
                console.begin(title, clock())
                scenario(session)
        except BrokenPromiseError as error:
            failure = SynodError(f"a check failed: {error}")
            failure.add_note(cluster.diagnostics())
            raise failure from error
    console.summary((("the whole demo", f"{time.monotonic() - begin:.1f} s"),))
    console.success(f"all {sum(len(scenario.kept) for scenario in recording.scenarios)} checks passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())
