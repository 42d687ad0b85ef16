# SPDX-License-Identifier: LGPL-2.1-or-later
"""The agent applies its nice value to its autogroup, but only if it is the session leader.

``make faults LOAD=8`` shows why the agent needs that priority.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from synod.host import priority


@pytest.mark.parametrize(("leader", "written"), [(os.getpid(), ["-15"]), (1 + os.getpid(), [])], ids=bool)
def test_only_the_leader_of_a_session_ranks_it(
    leader: int, written: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(priority, "AUTOGROUP", tmp_path / "autogroup")
    monkeypatch.setattr(os, "getsid", lambda _: leader)
    monkeypatch.setattr(os, "getpriority", lambda *_: -15)
    priority.share_nice_value()
    assert [path.read_text() for path in tmp_path.iterdir()] == written


START = """
import gc, os, sys, types
from synod.agent import __main__
from synod.host import priority
def tell(text, encoding):
    print(text, "asyncio" in sys.modules, gc.isenabled())
priority.AUTOGROUP, os.getpriority = types.SimpleNamespace(write_text=tell), lambda *_: -15
sys.argv = ["synodd", "--version"]
__main__.start()
"""


def test_the_imports_are_ahead_of_services_but_less_than_the_agent() -> None:
    source = {"PYTHONPATH": str(Path(priority.__file__).parents[2])}
    argv = (sys.executable, "-B", "-c", START)
    said = subprocess.check_output(argv, env=source, start_new_session=True, text=True, timeout=60)
    assert said.splitlines()[:2] == ["-8 False True", "-15 True True"]


@pytest.mark.root
@pytest.mark.skipif(not priority.AUTOGROUP.exists(), reason="the kernel has no autogroups")
def test_a_second_change_succeeds_despite_the_rate_limit_of_the_kernel() -> None:
    script = (
        "from synod.host.priority import *; os.nice(-40); "
        "share_nice_value(5); share_nice_value(6); print(AUTOGROUP.read_text())"
    )
    source = f"PYTHONPATH={Path(priority.__file__).parents[2]}"
    argv = ("setpriv", "--bounding-set=-sys_admin", "env", source, sys.executable, "-B", "-c", script)
    assert subprocess.check_output(argv, start_new_session=True, text=True, timeout=60).split()[-1] == "6"
