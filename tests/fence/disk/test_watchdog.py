# SPDX-License-Identifier: LGPL-2.1-or-later
"""Which drivers are accepted. A file stands in for the device, which would reset this machine."""

import errno
import fcntl
import struct
from pathlib import Path

import pytest

from synod.base.errors import RefusedError
from synod.fence.disk import watchdog
from synod.fence.disk.watchdog import Watchdog

X86, POWER = 0x80285700, 0x40285700
SET_TIMEOUT, MAGIC_CLOSE = 0x80, 0x100


@pytest.mark.parametrize(
    ("known", "options", "nowayout", "keeps_running"),
    [
        (X86, SET_TIMEOUT | MAGIC_CLOSE, "0", True),
        (POWER, SET_TIMEOUT | MAGIC_CLOSE, "", True),
        (X86, SET_TIMEOUT, "1", True),
        (X86, SET_TIMEOUT, "0", False),
    ],
)
def test_a_device_must_outlive_the_process(
    tmp_path: Path, monkeypatch, known, options, nowayout, keeps_running
):
    def ioctl(_: int, request: int, __: bytes) -> bytes:
        if request != known:
            raise OSError(errno.ENOTTY, "")
        return struct.pack("II32s", options, 0, b"driver")

    monkeypatch.setattr(fcntl, "ioctl", ioctl)
    monkeypatch.setattr(watchdog, "_attribute", lambda *_: nowayout)
    (device := tmp_path / "device").touch()
    if keeps_running:
        Watchdog(str(device)).disarm()
    else:
        with pytest.raises(RefusedError, match="would stop if this service were killed"):
            Watchdog(str(device))
    assert device.read_bytes().endswith(b"V")
