# SPDX-License-Identifier: LGPL-2.1-or-later
"""The demos that README.md names run and pass all their checks."""

import re
import subprocess

import pytest

from synod.lab import remains
from tests.paths import ROOT

WORDS = (
    "systemctl start web",
    "the start of web fails",
    "killed with SIGKILL",
    "node2 loses power",
    "no second instance starts",
    "synodctl why",
    "synodctl move",
    "systemctl poweroff on node1",
    "its health check failed",
)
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


@pytest.mark.long
@pytest.mark.system
def test_make_demo_sites_passes_all_its_checks() -> None:
    result = subprocess.run(
        ["make", "demo-sites"], cwd=ROOT, capture_output=True, text=True, check=False, timeout=900
    )
    assert result.returncode == 0, result.stdout[-4000:] + result.stderr[-2000:]
    assert "units never ran at both sites" in result.stdout
    assert float(re.search(r"mdev = ([\d.]+)", result.stdout)[1]) >= 50  # the links are delayed
    assert "All agents of north freeze" in (ROOT / "build/demo-sites/timeline.svg").read_text()
    assert "demosites" not in remains.labs()


@pytest.mark.long
@pytest.mark.system
def test_make_demo_migrate_passes_all_its_checks() -> None:
    result = subprocess.run(
        ["make", "demo-migrate"], cwd=ROOT, capture_output=True, text=True, check=False, timeout=1200
    )
    assert result.returncode == 0, result.stdout[-4000:] + result.stderr[-2000:]
    assert re.search(r"the processes (\d+, ){3,}\d+ are in synod-ocf@db.service", result.stdout)
    assert re.search(r"it has all \d\d+ acknowledged rows", result.stdout)
    assert "migrate" not in remains.labs()
