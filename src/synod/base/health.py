# SPDX-License-Identifier: LGPL-2.1-or-later
"""The health of a unit or a cluster. Source: the Monitoring Plugins Development Guidelines."""

from enum import IntEnum


class Health(IntEnum):
    """How urgently an administrator is needed. The value is the exit status of ``synodctl is-healthy``."""

    OK = 0
    WARNING = 1
    CRITICAL = 2

    @property
    def word(self) -> str:
        """The name in JSON and in ``synodctl status``."""
        return self.name.lower()
