# SPDX-License-Identifier: LGPL-2.1-or-later
"""synodctl on a terminal of 24 rows, with pagers that mark each line."""

import os
import sys
from pathlib import Path

import pexpect
import pytest

from synod.api.replies import UnitInfo
from tests.api.examples import complete
from tests.cli.scripted_agent import ScriptedAgent, final


@pytest.mark.parametrize(
    ("count", "options", "variables", "mark"),
    [
        (30, [], {}, "less "),
        (3, [], {}, ""),
        (30, ["--no-pager"], {}, ""),
        (30, [], {"PAGER": "sed s/^/own./"}, "own."),
        (30, [], {"PAGER": "sed s/^/own./", "SYSTEMD_PAGER": ""}, ""),
        (30, [], {"PAGER": "no-such-pager"}, ""),
        (30, [], {"PAGER": "sed s/^/own./", "SUDO_UID": "1000"}, "less1 "),
    ],
)
def test_long_output_is_paged(
    agent: ScriptedAgent, root: Path, count: int, options: list[str], variables: dict[str, str], mark: str
) -> None:
    (root / "less").write_text('#!/bin/sh\nexec sed "s/^/less$LESSSECURE /"\n')
    (root / "less").chmod(0o755)
    agent.answers(final(data=complete(list[UnitInfo], [{"unit": f"u{n}.service"} for n in range(count)])))
    environment = {
        "PATH": f"{root}:/usr/bin:/bin",
        "PYTHONPATH": os.pathsep.join(sys.path),
        "SYNOD_ROOT": str(root),
        "TERM": "xterm",
    }
    argv = ["-m", "synod", "list-units", *options]
    with pexpect.spawn(sys.executable, argv, env=environment | variables, dimensions=(24, 80)) as child:
        lines = child.read().decode().splitlines()
    assert (child.exitstatus, lines[-1]) == (0, f"{mark}{count} units listed.")
    assert sum(line.startswith(f"{mark}u") for line in lines) == count
