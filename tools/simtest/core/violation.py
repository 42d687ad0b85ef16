# SPDX-License-Identifier: LGPL-2.1-or-later
"""The exceptions that end a simulated run."""


class ViolationError(AssertionError):
    """An invariant is violated. The message begins with the invariant's name and a colon."""


class StuckError(AssertionError):
    """An expected condition was not reached within the time allowed."""
