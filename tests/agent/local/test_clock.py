# SPDX-License-Identifier: LGPL-2.1-or-later
"""Coalesced timers expire together, and never later than after their period. Also the boot id."""

import asyncio
from pathlib import Path

import pytest

from synod.agent.local.clock import CoalescedTimer, boot_id
from synod.host.paths import Paths


async def test_a_timer_ends_by_itself_again_and_again() -> None:
    one = CoalescedTimer(0.01)
    async with asyncio.timeout(10):
        for _ in range(3):
            await one.take()


@pytest.mark.parametrize("moment", [0.0, 17.3, 1e7 + 0.9])
def test_a_slow_timer_expires_together_with_a_fast_timer(moment: float) -> None:
    expiry = CoalescedTimer(2).expiry_after(moment)
    assert moment + 1 <= expiry <= moment + 2
    expiry = CoalescedTimer(2).expiry_after(expiry + 1e-6)  # the first period may have been lengthened
    assert CoalescedTimer(2).expiry_after(expiry - 0.1) == pytest.approx(expiry + 0.9, abs=1e-6)
    for earlier in (0.26, 0.49):
        assert CoalescedTimer(0.5).expiry_after(expiry - earlier) == pytest.approx(expiry, abs=1e-6)


@pytest.mark.parametrize("is_upgrade", [False, True])
def test_the_boot_id_is_that_of_pid_1_and_never_changes_within_a_boot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_upgrade: bool
) -> None:
    paths = Paths(root=tmp_path)
    paths.runtime.mkdir(parents=True)
    if is_upgrade:
        paths.may_run_units.touch()
    monkeypatch.setenv("SYNOD_BOOT_ID", "0123456789abcdef0123456789abcdef")
    first = boot_id(paths)
    paths.may_run_units.touch()
    kernel = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    assert first == boot_id(paths) == f"{kernel if is_upgrade else '01234567-89ab-cdef-0123-456789abcdef'}.0"
