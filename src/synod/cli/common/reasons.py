# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shortens the agent's reasons for display.

The agent writes a full clause for each unit in a chain of dependencies, because any clause may also appear
alone in a journal. On a screen, the repeated names hide the cause.
"""

import re
from typing import Final

_REPEATED_UNIT: Final = re.compile(r"(?<= )(\S+\.[a-z]+)((?: on [\w -]+)?): (no node may run )?\1 ")


def condensed(reason: str) -> str:
    """Turn "A waits for B: B is starting" into "A waits for B, which is starting"."""
    return _REPEATED_UNIT.sub(
        lambda found: f"{found[1]}{found[2]}: {found[3] or ''}it " if found[2] or found[3]
        else f"{found[1]}, which ",
        reason,
    )  # fmt: skip


def without_subject(unit: str, reason: str) -> str:
    """Shorten a reason that is printed beside the name of its unit. Commands to copy keep the name."""
    text = condensed(reason).removeprefix(f"{unit} ").removeprefix("is ")
    text = text.replace(f"; start it with: systemctl start {unit}", "")
    return re.sub(rf"(?:(?<=: )|(?<=may run ))'?{re.escape(unit)}'? ", "it ", text)
