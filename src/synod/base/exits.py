# SPDX-License-Identifier: LGPL-2.1-or-later
"""The exit statuses of synodctl, which are stable since the first release.

The values below 8 follow the LSB, as those of systemctl do. Synod's own values begin at 8.
"""

from enum import IntEnum


class ExitStatus(IntEnum):
    """The exit status of a command. synodctl(1) describes each value."""

    SUCCESS = 0
    FAILURE = 1
    USAGE = 2
    NOT_ACTIVE = 3
    NO_PRIVILEGE = 4
    NO_SUCH_UNIT = 5
    NOT_CONFIGURED = 6
    NO_AGENT = 7
    NOT_QUORATE = 8
    STALE_PLAN = 9
    CHANGES_PENDING = 10
    UNSATISFIABLE = 11
    REFUSED = 12
    FENCING_FAILED = 13
    OUTCOME_UNKNOWN = 75
    TIMEOUT = 124
