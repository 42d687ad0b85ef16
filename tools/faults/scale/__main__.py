# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make faults-crowd``: no node is reset and no unit disturbed because there are many of them.

Prints a table and, as the last line, one JSON object. It ends at the first event after which something is
wrong, with exit status 1. The journals of the nodes go to build/faults-crowd/.
"""

import argparse
import json
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final

from conformance.runner import form
from faults.scale.events import events, run_event
from faults.scale.testbed import LIMIT_SEC, NODES, Testbed
from harness.load import busy
from harness.witness import journal
from synod.base.errors import SynodError
from synod.lab.cluster import Lab

SETTINGS: Final = "/etc/synod/synod.conf.d/lease.conf"


def main() -> int:
    """Play all events."""
    parser = argparse.ArgumentParser(prog="make faults-crowd", description="Faults among many units.")
    parser.add_argument("--units", type=int, default=1000, help="how many run (default: 1000)")
    parser.add_argument("--load", type=int, default=0, help="busy loops beside the nodes (default: 0)")
    parser.add_argument("--lease", default="", help="LeaseSec= of the nodes (default: that of synod.conf)")
    parser.add_argument("--release", default="bookworm", help="of the nodes (default: bookworm)")
    parser.add_argument("--deb", type=Path, required=True, help="package of Synod")
    parser.add_argument("--output", type=Path, default=Path("build/faults-crowd"), help="for the journals")
    options = parser.parse_args()
    if options.units < 1:
        parser.error("--units must be 1 or more")
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, frame: sys.exit(128 + number))
    try:
        with Lab("crowd") as lab:
            lab.up(nodes=len(NODES), release=options.release, deb=options.deb)
            for node in NODES if options.lease else ():
                lab.write(node, SETTINGS, f"[Cluster]\nLeaseSec={options.lease}\n")
                lab.exec(node, ("systemctl", "restart", "synod.service"))
            form(lab)
            with busy(options.load):
                figures = {"load": options.load} | _run_all(Testbed(lab, options.units, options.load))
            _keep_journals(lab, options.output)
    except SynodError as error:
        print(f"faults-crowd: {error}", file=sys.stderr)
        return int(error.exit_status)
    print(json.dumps({"bench": "faults-crowd", "figures": figures}), flush=True)
    return 1 if figures["wrong"] else 0


def _run_all(testbed: Testbed) -> dict[str, float]:
    figures: dict[str, float] = {"units": len(testbed.units)}
    print(f"{'event':<14} seconds until all is as it should be, and every node starts units", flush=True)
    for event in events(testbed):
        seconds, wrong = run_event(testbed, event)
        print(f"{event.name:<14} {seconds:7.1f}  {'; '.join(wrong) or 'ok'}", flush=True)
        figures |= {"wrong": len(wrong), f"{event.name.replace('-', '_')}_s": round(seconds, 1)}
        if wrong:
            break
    return figures


def _keep_journals(lab: Lab, output: Path) -> None:
    output.mkdir(parents=True, exist_ok=True)
    for node in NODES:
        argv = ("journalctl", f"--directory={journal.directory(lab.state, node)}", "--output=short-precise")
        with (output / f"{node}.txt").open("wb") as file:
            subprocess.run(argv, stdout=file, timeout=LIMIT_SEC, check=False)


if __name__ == "__main__":
    sys.exit(main())
