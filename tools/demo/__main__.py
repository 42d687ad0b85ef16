# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo``: boots three nodes, runs the scenarios, draws their timeline, and removes the nodes.

The exit status is 0 if every check passed, 1 if a check or a step failed, and as in synodctl(1) if the demo
could not begin. The lab is always removed, also on SIGTERM and Ctrl-C. After a SIGKILL, the next run
removes it.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from demo import setup
from demo.console import BrokenPromiseError, Console
from demo.record import Recording
from demo.scenarios import SCENARIOS
from demo.session import Session
from demo.testbed import ADDRESS, DB, PACKAGES, UNITS, VIP, WEB, Testbed, read_requests
from demo.timeline import page
from harness import command
from harness.cluster import NODES, boot, clock, require_unused
from synod.base.errors import SynodError
from synod.lab import rootfs
from synod.lab.process import require_root

_LAB: Final = "demo"
_RELEASE: Final = "bookworm"
_LIMIT_SEC: Final = 90.0
_LAST_LINES: Final = 12
_SUBTITLE: Final = (
    f"db is Debian's {DB} on node1. web is an HTTP service that requires db. It runs on "
    f"node2 or node3, together with its floating IP address, {ADDRESS}."
)


def main() -> int:
    """Run the demo."""
    parser = command.make_parser("demo", "Show and check Synod's guarantees on three nodes.", "demo")
    parser.add_argument("--deb", type=Path, help="package of Synod (default: the newest in build/)")
    return command.run(parser, _present)


def _present(options: argparse.Namespace) -> int:
    recording = Recording(nodes=NODES, subtitle=_SUBTITLE, labels={DB: "db", VIP: "address", WEB: "web"})
    console = Console(recording, sys.stdout, is_terminal=sys.stdout.isatty())
    try:
        return _run(recording, console, options.deb, options.output)
    except SynodError as error:
        console.failure(str(error))
        return int(error.exit_status)
    except SystemExit:
        console.failure("interrupted; the nodes have been removed")
        raise


def _run(recording: Recording, console: Console, deb: Path, output: Path) -> int:
    require_root()
    require_unused(_LAB)
    console.heading("Synod: systemd dependencies across three nodes")
    console.quote(("The first run builds a Debian image for the nodes, which takes a minute or two.",))
    begin = time.monotonic()
    rootfs.prepare(_RELEASE, PACKAGES, deb)
    console.step(f"the image is ready: Debian, PostgreSQL and {deb.name}", time.monotonic() - begin)
    begin = time.monotonic()
    with (
        boot(_LAB, release=_RELEASE, packages=PACKAGES, deb=deb) as cluster,
        tempfile.TemporaryDirectory(prefix="synod-demo-") as scratch,
    ):
        console.step(f"{', '.join(NODES)}: three systemd containers have booted", time.monotonic() - begin)
        testbed = Testbed(cluster)
        session = Session(
            testbed=testbed, console=console, output=Path(scratch, "requests"), monitor=testbed.monitor()
        )
        failure = _run_scenarios(session, recording)
        if recording.scenarios:
            recording.moments = testbed.moments(recording.scenarios[0].begin)
            recording.marks = testbed.marks(recording.scenarios[0].begin)
            recording.requests = read_requests(session.output)
    picture = output / "timeline.svg"
    picture.write_text(page.render(recording), encoding="utf-8")
    (output / "overview.svg").write_text(page.render(recording, is_overview=True), encoding="utf-8")
    took = time.monotonic() - begin
    if not failure and took >= _LIMIT_SEC:
        failure = f"the demo took longer than {_LIMIT_SEC:g} s"
    console.summary(
        (
            *session.figures,
            ("the whole demo, from boot to clean-up", f"{took:.1f} s"),
            ("timeline", str(picture)),
        )
    )
    if failure:
        console.failure(failure)
        return 1
    console.success(f"all {sum(len(scenario.kept) for scenario in recording.scenarios)} checks passed")
    return 0


def _run_scenarios(session: Session, recording: Recording) -> str:
    """Return what failed, or nothing; on a failure show what the nodes' journals say last."""
    since, clients = clock(), ExitStack()
    try:
        setup.found_cluster(session.testbed, session.console)
        setup.fill_database(session.testbed, session.console)
        setup.annotate(session.testbed, session.console)
        clients.enter_context(session.testbed.start_client(session.output))
        session.begin = clock()
        for title, scenario in SCENARIOS:
            since = clock()
            session.console.begin(title, since)
            scenario(session)
            session.console.end(clock())
    except SynodError as error:
        if recording.scenarios:
            session.console.end(clock())
        _show_journals(session, since)
        kind = "a check failed" if isinstance(error, BrokenPromiseError) else "the demo cannot continue"
        return f"{kind}: {error}"
    finally:
        session.monitor.stop()
        clients.close()
    return ""


def _show_journals(session: Session, since: int) -> None:
    for node in NODES:
        for unit in (*UNITS, "synod.service"):
            lines = session.testbed.messages(node, unit, since)
            session.console.quote(f"{node} {unit}: {line}" for line in lines[-_LAST_LINES:])


if __name__ == "__main__":
    sys.exit(main())
