# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shortens the agent's reasons for display.

The agent writes a full clause for each unit in a chain of dependencies, because any clause may also appear
alone in a journal. On a screen, the repeated names hide the cause.
"""

import re
from collections.abc import Sequence
from typing import Final

_REPEATED_UNIT: Final = re.compile(r"(?<= )(\S+\.[a-z]+)((?: on [\w -]+)?): (no node may run )?\1 ")
NAMES_MAX: Final = 10
"""The longest list of nodes that is printed in full."""
NAMES_SHOWN: Final = 5
"""How many nodes of a longer list are printed."""
_LONG_LIST: Final = re.compile(rf"(?<![\w.-])[\w-]+(?:, [\w-]+){{{NAMES_MAX},}}")


def first_names(names: Sequence[object], separator: str) -> str:
    """Join the names; of a long list only the first, followed by the number of the others."""
    if len(names) <= NAMES_MAX:
        return separator.join(map(str, names))
    return f"{separator.join(map(str, names[:NAMES_SHOWN]))} and {len(names) - NAMES_SHOWN} more"


def abridged(text: str) -> str:
    """Shorten each long list of nodes in a text. The agent separates the names by commas."""
    return _LONG_LIST.sub(lambda found: first_names(found[0].split(", "), ", "), text)


def condensed(reason: str) -> str:
    """Turn "A waits for B: B is starting" into "A waits for B, which is starting"."""
    return _REPEATED_UNIT.sub(
        lambda found: (
            f"{found[1]}{found[2]}: {found[3] or ''}it " if found[2] or found[3] else f"{found[1]}, which "
        ),
        reason,
    )


def without_subject(unit: str, reason: str) -> str:
    """Shorten a reason that is printed beside the name of its unit. Commands to copy keep the name."""
    text = condensed(abridged(reason)).removeprefix(f"{unit} ").removeprefix("is ")
    text = text.replace(f"; start it with: systemctl start {unit}", "")
    if unit not in text:
        return text  # a pattern for each row would take longer to compile than the table takes to print
    return re.sub(rf"(?:(?<=: )|(?<=may run ))'?{re.escape(unit)}'? ", "it ", text)
