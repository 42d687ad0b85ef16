# SPDX-License-Identifier: LGPL-2.1-or-later
"""faults.storage.gfs2: which outputs of fsck.gfs2 count as damage."""

import pytest

from faults.storage.gfs2 import complaints

PASS = "Initializing fsck\nStarting pass1\npass1 completed in 0.005s\n"
DRIFT = "The statfs file is wrong:\n\nfree: 1 (0x1)\nfree: 5 (0x5)\nThe statfs file was not fixed.\n"


@pytest.mark.parametrize(
    ("status", "output", "expected"),
    [
        (0, PASS, []),
        (0, f"{PASS}\r2 percent complete.\r", []),
        (4, PASS + DRIFT, []),
        (4, f"{PASS}Block 7 is wrong.\n{DRIFT}", ["Block 7 is wrong."]),
        (4, PASS, ["exit status 4"]),
        (8, PASS + DRIFT, ["exit status 8"]),
    ],
)
def test_only_the_counters_of_df_are_excused(status: int, output: str, expected: list[str]) -> None:
    assert complaints(status, output) == expected
