# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo``: sets the testbed, lets the scenarios happen, draws the picture, leaves nothing behind.

Exit status 0 when every promise was kept, 1 when one was broken or a step failed, those of synodctl(1) when
it could not begin. The lab goes down whatever happens, also on SIGTERM and Ctrl-C; what a SIGKILL leaves is
removed by the next run.
"""

import argparse
import signal
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from demo import setup
from demo.console import BrokenPromiseError, Console
from demo.record import Recording
from demo.scenarios import SCENARIOS
from demo.session import Session
from demo.testbed import ADDRESS, DB, NODES, PACKAGES, UNITS, VIP, WEB, Testbed, clock, read_requests
from demo.timeline import page
from synod.base.errors import SynodError
from synod.lab import remains, rootfs
from synod.lab.cluster import Lab

_LAB: Final = "demo"
_RELEASE: Final = "bookworm"
_LIMIT_SEC: Final = 90.0
_LAST_LINES: Final = 12
_SUBTITLE: Final = (f"db is Debian's own {DB}, on node1; web is a small HTTP service that queries it, on "
                    f"node2 or else node3, beside its address {ADDRESS}. Times are systemd's own.")


def main() -> int:
    """Run the demo."""
    parser = argparse.ArgumentParser(prog="make demo", description="A cluster keeps its promises, live.")
    parser.add_argument("--output", type=Path, default=Path("build/demo"), help="where the picture goes")
    parser.add_argument("--deb", type=Path, default=None, help="package of Synod; else the newest in build/")
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, frame: sys.exit(128 + number))
    recording = Recording(nodes=NODES, subtitle=_SUBTITLE, labels={DB: "db", VIP: "address", WEB: "web"})
    console = Console(recording, sys.stdout, is_terminal=sys.stdout.isatty())
    try:
        return _run(recording, console, options.deb or _newest_deb(), options.output)
    except SynodError as error:
        console.failure(str(error))
        return int(error.exit_status)
    except SystemExit:
        console.failure("interrupted; the nodes are gone")
        raise


def _run(recording: Recording, console: Console, deb: Path, output: Path) -> int:
    lab = Lab(_LAB)
    if _LAB in remains.labs() and _LAB not in remains.orphans():
        raise SynodError(f"another demo is running; else try: synodctl lab down --name {_LAB}")
    output.mkdir(parents=True, exist_ok=True)
    console.heading("Synod: systemd's dependencies across three nodes")
    console.quote(("The nodes' Debian is built the first time, which takes a minute or two.",))
    begin = time.monotonic()
    rootfs.prepare(_RELEASE, PACKAGES, deb)
    console.step(f"Debian with PostgreSQL and {deb.name} for the nodes", time.monotonic() - begin)
    begin = time.monotonic()
    with lab, tempfile.TemporaryDirectory(prefix="synod-demo-") as scratch:
        lab.up(nodes=len(NODES), release=_RELEASE, packages=PACKAGES, deb=deb)
        console.step(f"{', '.join(NODES)}: three systemd machines have booted", time.monotonic() - begin)
        testbed = Testbed(lab)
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
    took = time.monotonic() - begin
    if not failure and took >= _LIMIT_SEC:
        failure = f"the demo took longer than {_LIMIT_SEC:g} s"
    console.summary((*session.figures, ("all of it, from the boot to the clean-up", f"{took:.1f} s"),
                      ("timeline", str(picture))))
    if failure:
        console.failure(failure)
        return 1
    console.success(f"{sum(len(scenario.kept) for scenario in recording.scenarios)} promises, all kept")
    return 0


def _run_scenarios(session: Session, recording: Recording) -> str:
    """Return what failed, or nothing; on a failure show what the nodes' journals say last."""
    since = clock()
    try:
        setup.found_cluster(session.testbed, session.console)
        setup.fill_database(session.testbed, session.console)
        setup.annotate(session.testbed, session.console)
        session.testbed.start_client(session.output)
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
        kind = "a promise was broken" if isinstance(error, BrokenPromiseError) else "the demo cannot go on"
        return f"{kind}: {error}"
    finally:
        session.monitor.stop()
        session.testbed.stop_client()
    return ""


def _show_journals(session: Session, since: int) -> None:
    for node in NODES:
        for unit in (*UNITS, "synod.service"):
            lines = session.testbed.messages(node, unit, since)
            session.console.quote(f"{node} {unit}: {line}" for line in lines[-_LAST_LINES:])


def _newest_deb() -> Path:
    found = max(Path("build").glob("synod_*.deb"), key=lambda path: path.stat().st_mtime, default=None)
    if found is None:
        raise SynodError("there is no package of Synod in build/; try: make deb")
    return found


if __name__ == "__main__":
    sys.exit(main())
