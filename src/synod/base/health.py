# SPDX-License-Identifier: LGPL-2.1-or-later
"""The health of a unit or a cluster. Source: the Monitoring Plugins Development Guidelines."""

from enum import IntEnum
from typing import Final, Literal

HealthWord = Literal["ok", "warning", "critical"]
_WORDS: Final[tuple[HealthWord, ...]] = ("ok", "warning", "critical")


class Health(IntEnum):
    """How urgently an administrator is needed. The value is the exit status of ``synodctl is-healthy``."""

    OK = 0
    WARNING = 1
    CRITICAL = 2

    @property
    def word(self) -> HealthWord:
        """The name in JSON and in ``synodctl status``."""
        return _WORDS[self]
