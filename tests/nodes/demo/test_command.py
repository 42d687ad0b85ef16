# SPDX-License-Identifier: LGPL-2.1-or-later
"""``make demo``, the first command in README.md, runs and passes all its checks."""

import re
import subprocess

import pytest

from synod.lab import remains
from tests.paths import ROOT

WORDS = ("systemctl start web", "the start of web fails", "killed with SIGKILL", "node2 loses power",
         "no second instance starts", "synodctl why", "synodctl move", "systemctl poweroff on node1",
         "its health check failed")
"""What README says that is shown."""
DRAWN = ("power lost", "fenced", "powered on", "no response for")


@pytest.mark.system
def test_make_demo_keeps_every_promise() -> None:
    result = subprocess.run(
        ["make", "demo"], cwd=ROOT, capture_output=True, text=True, check=False, timeout=600
    )
    assert result.returncode == 0, result.stdout[-4000:] + result.stderr[-2000:]
    assert re.search(r"all \d+ checks passed", result.stdout)
    assert [words for words in WORDS if words not in result.stdout] == []
    assert re.search(r"the HTTP client got no response for \d+\.\d\d s", result.stdout)
    picture = (ROOT / "build/demo/timeline.svg").read_text()
    assert picture.lstrip().startswith("<")
    assert [words for words in DRAWN if words not in picture] == []
    assert "demo" not in remains.labs()
