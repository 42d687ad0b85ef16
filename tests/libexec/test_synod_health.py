# SPDX-License-Identifier: LGPL-2.1-or-later
"""libexec/synod-health runs real commands and counts their failures."""

import pytest

from synod.early.health import check, run


@pytest.mark.parametrize(
    ("script", "result"),
    [
        ("sleep 600 & echo fine", ("", "fine\n")),
        ("echo bad >&2; exit 7", ("exit status 7", "bad\n")),
        ("kill -9 $$", ("signal 9", "")),
        ("yes | head -n 100000", ("", "y\n" * 1024)),
    ],
)
def test_the_end_of_a_command(script, result):
    assert run(["sh", "-c", script], 60) == result


def test_a_command_that_hangs_has_failed():
    assert run(["sleep", "600"], 0.05) == ("timeout after 0.05s", "")


@pytest.mark.parametrize(("command", "count"), [("false", 2), ("true", 0)])
def test_only_consecutive_failures_count(command, count):
    settings = {"argv": [command], "timeout_usec": 60_000_000, "threshold": 3}
    assert check("web.service", settings, 1) == count
