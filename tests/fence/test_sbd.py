# SPDX-License-Identifier: LGPL-2.1-or-later
"""fence_sbd on a loop device: why Synod refuses it, and that Synod writes nothing to the disk."""

import asyncio
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from synod.engine.protocol.events import DevicesLoaded
from synod.fence.agent import PATH
from synod.loop.process import Ended, run
from tests.agent.local.test_fencer import A, Bench
from tests.paths import ROOT

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.sweep(keep=0), pytest.mark.real_clock]

MSGWAIT_SEC = 600


def sbd(disk: str, *arguments: str) -> str:
    return subprocess.check_output(("sbd", "-R", "-d", disk, *arguments), text=True)


def message(disk: str) -> str:
    """Return the message in the only slot."""
    return sbd(disk, "list").split()[2]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[str]:
    """A disk with a slot for the node a. No sbd daemon reads it, so nothing resets that node."""
    subprocess.run((ROOT / "tools/host-setup", "sbd"), check=True)
    image = tmp_path / "disk"
    image.touch()
    os.truncate(image, 4 << 20)
    argv = ("losetup", "--find", "--show", image)
    attach = subprocess.run(argv, capture_output=True, text=True, check=False)
    if attach.returncode != 0:
        pytest.skip(f"no loop device: {attach.stderr.strip()}")
    device = attach.stdout.strip()
    try:
        sbd(device, "-1", str(MSGWAIT_SEC // 2), "-4", str(MSGWAIT_SEC), "create")
        sbd(device, "allocate", A)
        yield device
    finally:
        subprocess.run(("losetup", "--detach", device), check=True)


async def test_fence_sbd_reports_a_live_node_as_off_before_msgwait(disk: str) -> None:
    async def ask(action: str) -> object:
        options = f"action={action}\ndevices={disk}\nplug={A}\n"
        return await run(("fence_sbd",), stdin=options, environment={"PATH": PATH}, seconds=60)

    first = asyncio.create_task(ask("off"))
    while message(disk) != "off":
        assert not first.done(), first.result()
        await asyncio.wait([first], timeout=0.1)
    first.cancel()
    await asyncio.wait([first])
    second, status = await ask("off"), await ask("status")
    assert isinstance(second, Ended)
    assert isinstance(status, Ended)
    assert (second.status, second.stdout, status.status) == (0, "Success: Already OFF\n", 2)


async def test_fence_sbd_is_no_device(disk: str, tmp_path: Path) -> None:
    with Bench(tmp_path, f"Agent=fence_sbd\nNodes=a\nTimeoutSec=1h\n[Options]\ndevices={disk}") as bench:
        await bench.look({A: True})
        assert bench.told == [DevicesLoaded(targets=())]
        reported = await bench.fence(A)
    assert not reported.is_confirmed
    assert "x.fence:2: error: [Device] Agent=: fence_sbd reports a node as off once" in reported.text
    assert message(disk) == "clear"
